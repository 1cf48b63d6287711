//! A network on which a node can go silent or slow for a drill. No byte is lost: reads and writes
//! wait, as they do in a paused process, and the operating system keeps the connections open.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use ottla_log::disk::DiskFile;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::delay_line::DelayLine;
use super::{Acceptor, Detached, Network, Socket};

/// The connections that go silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Links {
    All,
    /// Those to the internal port, and those that the node opens.
    Internal,
}

/// Wraps a network. The node's connections work as before, except during [`Silencer::silence`].
#[derive(Debug)]
pub struct Silencer {
    inner: Arc<dyn Network>,
    internal_address: SocketAddr,
    internal: Arc<Gate>,
    clients: Arc<Gate>,
}

impl Silencer {
    pub fn new(inner: Arc<dyn Network>, internal_address: SocketAddr) -> Silencer {
        Silencer {
            inner,
            internal_address,
            internal: Arc::default(),
            clients: Arc::default(),
        }
    }

    /// Delays what arrives on [`Links::Internal`] for a while.
    pub async fn slow_down(&self, delay: Duration, duration: Duration) {
        let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        self.internal.delay_ms.store(delay_ms, Ordering::Relaxed);
        tokio::time::sleep(duration).await;
        self.internal.delay_ms.store(0, Ordering::Relaxed);
    }

    /// Keeps connections silent for a while, or until the future is dropped.
    pub async fn silence(&self, links: Links, duration: Duration) {
        let _internal = self.internal.block();
        let _clients = (links == Links::All).then(|| self.clients.block());
        tokio::time::sleep(duration).await;
    }
}

#[derive(Debug, Default)]
struct Gate {
    is_blocked: AtomicBool,
    delay_ms: AtomicU64,
    /// At most two for each connection. None is accepted while the gate is blocked.
    waiting: Mutex<BTreeMap<(u64, Direction), Waker>>,
    next_id: AtomicU64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Direction {
    Read,
    Write,
}

/// Opens the gate when it is dropped.
struct Blocked<'a>(&'a Gate);

impl Gate {
    fn block(&self) -> Blocked<'_> {
        self.is_blocked.store(true, Ordering::Relaxed);
        Blocked(self)
    }
}

impl Drop for Blocked<'_> {
    fn drop(&mut self) {
        let mut waiting = self.0.waiting.lock();
        self.0.is_blocked.store(false, Ordering::Relaxed);
        let wakers = std::mem::take(&mut *waiting);
        drop(waiting);
        wakers.into_values().for_each(Waker::wake);
    }
}

/// The place of one port or connection at a gate.
#[derive(Debug)]
struct Pass {
    gate: Arc<Gate>,
    id: u64,
    received: DelayLine,
}

impl Pass {
    fn new(gate: &Arc<Gate>) -> Pass {
        Pass {
            gate: Arc::clone(gate),
            received: DelayLine::default(),
            id: gate.next_id.fetch_add(1, Ordering::Relaxed),
        }
    }

    fn poll_open(&self, direction: Direction, context: &Context<'_>) -> Poll<()> {
        let is_blocked = || self.gate.is_blocked.load(Ordering::Relaxed);
        if !is_blocked() {
            return Poll::Ready(());
        }
        let mut waiting = self.gate.waiting.lock();
        // The gate opens under this lock.
        if !is_blocked() {
            return Poll::Ready(());
        }
        waiting.insert((self.id, direction), context.waker().clone());
        Poll::Pending
    }

    async fn open(&self) {
        poll_fn(|context| self.poll_open(Direction::Read, context)).await;
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        if self.gate.is_blocked.load(Ordering::Relaxed) {
            let mut waiting = self.gate.waiting.lock();
            waiting.remove(&(self.id, Direction::Read));
            waiting.remove(&(self.id, Direction::Write));
        }
    }
}

#[derive(Debug)]
struct Gated<T: ?Sized> {
    pass: Pass,
    inner: Box<T>,
}

fn gated(inner: Detached<dyn Socket>, pass: Pass) -> Detached<dyn Socket> {
    inner.map(|inner| Box::new(Gated { pass, inner }))
}

