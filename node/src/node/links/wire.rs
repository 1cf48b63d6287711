//! The handshake of a secured link, before HTTP/2 begins.
//!
//! The client sends [`MAGIC`] and a frame with its link, protocol and SASL mechanism, which the
//! server confirms. TLS follows, then the SASL messages, then the server's verdict. The first frame
//! only selects: each end enforces its own configuration.
//!
//! A frame is a byte that tells a message from a refusal, a length of two bytes, and the content.

use std::io;

use ottla_shell::link::Link;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// Neither HTTP, TLS nor Kafka's protocol begins so. The last byte is the version.
pub const MAGIC: &[u8; 4] = b"OTL1";
/// In place of a link, for a process that connects to itself. Its token follows.
pub const ITSELF: &str = "itself";

const MESSAGE: u8 = 0;
const REFUSAL: u8 = 1;

pub fn name(link: Link) -> &'static str {
    match link {
        Link::Controller => "controller",
        Link::Broker => "inter-broker",
    }
}

pub fn refusal(reason: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason.to_string())
}

/// Whether an error is one of credentials or settings, and not of a node that starts or stops.
pub fn is_refusal(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidData
    )
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), kind: u8, content: &[u8]) -> io::Result<()> {
    let length = u16::try_from(content.len()).map_err(io::Error::other)?;
    stream
        .write_all(&[&[kind][..], &length.to_be_bytes(), content].concat())
        .await?;
    stream.flush().await
}

pub async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    write(stream, MESSAGE, message).await
}

/// Tells the peer why it is refused, and returns that as an error.
pub async fn refuse(stream: &mut (impl AsyncWrite + Unpin), reason: &str) -> io::Error {
    // The peer may be gone already.
    let _ = write(stream, REFUSAL, reason.as_bytes()).await;
    refusal(reason)
}

/// The next message. A refusal is an error.
pub async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let kind = stream.read_u8().await?;
    if kind > REFUSAL {
        return Err(refusal(
            "the peer is no internal port that Kafka's listeners secure",
        ));
    }
    let mut content = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut content).await?;
    match kind {
        MESSAGE => Ok(content),
        _ => Err(refusal(String::from_utf8_lossy(&content))),
    }
}
