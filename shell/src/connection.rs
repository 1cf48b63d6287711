//! The state that the calls of one connection share: the peer's address, the limit of unread
//! responses, the time of the last progress, what the client does, and a way to close the
//! connection.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::Waker;
use std::time::Duration;

use futures::task::AtomicWaker;
use ottla_model::limits::{FETCH_BYTES_PER_CONNECTION, FETCH_BYTES_PER_CONNECTION_AT_FIRST};
use ottla_tls::Identity;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::link::Link;
use crate::metrics::Introduced;
use crate::places::ListenerName;
use crate::usage::Usage;

/// One connection. Calls find it in the extensions of their request.
#[derive(Debug, Clone)]
pub struct Connection(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    usage: Arc<Usage>,
    unread_bytes: Arc<Semaphore>,
    share: AtomicUsize,
    taken: Progress,
    closed: AtomicBool,
    task: AtomicWaker,
    /// The client's software, once it is known.
    introduced: OnceLock<Introduced>,
    link: OnceLock<Link>,

    /// Who the peer's certificate stands for; `None` if the connection is not encrypted.
    identity: Option<Identity>,
    listener: ListenerName,
}

impl Connection {
    pub fn new(peer: Option<IpAddr>) -> Connection {
        Connection::from_peer(peer.map(|address| SocketAddr::new(address, 0)), None, None)
    }

    /// A connection that is encrypted, with what the peer's certificate says.
    pub fn encrypted(peer: Option<IpAddr>, identity: Identity) -> Connection {
        let peer = peer.map(|address| SocketAddr::new(address, 0));
        Connection::from_peer(peer, Some(identity), None)
    }

    pub(crate) fn from_peer(
        peer: Option<SocketAddr>,
        identity: Option<Identity>,
        listener: ListenerName,
    ) -> Connection {
        Connection(Arc::new(Shared {
            usage: Arc::new(Usage::begin(peer)),
            unread_bytes: Arc::new(Semaphore::new(FETCH_BYTES_PER_CONNECTION_AT_FIRST)),
            share: AtomicUsize::new(FETCH_BYTES_PER_CONNECTION_AT_FIRST),
            taken: Progress::begin(),
            closed: AtomicBool::new(false),
            task: AtomicWaker::new(),
            introduced: OnceLock::new(),
            link: OnceLock::new(),
            identity,
            listener,
        }))
    }

    /// The address of the peer; `None` if it had disconnected before the address was read.
    pub fn peer(&self) -> Option<IpAddr> {
        self.0.usage.peer.map(|peer| peer.ip())
    }

    /// Whether nobody on the way can read what the client sends.
    pub fn is_encrypted(&self) -> bool {
        self.0.identity.is_some()
    }

    /// Who the client's certificate stands for.
    pub fn identity(&self) -> Option<&Identity> {
        self.0.identity.as_ref()
    }

    /// The listener that accepted the connection; `None` for the client port and the internal one.
    pub fn listener(&self) -> Option<&str> {
        self.0.listener.as_deref()
    }

    /// The link whose calls alone the peer may make.
    pub fn link(&self) -> Option<Link> {
        self.0.link.get().copied()
    }

    pub fn restrict_to(&self, link: Link) {
        self.0.link.get_or_init(|| link);
    }

    /// What the client does.
    pub fn usage(&self) -> &Arc<Usage> {
        &self.0.usage
    }

    /// Notes the client's software. Only the first call of a connection counts.
    pub fn introduce(&self, client: impl FnOnce() -> Introduced) {
        self.0.introduced.get_or_init(client);
    }

    /// The bytes of responses that may still be prepared for the connection before it reads some.
    pub fn unread_bytes(&self) -> &Arc<Semaphore> {
        &self.0.unread_bytes
    }

    /// The most bytes of unread responses for the connection. It is small for a connection that has
    /// read nothing yet, so that many connections that never read take little memory.
    pub fn share(&self) -> usize {
        self.0.share.load(Ordering::Relaxed)
    }

