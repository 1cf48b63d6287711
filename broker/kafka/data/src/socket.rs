//! A client's socket, which the reading and the writing half of its connection share.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_service::fetch::FileBatches;
use ottla_shell::listener::Accepted;
use ottla_shell::metrics::Counter;
use ottla_shell::write_pieces;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub struct SharedSocket {
    /// Both halves run in one task, so nobody waits for the lock.
    stream: Mutex<Accepted>,
    sendfile_bytes: Counter,
}

impl SharedSocket {
    pub fn new(stream: Accepted, sendfile_bytes: &Counter) -> SharedSocket {
        SharedSocket {
            stream: Mutex::new(stream),
            sendfile_bytes: sendfile_bytes.clone(),
        }
    }

    /// Has the current thread watch the socket.
    pub fn reattach(&self) -> io::Result<()> {
        self.stream.lock().reattach()
    }

    /// Writes a response, with a file in place of each empty piece.
    pub async fn send(
        mut self: &Self,
        pieces: &[Bytes],
        files: Vec<FileBatches>,
        progressed: impl Fn(usize),
    ) -> io::Result<()> {
        let mut files = files.into_iter();
        for between in pieces.split(Bytes::is_empty) {
            write_pieces(&mut self, between, &progressed).await?;
            if let Some(batches) = files.next() {
                Box::pin(self.send_file(batches, &progressed)).await?;
            }
        }
        Ok(())
    }

    /// What `sendfile` cannot send is read and verified again. If that fails, the connection ends,
    /// and the client's next fetch finds the cause.
    async fn send_file(
        mut self: &Self,
        batches: FileBatches,
        progressed: impl Fn(usize),
    ) -> io::Result<()> {
        let mut rest = batches.positions();
        while !rest.is_empty() {
            let sent = poll_fn(|context| match batches.sendable(rest.start) {
                Some((file, range)) => self.stream.lock().poll_send_file(context, &*file, range),
                None => Poll::Ready(Ok(0)),
            });
            let Ok(sent @ 1..) = sent.await else {
                let done = (rest.start - batches.positions().start) as usize;
                let read = read_blocking(move || batches.read_blocking())
                    .await
                    .map_err(io::Error::other)?;
                return write_pieces(
                    &mut self,
                    &[read.map_err(io::Error::other)?.slice(done..)],
                    progressed,
                )
                .await;
            };
            progressed(sent);
            self.sendfile_bytes.inc_by(sent as u64);
            rest.start += sent as u64;
        }
        Ok(())
    }
}

impl AsyncRead for &SharedSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_read(context, buffer)
    }
}

impl AsyncWrite for &SharedSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream.lock()).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream.lock()).poll_write_vectored(context, parts)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_shutdown(context)
    }
}