impl Network for Silencer {
    fn bind(&self, address: SocketAddr) -> io::Result<Detached<dyn Acceptor>> {
        let pass = match address == self.internal_address {
            true => Pass::new(&self.internal),
            false => Pass::new(&self.clients),
        };
        let port = self.inner.bind(address)?;
        Ok(port.map(|inner| Box::new(Gated { pass, inner })))
    }

    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let pass = Pass::new(&self.internal);
            pass.open().await;
            let inner = self.inner.connect(host, port).await?;
            Ok(Box::new(Gated { pass, inner }) as Box<dyn Socket>)
        })
    }
}

impl Acceptor for Gated<dyn Acceptor> {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Detached<dyn Socket>, SocketAddr)>> {
        Box::pin(async {
            self.pass.open().await;
            let (socket, peer) = self.inner.accept().await?;
            Ok((gated(socket, Pass::new(&self.pass.gate)), peer))
        })
    }
}

impl Socket for Gated<dyn Socket> {
    fn poll_peek(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<usize>> {
        ready!(self.pass.poll_open(Direction::Read, context));
        self.inner.poll_peek(context, buffer)
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.inner.peer_addr()
    }

    fn detach(self: Box<Self>) -> io::Result<Detached<dyn Socket>> {
        let Gated { pass, inner } = *self;
        Ok(gated(inner.detach()?, pass))
    }

    fn poll_send_file(
        &mut self,
        context: &mut Context<'_>,
        file: &dyn DiskFile,
        range: Range<u64>,
    ) -> Poll<io::Result<usize>> {
        ready!(self.pass.poll_open(Direction::Write, context));
        self.inner.poll_send_file(context, file, range)
    }

    fn watch_host(&self) -> io::Result<()> {
        self.inner.watch_host()
    }

    fn reattach(&mut self) -> io::Result<()> {
        self.inner.reattach()
    }
}

impl AsyncRead for Gated<dyn Socket> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.pass.poll_open(Direction::Read, context));
        let Gated { pass, inner } = &mut *self;
        let delay = Duration::from_millis(pass.gate.delay_ms.load(Ordering::Relaxed));
        (pass.received).poll_read(Pin::new(inner), delay, context, buffer)
    }
}

impl AsyncWrite for Gated<dyn Socket> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.pass.poll_open(Direction::Write, context));
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.pass.poll_open(Direction::Write, context));
        Pin::new(&mut self.inner).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.pass.poll_open(Direction::Write, context));
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;
    use crate::env::Tcp;

    /// A port of the node, its connection, and the peer's end of that.
    async fn connection(gate: &Arc<Gate>) -> (Box<dyn Socket>, TcpStream) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let peer = TcpStream::connect(listener.local_addr().unwrap()).await;
        let mut port = Gated {
            pass: Pass::new(gate),
            inner: Tcp::adopt(listener).unwrap().attach().unwrap(),
        };
        let (socket, _) = port.accept().await.unwrap();
        (socket.attach().unwrap(), peer.unwrap())
    }

    #[tokio::test]
    async fn bytes_wait_during_a_silence_and_arrive_after_it() {
        let network = Silencer::new(Arc::new(Tcp), "127.0.0.1:1".parse().unwrap());
        let (mut internal, mut node) = connection(&network.internal).await;
        let (mut served, mut client) = connection(&network.clients).await;
        node.write_u8(1).await.unwrap();
        internal.peek(&mut [0]).await.unwrap();

        let mut silence = Box::pin(network.silence(Links::Internal, Duration::from_secs(600)));
        assert!(poll!(&mut silence).is_pending());
        assert!(poll!(Box::pin(internal.write_u8(2))).is_pending());
        served.write_u8(3).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 3);
        let mut read = Box::pin(async move { internal.read_u8().await.unwrap() });
        assert!(poll!(&mut read).is_pending());
        let read = tokio::spawn(read);
        tokio::task::yield_now().await;
        drop(silence);
        assert_eq!(read.await.unwrap(), 1);

        let mut silence = Box::pin(network.silence(Links::All, Duration::from_millis(10)));
        assert!(poll!(&mut silence).is_pending());
        assert!(poll!(Box::pin(served.write_u8(4))).is_pending());
        let ((), written) = tokio::join!(silence, served.write_u8(5));
        written.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 5);
    }
}
