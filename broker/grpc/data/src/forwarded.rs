//! Serves the produce and fetch requests that another broker forwards in plain frames.

use std::sync::Arc;

use bytes::Bytes;
use ottla_access::Principal;
use ottla_broker_admin::Broker;
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_base::{Caller, TraceContext};
use ottla_broker_cluster::frames::{self, FrameReader};
use ottla_broker_cluster::peers::forwarding_frame;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_model::limits::PRODUCE_MESSAGE_BYTES_MAX;
use ottla_proto::v1;
use ottla_proto::v1::forward_request::Call;
use ottla_proto::v1::forward_response::Outcome;
use ottla_shell::Connection;
use ottla_shell::tasks::Task;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tonic::Status;

use super::counted::StreamCounts;
use super::{fetch, produce};

/// With so many unanswered calls, the connection is not read.
const CALLS_MAX: usize = 16_384;

/// The frame of a response, and the reservation of its records.
type Answer = (Vec<Bytes>, Option<Unread>);

pub async fn serve(
    broker: Arc<Broker>,
    connection: Connection,
    mut requests: FrameReader<impl AsyncRead + Unpin>,
    write: impl AsyncWrite + Unpin + Send + 'static,
) -> Result<(), Status> {
    let (answers, mut answered) = mpsc::channel::<Answer>(CALLS_MAX);
    let responses = async_stream::stream! {
        while let Some((frame, unread)) = answered.recv().await {
            yield frame;
            unread.inspect(|unread| unread.took(unread.bytes()));
        }
    };
    let receiving = async {
        loop {
            let (request, _): (v1::ForwardRequest, _) =
                requests.next(PRODUCE_MESSAGE_BYTES_MAX).await?;
            if request.id == 0 {
                continue;
            }
            let Ok(place) = answers.clone().reserve_owned().await else {
                return Ok(());
            };
            let (broker, caller) = (Arc::clone(&broker), caller_of(&request, &connection));
            Task::request(async move { drop(place.send(answer(&broker, &caller, request).await)) })
                .start();
        }
    };
    frames::exchange(receiving, frames::send_all(write, responses)).await
}

fn caller_of(request: &v1::ForwardRequest, connection: &Connection) -> Caller {
    let client = request.client.as_ref();
    Caller {
        connection: Some(connection.clone()),
        address: client.map_or(connection.peer(), |it| it.address.parse().ok()),
        principal: client.map(|it| Principal::user(&it.user)),
        ..Caller::this_broker(client.map_or("", |it| &it.client_id))
    }
}

async fn answer(broker: &Arc<Broker>, caller: &Caller, request: v1::ForwardRequest) -> Answer {
    let traces = broker.config.traces.as_ref();
    let trace = traces.and_then(|_| TraceContext::parse(request.trace_parent.as_bytes()));
    let (mut batches, mut unread) = (Vec::new(), None);
    let outcome = match request.call {
        Some(Call::Produce(mut produce)) => {
            for (partition, batch) in produce.partitions.iter_mut().zip(request.batches) {
                partition.batch = batch;
            }
            let produced = produce::once(broker, caller, trace, produce).await;
            produced.map(Outcome::Produce)
        }
        Some(Call::Fetch(fetch)) => {
            let budget = CallBudget::of_call(&broker.unread, caller.connection.as_ref());
            let counts = StreamCounts::new(broker, caller, "FetchOnce");
            let fetched = fetch::once(broker, caller, trace, &fetch, &budget, &counts).await;
            fetched.map(|mut fetched| {
                let results = fetched.response.results.iter_mut();
                batches.extend(results.map(|it| std::mem::take(&mut it.batches)));
                unread = Some(fetched.unread);
                Outcome::Fetch(fetched.response)
            })
        }
        None => Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "the call is unknown",
        )),
    };
    let response = v1::ForwardResponse {
        id: request.id,
        outcome: Some(outcome.unwrap_or_else(|it| Outcome::Error(v1::Error::from(&it)))),
        batches: Vec::new(),
    };
    (forwarding_frame(&response, batches), unread)
}
