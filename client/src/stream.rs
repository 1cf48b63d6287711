//! A bidirectional stream of bulk data to a broker. Carries requests and responses; callers decide
//! what they mean.

use std::sync::Arc;

use ottla_model::limits::FETCH_MESSAGE_BYTES_MAX;
use ottla_proto::messages::{MessageLimits, open_stream};
use prost::Message;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

use crate::connection::Connections;
use crate::failure::Failure;

/// The limits of a response. The number of partitions in it is not limited: brokers are trusted.
const ANSWERS: MessageLimits = MessageLimits::of_bytes(FETCH_MESSAGE_BYTES_MAX);

/// An event of a stream.
#[derive(Debug)]
pub(crate) enum StreamEvent<R> {
    Response(R),
    Closed {
        stream: u64,
        /// Whether requests may have reached the broker.
        may_have_arrived: bool,
        reason: String,
    },
}

/// The client's end of a stream. Dropping it ends the stream.
#[derive(Debug)]
pub(crate) struct BidiStream<Q> {
    requests: mpsc::Sender<Q>,
    task: JoinHandle<()>,
}

impl<Q: Message + Default + 'static> BidiStream<Q> {
    /// Opens a stream that queues up to `capacity` requests. `path` is the gRPC path: service and
    /// method.
    pub(crate) fn open<R: Message + Default + 'static>(
        connections: Arc<Connections>,
        path: &'static str,
        stream: u64,
        endpoint: String,
        capacity: usize,
        events: mpsc::Sender<StreamEvent<R>>,
    ) -> BidiStream<Q> {
        let (requests, receiver) = mpsc::channel(capacity);
        let task = tokio::spawn(async move {
            let receiver = ReceiverStream::new(receiver);
            let (may_have_arrived, reason) =
                carry(&connections, path, &endpoint, receiver, &events).await;
            tracing::debug!(endpoint, reason, "a stream ended");
            let closed = StreamEvent::Closed {
                stream,
                may_have_arrived,
                reason: format!("{endpoint}: {reason}"),
            };
            // Without a receiver there is nobody to inform.
            let _ = events.send(closed).await;
        });
        BidiStream { requests, task }
    }

    /// Queues a request. False if the stream has ended; a `Closed` event follows or was sent.
    pub(crate) fn send(&self, request: Q) -> bool {
        self.requests.try_send(request).is_ok()
    }
}

impl<Q> Drop for BidiStream<Q> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn carry<Q, R>(
    connections: &Connections,
    path: &'static str,
    endpoint: &str,
    requests: ReceiverStream<Q>,
    events: &mpsc::Sender<StreamEvent<R>>,
) -> (bool, String)
where
    Q: Message + Default + 'static,
    R: Message + Default + 'static,
{
    let channel = match connections.data(endpoint) {
        Ok(channel) => channel,
        Err(failure) => return (false, failure.reason()),
    };
    // Connecting has its own limit. This one is for a broker that accepts the connection and does
    // not answer.
    let limit = connections.config().request_timeout;
    let opening = open_stream::<Q, R>(channel, path, requests, ANSWERS);
    let mut responses = match timeout(limit, opening).await {
        Ok(Ok(responses)) => responses,
        Ok(Err(status)) => {
            let failure = Failure::classify(&status);
            return (matches!(failure, Failure::Broken(_)), failure.reason());
        }
        Err(_) => {
            return (
                true,
                format!("the broker did not open the stream within {limit:?}"),
            );
        }
    };
    loop {
        match responses.next().await {
            Ok(Some(response)) => {
                if events.send(StreamEvent::Response(response)).await.is_err() {
                    return (true, "the stream is no longer used".to_owned());
                }
            }
            Err(status) => return (true, Failure::classify(&status).reason()),
            Ok(None) => return (true, "the broker ended the stream".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ottla_proto::messages::FETCH_PATH;
    use ottla_proto::v1;

    use super::*;
    use crate::config::ClientConfig;

    /// What a stream to this port ends with.
    async fn end_of(port: u16) -> (bool, String) {
        let config = ClientConfig {
            request_timeout: Duration::from_millis(100),
            ..ClientConfig::default()
        };
        let connections = Connections::new(config, crate::Proxy::default());
        let connections = Arc::new(connections.expect("no certificates"));
        let (sender, mut events) = mpsc::channel::<StreamEvent<v1::FetchResponse>>(1);
        let endpoint = format!("127.0.0.1:{port}");
        let stream = BidiStream::open(connections, FETCH_PATH, 7, endpoint, 1, sender);
        stream.send(v1::FetchRequest::default());
        let event = timeout(Duration::from_secs(10), events.recv()).await;
        match event.expect("it ends").expect("it is told") {
            StreamEvent::Closed {
                stream: 7,
                may_have_arrived,
                reason,
            } => (may_have_arrived, reason),
            other => panic!("not the end of stream 7: {other:?}"),
        }
    }

    #[tokio::test]
    async fn nothing_has_arrived_where_nothing_listens_and_may_have_where_nothing_answers() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("its address").port();
        let (may_have_arrived, reason) = end_of(port).await;
        assert!(
            may_have_arrived && reason.contains("did not open the stream within"),
            "{reason}"
        );
        drop(listener);
        let (may_have_arrived, reason) = end_of(port).await;
        assert!(
            !may_have_arrived && reason.contains("nothing listens"),
            "{reason}"
        );
    }
}
