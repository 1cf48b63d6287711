//! A follower's end of a replication stream, written apart from the broker's own.

use std::time::Duration;

use ottla_proto::messages::encoded;
use ottla_proto::v1;
use prost::Message as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::node::Node;

const PREFACE: &[u8] = b"OTR1";
const MESSAGE: u8 = 0;
const REFUSAL: u8 = 2;
/// Less than the time after which a leader closes a silent stream.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);

pub struct FollowerStream(TcpStream);

impl FollowerStream {
    /// A stream whose first message the leader accepts, with a heartbeat.
    pub async fn open(leader: &Node, first: &v1::ReplicateRequest) -> FollowerStream {
        let mut stream = FollowerStream::begin(leader, first).await;
        assert_eq!(stream.frame().await, Some((MESSAGE, Vec::new())));
        stream
    }

    /// The text with which the leader refuses a first message.
    pub async fn refusal(leader: &Node, first: &v1::ReplicateRequest) -> String {
        let mut stream = FollowerStream::begin(leader, first).await;
        let (kind, text) = stream.frame().await.expect("a frame");
        assert_eq!(kind, REFUSAL);
        String::from_utf8(text).expect("text")
    }

    pub async fn send(&mut self, request: &v1::ReplicateRequest) {
        self.0.write_all(&encoded(request)).await.expect("a write");
    }

    /// The next message that is no heartbeat. `None` once the leader has closed the stream.
    pub async fn next(&mut self) -> Option<v1::ReplicateResponse> {
        let reading = async {
            loop {
                let (kind, content) = self.frame().await?;
                assert_eq!(kind, MESSAGE);
                if !content.is_empty() {
                    return Some(v1::ReplicateResponse::decode(&*content).expect("a message"));
                }
            }
        };
        let message = timeout(RESPONSE_TIMEOUT, reading).await;
        message.expect("a message or the end of the stream")
    }

    pub async fn next_partition(&mut self) -> v1::ReplicaData {
        self.next().await.expect("a message").partitions.remove(0)
    }

    async fn begin(leader: &Node, first: &v1::ReplicateRequest) -> FollowerStream {
        let connected = TcpStream::connect(("127.0.0.1", leader.internal_port)).await;
        let mut stream = FollowerStream(connected.expect("a connection"));
        stream.0.write_all(PREFACE).await.expect("a write");
        stream.send(first).await;
        stream
    }

    async fn frame(&mut self) -> Option<(u8, Vec<u8>)> {
        let kind = self.0.read_u8().await.ok()?;
        let mut content = vec![0; self.0.read_u32().await.ok()? as usize];
        self.0.read_exact(&mut content).await.ok()?;
        Some((kind, content))
    }
}
