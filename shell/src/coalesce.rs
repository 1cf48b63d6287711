//! Joins HTTP/2 frames into fewer writes.
//!
//! The clients of Go and Java accept only frames of 16 KiB, and the HTTP/2 library writes and
//! flushes each frame by itself. The library flushes once more when it has no further frame.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::AsyncWrite;

/// A full frame of the default size, with its header.
const FRAME_BYTES: usize = 9 + 16 * 1024;
const BUFFER_BYTES: usize = 8 * FRAME_BYTES;

/// The frames that are not written yet. Without any, it has no memory.
#[derive(Debug, Default)]
pub(crate) struct FrameCoalescer {
    buffer: BytesMut,
    defers_flush: bool,
}

impl FrameCoalescer {
    pub fn poll_write(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes: usize = parts.iter().map(|it| it.len()).sum();
        if self.buffer.len() + bytes > self.buffer.capacity() {
            ready!(self.poll_drain(stream, context))?;
        }
        if self.buffer.is_empty() {
            if bytes != FRAME_BYTES {
                return Pin::new(stream).poll_write_vectored(context, parts);
            }
            self.buffer.reserve(BUFFER_BYTES);
        }
        for part in parts {
            self.buffer.extend_from_slice(part);
        }
        self.defers_flush = bytes == FRAME_BYTES;
        Poll::Ready(Ok(bytes))
    }

    /// The first flush after a full frame only wakes the task, which then flushes again.
    pub fn poll_flush(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.defers_flush) {
            context.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        self.poll_drain(stream, context)
    }

    pub fn poll_drain(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.buffer.is_empty() {
            match ready!(Pin::new(&mut *stream).poll_write(context, &self.buffer))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.buffer.advance(written),
            }
        }
        *self = FrameCoalescer::default();
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::AsyncReadExt as _;

    use super::*;

    async fn send(
        coalescer: &mut FrameCoalescer,
        stream: &mut (impl AsyncWrite + Unpin),
        mut frame: &[u8],
    ) {
        while !frame.is_empty() {
            let written =
                poll_fn(|it| coalescer.poll_write(stream, it, &[IoSlice::new(frame)])).await;
            frame.advance(written.unwrap());
        }
        poll_fn(|it| coalescer.poll_flush(stream, it))
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn full_frames_wait_for_a_short_frame_or_a_second_flush() {
        for last in [0, 5] {
            let (mut coalescer, mut stream) = (FrameCoalescer::default(), Vec::new());
            for _ in 0..9 {
                send(&mut coalescer, &mut stream, &vec![1; FRAME_BYTES]).await;
            }
            assert_eq!(stream.len(), BUFFER_BYTES);
            send(&mut coalescer, &mut stream, &vec![2; last]).await;
            assert_eq!(stream.len(), 9 * FRAME_BYTES + last);
            assert_eq!(coalescer.buffer.capacity(), 0);
        }
    }

    #[tokio::test]
    async fn a_slow_reader_gets_all_bytes_in_order() {
        let sizes = [
            FRAME_BYTES,
            7,
            FRAME_BYTES,
            FRAME_BYTES,
            2 * BUFFER_BYTES,
            FRAME_BYTES,
            0,
        ];
        let frames = Vec::from_iter(sizes.iter().zip(0..).map(|(size, byte)| vec![byte; *size]));
        let ((mut stream, mut reader), mut read) = (tokio::io::duplex(1_000), Vec::new());
        let writing = async {
            let mut coalescer = FrameCoalescer::default();
            for frame in &frames {
                send(&mut coalescer, &mut stream, frame).await;
            }
            drop(stream);
        };
        tokio::join!(writing, reader.read_to_end(&mut read))
            .1
            .unwrap();
        assert!(read == frames.concat());
    }
}
