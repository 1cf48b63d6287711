//! Plain frames carry records between brokers without HTTP/2: replication, and forwarded calls.
//!
//! The connecting broker begins with the preface of the stream's kind. A frame has one byte for its
//! kind, a length of four bytes, and a message or the text of a refusal. An empty message is a
//! heartbeat. A leader's first heartbeat accepts the hello of a follower.

use std::io;
use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::{Stream, StreamExt as _};
use ottla_shell::write_pieces;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::time::{Instant, Sleep, sleep};
use tonic::Status;

const PREFIX_BYTES: usize = 5;
const MESSAGE: u8 = 0;
const REFUSAL: u8 = 2;
const HEARTBEAT: Bytes = Bytes::from_static(&[MESSAGE, 0, 0, 0, 0]);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// The size of the first read of a frame. The rest is read straight into the frame's own memory.
const FIRST_READ_BYTES: usize = 8 * 1024;

/// Smaller batches are copied, because sending each as a piece would cost more.
pub const LARGE_BYTES: usize = 512;

/// Encodes a frame as a list of pieces. Large batches are pieces of their own, so their bytes are
/// not copied on the way to the connection.
pub struct FrameWriter {
    pieces: Vec<Bytes>,
    out: BytesMut,
}

impl FrameWriter {
    /// For a message of this size, which includes these batches.
    pub fn new<'a>(bytes: usize, batches: impl Iterator<Item = &'a Bytes>) -> FrameWriter {
        let large: usize = batches
            .map(Bytes::len)
            .filter(|it| *it >= LARGE_BYTES)
            .sum();
        let mut out = BytesMut::with_capacity(PREFIX_BYTES + bytes - large);
        out.put_u8(MESSAGE);
        out.put_u32(u32::try_from(bytes).unwrap_or(u32::MAX));
        let pieces = Vec::new();
        FrameWriter { pieces, out }
    }

    /// The size of a field with so many bytes of content.
    pub fn field_len(number: u32, bytes: usize) -> usize {
        key_len(number) + encoded_len_varint(bytes as u64) + bytes
    }

    pub fn begin_field(&mut self, number: u32, bytes: usize) {
        encode_key(number, WireType::LengthDelimited, &mut self.out);
        encode_varint(bytes as u64, &mut self.out);
    }

    pub fn put_fields(&mut self, message: &impl Message) {
        message.encode_raw(&mut self.out);
    }

    pub fn put_batch(&mut self, batch: Bytes) {
        if batch.len() < LARGE_BYTES {
            self.out.extend_from_slice(&batch);
        } else {
            self.end_piece();
            self.pieces.push(batch);
        }
    }

    pub fn finish(mut self) -> Vec<Bytes> {
        self.end_piece();
        self.pieces
    }

    fn end_piece(&mut self) {
        if !self.out.is_empty() {
            self.pieces.push(self.out.split().freeze());
        }
    }
}

pub struct FrameReader<R> {
    stream: R,
    /// What has arrived behind the frames that were begun.
    ahead: BytesMut,
    partial: Option<Frame>,
    silence_timeout: Duration,
    silence: Pin<Box<Sleep>>,
}

struct Frame {
    kind: u8,
    length: usize,
    content: BytesMut,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub fn new(stream: R, silence_timeout: Duration) -> FrameReader<R> {
        FrameReader {
            stream,
            ahead: BytesMut::new(),
            partial: None,
            silence_timeout,
            silence: Box::pin(sleep(silence_timeout)),
        }
    }

    /// The next message, and the size of the memory that its fields share. Cancel safe.
    pub async fn next<M: Message + Default>(
        &mut self,
        bytes_max: usize,
    ) -> Result<(M, usize), Status> {
        loop {
            if self.partial.is_none() && self.ahead.len() >= PREFIX_BYTES {
                self.partial = Some(self.begin_frame(bytes_max)?);
            }
            let Some(Frame {
                kind,
                length,
                mut content,
            }) = self.partial.take_if(|it| it.content.len() >= it.length)
            else {
                self.read().await?;
                continue;
            };
            self.ahead.extend_from_slice(&content[length..]);
            content.truncate(length);
            if kind == REFUSAL {
                return Err(Status::unavailable(String::from_utf8_lossy(&content)));
            }
            let message = M::decode(content.freeze());
            return Ok((
                message.map_err(|it| Status::invalid_argument(it.to_string()))?,
                length,
            ));
        }
    }

    fn begin_frame(&mut self, bytes_max: usize) -> Result<Frame, Status> {
        let (kind, length) = (self.ahead.get_u8(), self.ahead.get_u32() as usize);
        if kind != MESSAGE && kind != REFUSAL {
            return Err(Status::invalid_argument(
                "the peer does not send plain frames",
            ));
        }
        if length > bytes_max {
            let message = format!("a frame has {length} bytes; at most {bytes_max} are accepted");
            return Err(Status::invalid_argument(message));
        }
        // With the next prefix, a following large frame needs no first read.
        let mut content = BytesMut::with_capacity(length + PREFIX_BYTES);
        content.extend_from_slice(&self.ahead[..length.min(self.ahead.len())]);
        self.ahead.advance(content.len());
        Ok(Frame {
            kind,
            length,
            content,
        })
    }

