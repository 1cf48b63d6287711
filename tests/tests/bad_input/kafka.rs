//! Hostile frames of Kafka clients. Their connection is closed, and no other one suffers.

use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::Harness;
use super::node::{Node, PATIENCE};

const PRODUCE: i16 = 0;
const FETCH: i16 = 1;
const METADATA: i16 = 3;
const API_VERSIONS: i16 = 18;

/// A request without its length: a header of version 1 with an empty client id, and a body.
fn request(key: i16, version: i16, correlation: i32, body: &[u8]) -> Vec<u8> {
    let header = [
        &key.to_be_bytes()[..],
        &version.to_be_bytes(),
        &correlation.to_be_bytes(),
        &[0, 0],
    ];
    [&header.concat(), body].concat()
}

fn frame(request: &[u8]) -> Vec<u8> {
    let length = u32::try_from(request.len()).expect("a short request");
    [&length.to_be_bytes(), request].concat()
}

async fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).await;
    stream.expect("a port")
}

/// Whether a request with this number is answered on the connection.
async fn is_served(stream: &mut TcpStream, correlation: i32) -> bool {
    let asked = frame(&request(API_VERSIONS, 0, correlation, &[]));
    if stream.write_all(&asked).await.is_err() {
        return false;
    }
    let mut begin = [0; 8];
    if stream.read_exact(&mut begin).await.is_err() {
        return false;
    }
    let length = u32::from_be_bytes(begin[..4].try_into().expect("four bytes"));
    let mut rest = vec![0; length as usize - 4];
    stream
        .read_exact(&mut rest)
        .await
        .expect("the whole answer");
    begin[4..] == correlation.to_be_bytes()
}

/// Waits until the other side closes.
async fn is_closed(mut stream: TcpStream) -> bool {
    let mut rest = Vec::new();
    let read = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut rest)).await;
    // A reset is an end, too.
    read.is_ok() && rest.is_empty()
}

#[tokio::test]
async fn a_hostile_frame_closes_its_connection_and_harms_no_other() {
    let mut harness = Harness::start().await;
    let before = harness.state().await;
    let port = harness.node.client_port;
    let mut other = connect(port).await;
    assert!(is_served(&mut other, 1).await);
    let resident = harness.node.resident_bytes();
    let most = i32::MAX.to_be_bytes();
    let hostile: Vec<(&str, Vec<u8>)> = vec![
        ("longer than allowed", most.to_vec()),
        ("a negative length", (-5_i32).to_be_bytes().to_vec()),
        ("no header", frame(&[0, 3])),
        ("an unknown API", frame(&request(999, 0, 7, &[]))),
        ("a later version", frame(&request(METADATA, 99, 7, &[]))),
        ("no body", frame(&request(FETCH, 4, 7, &[]))),
        (
            "more topics than bytes",
            frame(&request(METADATA, 1, 7, &most)),
        ),
        (
            "more records than bytes",
            frame(&request(
                PRODUCE,
                3,
                7,
                &[
                    // No transaction, acks, timeout, one topic "t", one partition.
                    &[0xff, 0xff, 0xff, 0xff, 0, 0, 0, 1, 0, 0, 0, 1, 0, 1, b't'][..],
                    &[0, 0, 0, 1, 0, 0, 0, 0],
                    &most,
                ]
                .concat(),
            )),
        ),
    ];
    for (what, bytes) in hostile {
        let mut stream = connect(port).await;
        assert!(is_served(&mut stream, 2).await, "before {what}");
        stream.write_all(&bytes).await.expect("an open connection");
        assert!(is_closed(stream).await, "{what}");
        assert!(is_served(&mut other, 3).await, "after {what}");
    }
    // A frame that never ends, and one whose sender is gone.
    let mut unfinished = connect(port).await;
    let half = &frame(&request(METADATA, 1, 7, &[0; 100]))[..50];
    unfinished
        .write_all(half)
        .await
        .expect("an open connection");
    drop(unfinished);
    assert!(is_served(&mut other, 4).await);
    let grown = harness.node.resident_bytes().saturating_sub(resident);
    assert!(grown < 64 << 20, "the node took {grown} bytes more");
    harness.assert_unharmed_since(before).await;
}

#[tokio::test]
async fn answers_leave_in_the_order_of_their_requests() {
    let harness = Harness::start().await;
    let mut stream = connect(harness.node.client_port).await;
    // A fetch that waits for 300 ms, and a request that is answered at once.
    let fetch = [
        &(-1_i32).to_be_bytes()[..],
        &300_i32.to_be_bytes(),
        &1_i32.to_be_bytes(),
        &1_000_i32.to_be_bytes(),
        &[0],
        &0_i32.to_be_bytes(),
    ];
    let slow = frame(&request(FETCH, 4, 10, &fetch.concat()));
    let fast = frame(&request(API_VERSIONS, 0, 11, &[]));
    let both = [slow, fast].concat();
    stream.write_all(&both).await.expect("an open connection");
    for expected in [10, 11] {
        let length = stream.read_u32().await.expect("an answer");
        let correlation = stream.read_i32().await.expect("an answer");
        assert_eq!(correlation, expected);
        let mut rest = vec![0; length as usize - 4];
        stream.read_exact(&mut rest).await.expect("a whole answer");
    }
}

/// The number of brokers in a Metadata response of version 1.
async fn listed_brokers(stream: &mut TcpStream, topics: &[u8]) -> i32 {
    let asked = frame(&request(METADATA, 1, 1, topics));
    stream.write_all(&asked).await.expect("an open connection");
    let mut response = vec![0; stream.read_u32().await.expect("a length") as usize];
    stream.read_exact(&mut response).await.expect("a response");
    i32::from_be_bytes(response[4..8].try_into().expect("four bytes"))
}

#[tokio::test]
async fn an_admin_client_is_not_sent_to_a_fenced_broker() {
    let mut nodes = Node::three().await;
    nodes[2].kill();
    let mut stream = connect(nodes[0].client_port).await;
    let deadline = Instant::now() + 2 * PATIENCE;
    while listed_brokers(&mut stream, &[0, 0, 0, 0]).await != 2 {
        assert!(Instant::now() < deadline, "the broker is still listed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let one_topic = [0, 0, 0, 1, 0, 1, b't'];
    assert_eq!(listed_brokers(&mut stream, &one_topic).await, 3);
}
