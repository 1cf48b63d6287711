//! Delays what a connection receives, as a long link does: bytes arrive later, in their order.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

const CHUNK_BYTES: usize = 16 << 10;
/// Beyond this, bytes wait in the operating system.
const QUEUED_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct DelayLine {
    /// Each chunk with the time of its delivery.
    chunks: VecDeque<(Instant, Vec<u8>)>,
    bytes: usize,
    timer: Option<Pin<Box<Sleep>>>,
}

impl DelayLine {
    pub fn poll_read(
        &mut self,
        mut socket: Pin<&mut impl AsyncRead>,
        delay: Duration,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while !delay.is_zero() && self.bytes < QUEUED_BYTES_MAX {
            let mut space = [0; CHUNK_BYTES];
            let mut chunk = ReadBuf::new(&mut space);
            let polled = socket.as_mut().poll_read(context, &mut chunk)?;
            match chunk.filled() {
                [] if self.chunks.is_empty() => return polled.map(Ok),
                [] => break,
                bytes => {
                    self.bytes += bytes.len();
                    self.chunks
                        .push_back((Instant::now() + delay, bytes.to_vec()));
                }
            }
        }
        let Some((due, chunk)) = self.chunks.front_mut() else {
            return socket.poll_read(context, buffer);
        };
        if Instant::now() < *due {
            ready!(
                self.timer
                    .insert(Box::pin(sleep_until(*due)))
                    .as_mut()
                    .poll(context)
            );
        }
        let count = chunk.len().min(buffer.remaining());
        buffer.put_slice(chunk.drain(..count).as_slice());
        self.bytes -= count;
        self.chunks.pop_front_if(|(_, chunk)| chunk.is_empty());
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bytes_arrive_late_and_in_order_also_when_the_delay_has_ended() {
        let (mut sender, mut socket) = tokio::io::duplex(64);
        let (mut line, began) = (DelayLine::default(), Instant::now());
        let mut read = async |delay_ms| {
            let (mut space, delay) = ([0; 2], Duration::from_millis(delay_ms));
            let mut buffer = ReadBuf::new(&mut space);
            let read = poll_fn(|it| line.poll_read(Pin::new(&mut socket), delay, it, &mut buffer));
            read.await.unwrap();
            (buffer.filled().to_vec(), began.elapsed().as_millis())
        };
        sender.write_all(b"abc").await.unwrap();
        assert_eq!(read(500).await, (b"ab".to_vec(), 500));
        sender.write_all(b"d").await.unwrap();
        drop(sender);
        assert_eq!(read(0).await, (b"c".to_vec(), 500));
        assert_eq!(read(500).await, (b"d".to_vec(), 1_000));
        assert_eq!(read(500).await, (Vec::new(), 1_000));
    }
}