    async fn read(&mut self) -> Result<(), Status> {
        self.ahead
            .reserve(FIRST_READ_BYTES.saturating_sub(self.ahead.len()));
        let buffer = self
            .partial
            .as_mut()
            .map_or(&mut self.ahead, |it| &mut it.content);
        let read = tokio::select! {
            biased;
            read = self.stream.read_buf(buffer) => read?,
            () = &mut self.silence => return Err(Status::deadline_exceeded("no heartbeat came")),
        };
        self.silence
            .as_mut()
            .reset(Instant::now() + self.silence_timeout);
        match read {
            0 => Err(Status::unavailable("the peer closed the connection")),
            _ => Ok(()),
        }
    }
}

/// Sends a heartbeat, and then the messages with further heartbeats between them.
pub async fn send_all(
    mut stream: impl AsyncWrite + Unpin,
    messages: impl Stream<Item = Vec<Bytes>>,
) -> io::Result<()> {
    let (mut messages, mut heartbeat) = (pin!(messages), pin!(sleep(HEARTBEAT_INTERVAL)));
    let mut next = Some(vec![HEARTBEAT]);
    while let Some(pieces) = next {
        write_pieces(&mut stream, &pieces, |_| {}).await?;
        drop(pieces);
        next = tokio::select! {
            biased;
            next = messages.next() => next,
            () = &mut heartbeat => {
                heartbeat.as_mut().reset(Instant::now() + HEARTBEAT_INTERVAL);
                Some(vec![HEARTBEAT])
            }
        };
    }
    Ok(())
}

/// Runs both directions of a stream until either ends.
pub async fn exchange(
    receiving: impl Future<Output = Result<(), Status>>,
    sending: impl Future<Output = io::Result<()>> + Send + 'static,
) -> Result<(), Status> {
    // With a task of its own, neither direction is polled for the other or starved by it.
    let mut sender = tokio::task::JoinSet::new();
    ottla_shell::tasks::Task::request(sending).start_in(&mut sender);
    tokio::select! {
        biased;
        received = receiving => received,
        Some(sent) = sender.join_next() => Ok(sent.map_err(io::Error::other)??),
    }
}

/// Tells the peer why its stream is refused.
pub async fn refuse(stream: &mut (impl AsyncWrite + Unpin), reason: &Status) -> io::Result<()> {
    let text = reason.message().as_bytes();
    let length = u32::try_from(text.len()).map_err(io::Error::other)?;
    let frame = [&[REFUSAL][..], &length.to_be_bytes(), text].concat();
    write_pieces(stream, &[frame.into()], |_| {}).await
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use ottla_proto::messages::encoded;
    use tokio::io::duplex;
    use tokio::time::timeout;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(4);

    #[tokio::test(start_paused = true)]
    async fn messages_arrive_whole_however_reads_are_cut_or_cancelled() {
        let sent = [1, 3 * FIRST_READ_BYTES, FIRST_READ_BYTES - 8, 0, 2, 50_000]
            .map(|it| vec![it as u8; it]);
        for cut in [1, 7, FIRST_READ_BYTES, 1 << 20] {
            let (write, read) = duplex(cut);
            tokio::spawn(send_all(
                write,
                stream::iter(sent.clone()).map(|it| vec![encoded(&it)]),
            ));
            let (mut reader, mut received) =
                (FrameReader::new(read, TIMEOUT), Vec::<Vec<u8>>::new());
            loop {
                match futures::poll!(pin!(reader.next(1 << 20))) {
                    std::task::Poll::Ready(Ok((message, _))) => received.push(message),
                    std::task::Poll::Ready(Err(_)) => break,
                    std::task::Poll::Pending => tokio::task::yield_now().await,
                }
            }
            assert_eq!(received[1..], sent);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_stream_stays_open_and_a_silent_peer_times_out() {
        let (mut write, read) = duplex(64);
        let mut reader = FrameReader::new(read, TIMEOUT);
        let (began, idle) = (Instant::now(), Duration::from_millis(60_500));
        let reading = async {
            while reader.next::<()>(0).await.is_ok() {}
            began.elapsed()
        };
        let (_, open_for) = tokio::join!(
            timeout(idle, send_all(&mut write, stream::pending())),
            reading
        );
        assert!(
            idle < open_for && open_for <= idle + TIMEOUT,
            "{open_for:?}"
        );
    }

    #[tokio::test]
    async fn bad_frames_and_refusals_are_errors_with_a_reason() {
        let mut refusal = Vec::new();
        refuse(&mut refusal, &Status::internal("another cluster"))
            .await
            .unwrap();
        for (bytes, reason) in [
            (&refusal[..], "another cluster"),
            (&[0, 255, 255, 255, 255], "at most 100"),
            (b"This is", "does not send"),
            (&[0, 0, 0, 0, 1, 255], "decode"),
            (&[0, 0, 0, 0, 2, 8], "closed"),
        ] {
            let error = FrameReader::new(bytes, TIMEOUT)
                .next::<()>(100)
                .await
                .unwrap_err();
            assert!(error.message().contains(reason), "{error}");
        }
    }
}
