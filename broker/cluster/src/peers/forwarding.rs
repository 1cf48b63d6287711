//! Forwards produce and fetch requests to a leader in plain frames, which its shard serves.
//!
//! Each thread that forwards has a connection of its own, so that no call changes its thread here.
//! The calls of a connection are answered in any order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use ottla_broker_base::net::connect;
use ottla_metadata::Endpoint;
use ottla_model::error::ApiError;
use ottla_model::limits::FETCH_MESSAGE_BYTES_MAX;
use ottla_model::{ErrorCode, NodeId};
use ottla_proto::v1::forward_request::Call;
use ottla_proto::v1::forward_response::Outcome;
use ottla_proto::v1::{ForwardRequest, ForwardResponse};
use ottla_shell::tasks::Task;
use ottla_shell::{Dialer, FORWARDING_PREFACE, write_pieces};
use parking_lot::Mutex;
use prost::Message;
use tokio::runtime::{Handle, Id};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::frames::{self, FrameReader, FrameWriter};

/// How long the leader may send nothing, not even a heartbeat.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(4);
const QUEUED_MAX: usize = 64;
/// The number of the field `batches`, in requests and in responses.
const BATCHES: u32 = 15;

type Reply = oneshot::Sender<ForwardResponse>;
type Queued = (ForwardRequest, Reply);

/// The frame of a message whose field `batches` is empty, with these batches.
pub fn forwarding_frame(message: &impl Message, batches: Vec<Bytes>) -> Vec<Bytes> {
    let fields = batches
        .iter()
        .map(|it| FrameWriter::field_len(BATCHES, it.len()));
    let bytes = message.encoded_len() + fields.sum::<usize>();
    let mut frame = FrameWriter::new(bytes, batches.iter());
    frame.put_fields(message);
    for batch in batches {
        frame.begin_field(BATCHES, batch.len());
        frame.put_batch(batch);
    }
    frame.finish()
}

/// The connections to one broker. They close when this is dropped.
#[derive(Debug)]
pub(super) struct Forwarder {
    node: NodeId,
    endpoint: Endpoint,
    dialer: Dialer,
    queues: Mutex<Vec<(Id, mpsc::Sender<Queued>)>>,
}

impl Forwarder {
    pub fn new(node: NodeId, endpoint: Endpoint, dialer: Dialer) -> Forwarder {
        Forwarder {
            node,
            endpoint,
            dialer,
            queues: Mutex::default(),
        }
    }

    /// The caller limits the wait.
    pub async fn call(&self, request: ForwardRequest) -> Result<Outcome, ApiError> {
        let broken = || {
            let message = format!("the connection to broker {} failed", self.node);
            ApiError::new(ErrorCode::NetworkException, message)
        };
        let (reply, response) = oneshot::channel();
        let queued = self.queue().send((request, reply)).await;
        queued.map_err(|_| broken())?;
        let mut response = response.await.map_err(|_| broken())?;
        if let Some(Outcome::Fetch(fetched)) = &mut response.outcome {
            for (result, batches) in fetched.results.iter_mut().zip(response.batches) {
                result.batches = batches;
            }
        }
        match response.outcome.ok_or_else(broken)? {
            Outcome::Error(error) => Err(ApiError::from(&error)),
            outcome => Ok(outcome),
        }
    }

    /// The queue of this thread's connection, which is opened if there is none.
    fn queue(&self) -> mpsc::Sender<Queued> {
        let (thread, mut queues) = (Handle::current().id(), self.queues.lock());
        queues.retain(|(_, queue)| !queue.is_closed());
        if let Some((_, queue)) = queues.iter().find(|(id, _)| *id == thread) {
            return queue.clone();
        }
        let (queue, queued) = mpsc::channel(QUEUED_MAX);
        let (node, endpoint, dialer) = (self.node, self.endpoint.clone(), self.dialer.clone());
        Task::request(async move {
            if let Err(status) = exchange(node, &endpoint, &dialer, queued).await {
                tracing::debug!(broker = %node, error = status.message(), "forwarding has ended");
            }
        })
        .start();
        queues.push((thread, queue.clone()));
        queue
    }
}

/// When the connection ends, all its calls fail.
async fn exchange(
    node: NodeId,
    endpoint: &Endpoint,
    dialer: &Dialer,
    queued: mpsc::Receiver<Queued>,
) -> Result<(), Status> {
    let (read, mut write) = tokio::io::split(connect(node, endpoint, dialer).await?);
    write_pieces(
        &mut write,
        &[Bytes::from_static(FORWARDING_PREFACE)],
        |_| {},
    )
    .await?;
    let replies = Arc::new(Mutex::new(BTreeMap::<u64, Reply>::new()));
    let (sent, mut last_id) = (Arc::clone(&replies), 0);
    let awaited = ReceiverStream::new(queued).filter(|it| std::future::ready(!it.1.is_closed()));
    let requests = awaited.map(move |(mut request, reply)| {
        last_id += 1;
        request.id = last_id;
        sent.lock().insert(last_id, reply);
        let batches = match &mut request.call {
            Some(Call::Produce(produce)) => {
                let partitions = produce.partitions.iter_mut();
                partitions.map(|it| std::mem::take(&mut it.batch)).collect()
            }
            _ => Vec::new(),
        };
        forwarding_frame(&request, batches)
    });
    let mut responses = FrameReader::new(read, SILENCE_TIMEOUT);
    let receiving = async {
        loop {
            let (response, _): (ForwardResponse, _) =
                responses.next(FETCH_MESSAGE_BYTES_MAX).await?;
            if let Some(reply) = replies.lock().remove(&response.id) {
                // The caller may have given up.
                let _ = reply.send(response);
            }
        }
    };
    frames::exchange(receiving, frames::send_all(write, requests)).await
}

#[cfg(test)]
mod tests {
    use ottla_proto::messages::encoded;

    use super::*;
    use crate::frames::LARGE_BYTES;

    #[test]
    fn a_frame_has_each_batch_in_its_place_and_does_not_copy_a_large_one() {
        let batches = [0, 1, LARGE_BYTES, 0].map(|bytes| Bytes::from(vec![7; bytes]));
        let mut response = ForwardResponse {
            id: 9,
            ..ForwardResponse::default()
        };
        let pieces = forwarding_frame(&response, batches.to_vec());
        assert_eq!(pieces[1].as_ptr(), batches[2].as_ptr());
        response.batches = batches.to_vec();
        assert_eq!(pieces.concat(), encoded(&response));
    }
}
