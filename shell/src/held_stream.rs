//! A TCP connection that keeps a value alive as long as it is open, such as its place among the
//! open connections. The handlers of its calls can close it.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use ottla_log::disk::DiskFile;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use tonic::transport::server::Connected;

use crate::authority::AuthorityFilter;
use crate::coalesce::FrameCoalescer;
use crate::connection::Connection;
use crate::places::{ListenerName, Place};
use crate::transport::Transport;

/// How long a peer may take to acknowledge the settings of HTTP/2 (RFC 9113, section 6.5.3).
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(15);

/// A connection, and the value that is dropped with it.
#[derive(Debug)]
pub struct HeldStream<H> {
    stream: Transport,
    /// What was read from the stream before, and is read first.
    said: Vec<u8>,
    connection: Connection,
    /// Only for HTTP/2.
    authorities: Option<AuthorityFilter>,
    /// Only for HTTP/2.
    frames: Option<FrameCoalescer>,
    /// Only for HTTP/2, until the peer has acknowledged the settings.
    settings_due: Option<Pin<Box<Sleep>>>,
    _held: H,
}

impl HeldStream<Place> {
    /// A connection that a port has accepted.
    pub fn accepted(stream: Transport, place: Place) -> HeldStream<Place> {
        let listener = place.listener.clone();
        HeldStream::of_listener(stream, place, listener)
    }

    /// Such a connection, from which `said` has been read.
    pub fn after(stream: Transport, place: Place, said: Vec<u8>) -> HeldStream<Place> {
        HeldStream {
            said,
            ..HeldStream::accepted(stream, place)
        }
    }

    /// Such a connection of HTTP/2, from which `said` has been read.
    pub fn http2(stream: Transport, place: Place, said: Vec<u8>) -> HeldStream<Place> {
        HeldStream {
            said,
            authorities: Some(AuthorityFilter::new()),
            frames: Some(FrameCoalescer::default()),
            settings_due: Some(Box::pin(sleep(SETTINGS_TIMEOUT))),
            ..HeldStream::accepted(stream, place)
        }
    }
}

impl<H> HeldStream<H> {
    pub fn new(stream: Transport, held: H) -> HeldStream<H> {
        HeldStream::of_listener(stream, held, None)
    }

    fn of_listener(stream: Transport, held: H, listener: ListenerName) -> HeldStream<H> {
        // A peer without an address has already disconnected.
        let peer = stream.peer();
        let identity = stream.identity();
        HeldStream {
            stream,
            said: Vec::new(),
            connection: Connection::from_peer(peer, identity, listener),
            authorities: None,
            frames: None,
            settings_due: None,
            _held: held,
        }
    }

    /// What the calls of the connection share.
    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Moves the connection to the current runtime.
    pub fn reattach(&mut self) -> io::Result<()> {
        self.stream.reattach()
    }

    /// Writes from a file by `sendfile`. Fails with `Unsupported` under TLS.
    pub fn poll_send_file(
        &mut self,
        context: &mut Context<'_>,
        file: &dyn DiskFile,
        range: Range<u64>,
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        let Transport::Plain(socket) = &mut self.stream else {
            return Poll::Ready(Err(io::ErrorKind::Unsupported.into()));
        };
        let written = self
            .connection
            .usage()
            .timed(|| socket.poll_send_file(context, file, range));
        self.sent(written)
    }

    /// Fails once the connection is to be closed. Registers the current task to be woken then.
    fn check(&self, context: &Context<'_>) -> io::Result<()> {
        self.connection.on_close(context.waker());
        match self.connection.is_closed() {
            true => Err(io::ErrorKind::TimedOut.into()),
            false => Ok(()),
        }
    }

    fn sent(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = written {
            self.connection.usage().sent(bytes);
        }
        written
    }
}

impl<H> Connected for HeldStream<H> {
    type ConnectInfo = Connection;

    fn connect_info(&self) -> Connection {
        self.connection.clone()
    }
}

impl<H: Unpin> AsyncRead for HeldStream<H> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(context)?;
        let before = buffer.filled().len();
        let HeldStream {
            stream,
            connection,
            said,
            ..
        } = &mut *self;
        let read = || {
            if said.is_empty() {
                return Pin::new(stream).poll_read(context, buffer);
            }
            let count = said.len().min(buffer.remaining());
            buffer.put_slice(said.drain(..count).as_slice());
            Poll::Ready(Ok(()))
        };
        let read = connection.usage().timed(read);
        if let received @ 1.. = buffer.filled().len() - before {
            self.connection.usage().received(received);
        }
        if let Some(authorities) = &mut self.authorities {
            authorities.pass(&mut buffer.filled_mut()[before..]);
            if authorities.has_answered {
                self.settings_due = None;
            }
        }
        if let Some(due) = self.settings_due.as_mut().filter(|_| read.is_pending()) {
            ready!(due.as_mut().poll(context));
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        read
    }
}

impl<H: Unpin> AsyncWrite for HeldStream<H> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.frames.is_some() {
            return self.poll_write_vectored(context, &[io::IoSlice::new(bytes)]);
        }
        self.check(context)?;
        let HeldStream {
            stream, connection, ..
        } = &mut *self;
        let write = || Pin::new(stream).poll_write(context, bytes);
        let written = connection.usage().timed(write);
        self.sent(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        let HeldStream {
            stream,
            connection,
            frames,
            ..
        } = &mut *self;
        let write = || match frames {
            Some(frames) => frames.poll_write(stream, context, parts),
            None => Pin::new(stream).poll_write_vectored(context, parts),
        };
        let written = connection.usage().timed(write);
        self.sent(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(context)?;
        if let HeldStream {
            stream,
            connection,
            frames: Some(frames),
            ..
        } = &mut *self
        {
            ready!(
                connection
                    .usage()
                    .timed(|| frames.poll_flush(stream, context))
            )?;
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(context)?;
        if let HeldStream {
            stream,
            frames: Some(frames),
            ..
        } = &mut *self
        {
            ready!(frames.poll_drain(stream, context))?;
        }
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
