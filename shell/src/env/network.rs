//! Ports and connections, and their implementation by TCP.

use std::fmt::Debug;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::os::fd::AsFd as _;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use ottla_log::disk::DiskFile;
use ottla_platform::platform;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpStream};

/// The number of connections that may wait to be accepted.
const BACKLOG: i32 = 1_024;
/// How long a watched host may be silent: Kafka's default session timeout.
const HOST_TIMEOUT: Duration = Duration::from_secs(45);
/// The pause before each TCP keepalive probe.
const PROBE_PAUSE: Duration = Duration::from_secs(5);

pub trait Network: Debug + Send + Sync + 'static {
    fn bind(&self, address: SocketAddr) -> io::Result<Detached<dyn Acceptor>>;
    /// Fails with `ConnectionRefused` only if the host is up and nothing listens on the port.
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Box<dyn Socket>>>;
}

/// A port or a connection that no runtime serves yet.
pub struct Detached<T: ?Sized>(Box<dyn FnOnce() -> io::Result<Box<T>> + Send>);

impl<T: ?Sized + Send + 'static> Detached<T> {
    /// Something that works on any runtime.
    pub fn unbound(it: Box<T>) -> Detached<T> {
        Detached(Box::new(|| Ok(it)))
    }

    /// Wraps it once it is attached.
    pub fn map(self, wrap: impl FnOnce(Box<T>) -> Box<T> + Send + 'static) -> Detached<T> {
        Detached(Box::new(|| self.attach().map(wrap)))
    }

    /// Registers it with the current runtime.
    pub fn attach(self) -> io::Result<Box<T>> {
        (self.0)()
    }
}

/// A bound port.
pub trait Acceptor: Send + 'static {
    /// The next connection, and its peer.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Detached<dyn Socket>, SocketAddr)>>;
}

/// One end of a connection. Small writes are not delayed.
pub trait Socket: AsyncRead + AsyncWrite + Debug + Unpin + Send + Sync + 'static {
    /// Reads without consuming.
    fn poll_peek(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<usize>>;
    fn peer_addr(&self) -> io::Result<SocketAddr>;
    /// Writes from a file by `sendfile`. Fails with `Unsupported` if that is not possible.
    fn poll_send_file(
        &mut self,
        _context: &mut Context<'_>,
        _file: &dyn DiskFile,
        _range: Range<u64>,
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(Err(io::ErrorKind::Unsupported.into()))
    }

    /// Makes it fail when the peer's host is gone. The host also answers for a busy process.
    fn watch_host(&self) -> io::Result<()> {
        Ok(())
    }

    /// Takes it from its runtime, so that another can serve it.
    fn detach(self: Box<Self>) -> io::Result<Detached<dyn Socket>>;
    /// Moves it to the current runtime, also while something else owns it.
    fn reattach(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl dyn Socket {
    /// Waits for bytes, and reads them without consuming them.
    pub async fn peek(&self, bytes: &mut [u8]) -> io::Result<usize> {
        poll_fn(|context| self.poll_peek(context, &mut ReadBuf::new(bytes))).await
    }
}

/// The operating system's network.
#[derive(Debug, Clone, Copy)]
pub struct Tcp;

impl Network for Tcp {
    fn bind(&self, address: SocketAddr) -> io::Result<Detached<dyn Acceptor>> {
        let domain = socket2::Domain::for_address(address);
        let socket =
            socket2::Socket::new(domain, socket2::Type::STREAM, Some(socket2::Protocol::TCP))?;
        // Otherwise a restarted node would have to wait until the connections of its previous run
        // time out.
        socket.set_reuse_address(true)?;
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        Tcp::adopt(socket.into())
    }

    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let stream = TcpStream::connect((host, port)).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Socket>)
        })
    }
}

impl Tcp {
    /// A port that is bound already.
    pub fn adopt(listener: std::net::TcpListener) -> io::Result<Detached<dyn Acceptor>> {
        listener.set_nonblocking(true)?;
        Ok(Detached(Box::new(|| {
            Ok(Box::new(TcpListener::from_std(listener)?) as Box<dyn Acceptor>)
        })))
    }
}

impl Acceptor for TcpListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Detached<dyn Socket>, SocketAddr)>> {
        Box::pin(async {
            let (stream, peer) = TcpListener::accept(self).await?;
            Ok((Box::new(stream).detach()?, peer))
        })
    }
}

impl Socket for TcpStream {
    fn poll_send_file(
        &mut self,
        context: &mut Context<'_>,
        file: &dyn DiskFile,
        range: Range<u64>,
    ) -> Poll<io::Result<usize>> {
        let file = file.native().ok_or(io::ErrorKind::Unsupported)?;
        loop {
            ready!(self.poll_write_ready(context))?;
            match self.try_io(Interest::WRITABLE, || {
                platform().send_file(self.as_fd(), file, range.clone())
            }) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return Poll::Ready(sent),
            }
        }
    }

    fn poll_peek(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<usize>> {
        TcpStream::poll_peek(self, context, buffer)
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        TcpStream::peer_addr(self)
    }

    fn watch_host(&self) -> io::Result<()> {
        let keepalive = socket2::TcpKeepalive::new()
            .with_time(PROBE_PAUSE)
            .with_interval(PROBE_PAUSE)
            .with_retries((HOST_TIMEOUT.as_secs() / PROBE_PAUSE.as_secs()) as u32 - 1);
        socket2::SockRef::from(self).set_tcp_keepalive(&keepalive)?;
        platform().limit_unacknowledged(self.as_fd(), HOST_TIMEOUT)
    }

    fn reattach(&mut self) -> io::Result<()> {
        *self = TcpStream::from_std(self.as_fd().try_clone_to_owned()?.into())?;
        Ok(())
    }

    fn detach(self: Box<Self>) -> io::Result<Detached<dyn Socket>> {
        let stream = self.into_std()?;
        Ok(Detached(Box::new(|| {
            // Otherwise small responses would wait for delayed acknowledgements.
            stream.set_nodelay(true)?;
            Ok(Box::new(TcpStream::from_std(stream)?) as Box<dyn Socket>)
        })))
    }
}
