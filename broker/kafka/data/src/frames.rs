//! Frames on a connection: a length of four bytes, then the request or response.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;

use bytes::{Buf as _, Bytes, BytesMut};
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_kafka::Message as _;
use ottla_kafka::messages::produce::ProduceRequest;
use ottla_model::error::ApiError;
use ottla_model::limits::CLIENT_MESSAGE_BYTES_MAX;
use tokio::io::{AsyncRead, AsyncReadExt as _, ReadBuf};

/// The size of the first read of a request.
const READ_BYTES: usize = 16 * 1024;

/// Why no frame came.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    #[error("the request has {0} bytes; at most {1} are accepted (socket.request.max.bytes)")]
    TooLarge(u32, usize),
    #[error(
        "the request has {0} bytes; only Produce may have more than {CLIENT_MESSAGE_BYTES_MAX}"
    )]
    TooLargeForApi(u32),
    #[error("the request has {0} bytes, too many before a login (limits.sasl_max_receive_bytes)")]
    TooLargeBeforeLogin(u32),
    #[error("{0}")]
    NoRoom(ApiError),
    #[error("the connection broke: {0}")]
    Broken(#[from] io::Error),
}

/// The limits for a client that has yet to authenticate.
pub struct LoginLimits {
    pub frame_bytes: usize,
    /// Apart from the memory for the requests of authenticated clients.
    pub budget: CallBudget,
}

/// Reads frames. What follows a frame stays in the buffer.
pub struct FrameReader<R> {
    stream: R,
    buffer: BytesMut,
    room: CallBudget,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// `room` limits the memory of requests that have not arrived completely.
    pub fn new(stream: R, room: CallBudget) -> FrameReader<R> {
        FrameReader {
            stream,
            buffer: BytesMut::new(),
            room,
        }
    }

    /// The next frame without its length, with the reservation of its memory. `None` when the
    /// client has closed the connection. `bytes_max` is asked when the length has arrived.
    pub async fn next(
        &mut self,
        bytes_max: impl FnOnce() -> usize,
        login: Option<&LoginLimits>,
    ) -> Result<Option<(Bytes, Option<Unread>)>, FrameError> {
        while self.buffer.len() < 4 {
            if self.read_start().await? == 0 {
                return match self.buffer.is_empty() {
                    true => Ok(None),
                    false => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                };
            }
        }
        let length = self.buffer.get_u32();
        let bytes = length as usize;
        let bytes_max = bytes_max();
        if bytes > bytes_max {
            return Err(FrameError::TooLarge(length, bytes_max));
        }
        if login.is_some_and(|login| bytes > login.frame_bytes) {
            return Err(FrameError::TooLargeBeforeLogin(length));
        }
        let is_large = bytes > CLIENT_MESSAGE_BYTES_MAX;
        if is_large {
            let key = ProduceRequest::KEY.to_be_bytes();
            self.fill(key.len(), None).await?;
            if !self.buffer.starts_with(&key) {
                return Err(FrameError::TooLargeForApi(length));
            }
        }
        let room = match login {
            // An ordinary login fits the connection's buffer, and waits for nobody.
            Some(_) if bytes <= READ_BYTES => None,
            Some(login) => Some(login.budget.reserve_request(bytes).await),
            None => Some(self.room.reserve_request(bytes).await),
        };
        let room = room.transpose().map_err(FrameError::NoRoom)?;
        self.fill(bytes, room.as_ref()).await?;
        let frame = self.buffer.split_to(bytes).freeze();
        if bytes > READ_BYTES {
            // The connection would keep the frame's memory.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(Some((frame, room)))
    }

    /// Reads ahead until the client closes the connection. `false` if too much comes before.
    pub async fn is_closed(&mut self) -> bool {
        while self.buffer.len() < READ_BYTES {
            if !matches!(self.read_start().await, Ok(1..)) {
                return true;
            }
        }
        false
    }

    /// Reads the start of a frame. An idle connection has no buffer meanwhile.
    async fn read_start(&mut self) -> io::Result<usize> {
        poll_fn(|context| {
            // On the stack, because most requests are far smaller, and half the reads find nothing.
            let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
            let mut read = ReadBuf::uninit(&mut space);
            let polled = Pin::new(&mut self.stream).poll_read(context, &mut read);
            if polled.is_pending() && self.buffer.is_empty() {
                self.buffer = BytesMut::new();
            }
            self.buffer.extend_from_slice(read.filled());
            polled.map_ok(|()| read.filled().len())
        })
        .await
    }

    /// Reads until the buffer has this many bytes.
    async fn fill(&mut self, bytes: usize, room: Option<&Unread>) -> io::Result<()> {
        self.buffer.reserve(bytes.saturating_sub(self.buffer.len()));
        while self.buffer.len() < bytes {
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            if let Some(room) = room {
                room.left();
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_broker_base::memory::UnreadRoom;

    use ottla_shell::write_pieces;

    use super::*;

    #[tokio::test]
    async fn frames_come_however_their_bytes_are_cut() {
        let (mut client, server) = tokio::io::duplex(7);
        let room = CallBudget::of_call(&Arc::new(UnreadRoom::of_requests()), None);
        let mut reader = FrameReader::new(server, room);
        let pieces = || {
            let large = Bytes::from(vec![3; 100]);
            vec![Bytes::from_static(&[0, 0, 0, 101, 9]), large]
        };
        let write = async {
            for _ in 0..3 {
                write_pieces(&mut client, &pieces(), |_| {}).await.unwrap();
            }
            drop(client);
        };
        let read = async {
            for _ in 0..3 {
                let (frame, _room) = reader.next(|| 100 << 20, None).await.unwrap().unwrap();
                assert_eq!(frame, pieces().concat()[4..]);
            }
            assert!(reader.next(|| 100 << 20, None).await.unwrap().is_none());
        };
        tokio::join!(write, read);
    }

    #[tokio::test]
    async fn a_frame_that_is_too_large_is_refused_by_its_length() {
        let room = CallBudget::of_call(&Arc::new(UnreadRoom::of_requests()), None);
        let mut reader = FrameReader::new(&[0x7f, 0, 0, 0][..], room);
        let refused = reader
            .next(|| 100 << 20, None)
            .await
            .err()
            .expect("a refusal");
        assert!(matches!(refused, FrameError::TooLarge(0x7f00_0000, _)));
    }

    #[tokio::test]
    async fn only_a_produce_request_may_be_very_large() {
        for key in [0, 3] {
            let mut frame = vec![0; 4 + (17 << 20)];
            frame[..6].copy_from_slice(&[1, 0x10, 0, 0, 0, key]);
            let room = CallBudget::of_call(&Arc::new(UnreadRoom::of_requests()), None);
            let mut reader = FrameReader::new(&frame[..], room);
            match reader.next(|| 100 << 20, None).await {
                Ok(read) => assert_eq!((key, read.unwrap().0.len()), (0, 17 << 20)),
                Err(error) => assert!(key == 3 && matches!(error, FrameError::TooLargeForApi(_))),
            }
            assert!(reader.buffer.capacity() <= READ_BYTES);
        }
    }

    #[tokio::test]
    async fn a_response_does_not_stay_in_the_buffer_of_its_stream() {
        let mut stream = tokio::io::BufWriter::new(Vec::new());
        let pieces = vec![Bytes::from_static(b"ab"), Bytes::from_static(b"c")];
        write_pieces(&mut stream, &pieces, |_| {}).await.unwrap();
        assert_eq!(stream.get_ref(), b"abc");
    }
}