    /// The connection has read this many bytes: its share grows by as many.
    pub fn took(&self, bytes: usize) {
        self.0.taken.mark();
        let most = FETCH_BYTES_PER_CONNECTION;
        let grow = |share: usize| (share < most).then(|| share.saturating_add(bytes).min(most));
        let before = self
            .0
            .share
            .try_update(Ordering::Relaxed, Ordering::Relaxed, grow);
        if let Ok(before) = before {
            let grown = bytes.min(most - before);
            self.0.unread_bytes.add_permits(grown);
        }
    }

    /// The time since the connection last read part of a response, or since it was opened.
    pub fn idle(&self) -> Duration {
        self.0.taken.idle()
    }

    /// Closes the connection, and drops the responses that wait to be sent on it.
    pub fn close(&self) {
        self.0.closed.store(true, Ordering::Release);
        self.0.task.wake();
    }

    /// The connection, for somebody who does not keep it.
    pub fn downgrade(&self) -> WeakConnection {
        WeakConnection(Arc::downgrade(&self.0))
    }

    /// Whether the connection is closed or closing.
    pub fn is_closed(&self) -> bool {
        self.0.closed.load(Ordering::Acquire)
    }

    /// Wakes this task when the connection is to be closed.
    pub(crate) fn on_close(&self, task: &Waker) {
        self.0.task.register(task);
    }
}

/// A connection that may be gone.
#[derive(Debug, Clone)]
pub struct WeakConnection(Weak<Shared>);

impl WeakConnection {
    pub fn upgrade(&self) -> Option<Connection> {
        self.0.upgrade().map(Connection)
    }

    /// Identifies the connection among all that are held weakly.
    pub fn id(&self) -> usize {
        self.0.as_ptr() as usize
    }
}

/// The time of the last progress of something.
#[derive(Debug)]
pub struct Progress {
    began: Instant,
    /// Milliseconds after `began`.
    last: AtomicU64,
}

impl Progress {
    pub fn begin() -> Progress {
        Progress {
            began: Instant::now(),
            last: AtomicU64::new(0),
        }
    }

    /// Records progress now.
    pub fn mark(&self) {
        let now = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last.store(now, Ordering::Relaxed);
    }

    /// The time since the last progress.
    pub fn idle(&self) -> Duration {
        let last = Duration::from_millis(self.last.load(Ordering::Relaxed));
        self.began.elapsed().saturating_sub(last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_grows_with_what_is_taken_up_to_its_limit() {
        let connection = Connection::new(None);
        assert_eq!(connection.share(), FETCH_BYTES_PER_CONNECTION_AT_FIRST);
        connection.took(1_000);
        let share = FETCH_BYTES_PER_CONNECTION_AT_FIRST + 1_000;
        assert_eq!(connection.share(), share);
        assert_eq!(connection.unread_bytes().available_permits(), share);
        for _ in 0..3 {
            connection.took(FETCH_BYTES_PER_CONNECTION - 7);
            assert_eq!(connection.share(), FETCH_BYTES_PER_CONNECTION);
            let permits = connection.unread_bytes().available_permits();
            assert_eq!(permits, FETCH_BYTES_PER_CONNECTION);
        }
    }

    #[tokio::test]
    async fn a_connection_that_is_closed_ends_at_its_other_end() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut client = tokio::net::TcpStream::connect(address).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let mut held =
            crate::HeldStream::new(crate::transport::Transport::Plain(Box::new(stream)), ());
        let connection = tonic::transport::server::Connected::connect_info(&held);
        assert!(connection.peer().is_some());
        let reading = tokio::spawn(async move {
            let read = held.read_u8().await;
            // Over TLS, these wait for a peer that does not read.
            assert!(held.flush().await.is_err() && held.shutdown().await.is_err());
            read
        });
        tokio::task::yield_now().await;
        connection.close();
        let ended = reading.await.unwrap().expect_err("closed");
        assert_eq!(ended.kind(), std::io::ErrorKind::TimedOut);
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
    }
}
