use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tonic::service::Routes;

use super::*;
use crate::env::Tcp;
use crate::listener::{PortLimits, PortPurpose, Workers, accept};

/// `127.0.0.1:1,b:2` in Huffman's code.
const HUFFMAN: [u8; 11] = [
    0x08, 0x9d, 0x5c, 0x0b, 0x81, 0x70, 0xdc, 0x0f, 0xd4, 0x77, 0x05,
];

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = u8::try_from(payload.len()).expect("a small frame");
    let head = [0, 0, length, kind, flags, 0, 0, 0, stream];
    [&head[..], payload].concat()
}

/// A call's fields: the method, the scheme, a path, the authority, and the type of the content.
fn call(authority: &[u8]) -> Vec<u8> {
    let content_type = b"\x0f\x10\x10application/grpc";
    [b"\x83\x86\x04\x04/a/b", authority, content_type].concat()
}

fn literal(first: u8, value: &[u8]) -> Vec<u8> {
    let length = u8::try_from(value.len()).expect("a short value");
    [&[0x41, first | length], value].concat()
}

/// What becomes of the fields of a call, however the bytes are cut.
fn passed(fields: &[u8], pieces: usize) -> Vec<u8> {
    let mut bytes = [PREFACE, &frame(4, 0, 0, &[]), &frame(HEADERS, 4, 1, fields)].concat();
    let mut filter = AuthorityFilter::new();
    for piece in bytes.chunks_mut(pieces) {
        filter.pass(piece);
    }
    bytes.split_off(bytes.len() - fields.len())
}

#[test]
fn a_list_of_addresses_becomes_an_authority_of_the_same_length() {
    for (given, becomes) in [
        ("a:1,b:2", "a:1,b-2"),
        ("[::1]:1,[::1]:2", "[::1]:1,---1--2"),
        ("a:1,b:2,c:3", "a:1,b-2,c-3"),
        ("kafka.example.com:9092", "kafka.example.com:9092"),
        ("[::1]:9092", "[::1]:9092"),
    ] {
        let (given, becomes) = (given.as_bytes(), becomes.as_bytes());
        let wanted = call(&literal(0, becomes));
        for pieces in [1, 2, 7, 1_000] {
            assert_eq!(passed(&call(&literal(0, given)), pieces), wanted);
        }
    }
}

#[test]
fn the_name_of_the_authority_may_be_sent_as_text() {
    let plain = [&b"\x0a"[..], AUTHORITY].concat();
    let compressed = [&b"\x88"[..], AUTHORITY_HUFFMAN].concat();
    for name in [plain, compressed] {
        let authority = |value: &[u8]| [&b"\x40"[..], &name, b"\x07", value].concat();
        let given = call(&authority(b"a:1,b:2"));
        assert_eq!(passed(&given, 1_000), call(&authority(b"a:1,b-2")));
    }
}

#[test]
fn only_the_authority_is_touched() {
    let other = call(b"\x00\x03x-a\x07a:1,b:2\x0f\x0d\x07a:1,b:2");
    assert_eq!(passed(&other, 1_000), other);
    let mut filter = AuthorityFilter::new();
    let mut kafka = *b"\x00\x00\x00\x10\x00\x12 a:1,b:2";
    filter.pass(&mut kafka);
    assert_eq!(&kafka, b"\x00\x00\x00\x10\x00\x12 a:1,b:2");
}

#[test]
fn padding_priority_and_continuations_are_passed_over() {
    let fields = call(&literal(0, b"a:1,b:2"));
    let authority_end = fields.len() - b"\x0f\x10\x10application/grpc".len();
    let (first, second) = fields.split_at(authority_end - 3);
    let payload = [&[2, 0, 0, 0, 0, 9], first, &[0, 0]].concat();
    let mut bytes = [
        PREFACE,
        &frame(HEADERS, PADDED | PRIORITY, 1, &payload),
        &frame(CONTINUATION, 4, 1, second),
    ]
    .concat();
    AuthorityFilter::new().pass(&mut bytes);
    assert!(bytes.windows(3).any(|part| part == b"b-2"));
}

/// The kind of the first frame that answers a stream.
async fn answer(connection: &mut TcpStream, stream: u8) -> u8 {
    loop {
        let mut head = [0; FRAME_HEAD_BYTES];
        connection.read_exact(&mut head).await.expect("a frame");
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        let mut payload = vec![0; length as usize];
        connection.read_exact(&mut payload).await.expect("all");
        if head[8] == stream {
            return head[3];
        }
    }
}

#[tokio::test]
async fn a_client_that_names_several_addresses_is_served() {
    let limits = PortLimits {
        connections: 10,
        streams_per_connection: 10,
        pings: true,
    };
    let (_running, stop) = tokio::sync::watch::channel(false);
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("its address");
    let runtime = Handle::current();
    let workers = Workers::start(&[Handle::current()], &Routes::default(), limits, &stop);
    let purpose = PortPurpose::default();
    runtime.spawn(accept(
        Tcp::adopt(listener).expect("a port"),
        workers,
        purpose,
        limits,
        stop,
    ));
    // As gRPC's C core sends it, as most other clients would, and compressed.
    let named = b"\x40\x0a:authority\x0f127.0.0.1:1,b:2".to_vec();
    for authority in [
        named,
        literal(0, b"127.0.0.1:1,b:2"),
        literal(0x80, &HUFFMAN),
    ] {
        let mut connection = TcpStream::connect(address).await.expect("a connection");
        let mut said = [PREFACE, &frame(4, 0, 0, &[])].concat();
        said.extend(frame(HEADERS, 5, 1, &call(&authority)));
        // The second call names the authority by its place in the table.
        said.extend(frame(HEADERS, 5, 3, &call(&[0xbe])));
        connection.write_all(&said).await.expect("it is sent");
        for stream in [1, 3] {
            let kind =
                tokio::time::timeout(Duration::from_secs(20), answer(&mut connection, stream));
            assert_eq!(kind.await.expect("an answer"), HEADERS);
        }
    }
}
