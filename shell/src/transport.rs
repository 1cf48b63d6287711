//! A TCP connection, encrypted or not.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ottla_tls::{Identity, RevocationList, RevocationWatch, ServerTls};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::env::{Detached, Socket};

/// How long a client may take to agree on a key.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection to or from a peer.
#[derive(Debug)]
pub enum Transport {
    Plain(Box<dyn Socket>),
    Encrypted(Box<TlsStream<Box<dyn Socket>>>, Box<TlsPeer>),
}

/// The other end of an encrypted connection.
#[derive(Debug)]
pub struct TlsPeer {
    identity: Identity,
    revocation: RevocationWatch,
}

/// A socket for both IP versions reports an IPv4 peer as `::ffff:a.b.c.d`.
pub(crate) fn canonical(mut peer: SocketAddr) -> SocketAddr {
    peer.set_ip(peer.ip().to_canonical());
    peer
}

impl Transport {
    /// Encrypts a connection whose client has begun to.
    pub async fn encrypt(stream: Box<dyn Socket>, tls: &ServerTls) -> io::Result<Transport> {
        let accepting = TlsAcceptor::from(tls.config()).accept(stream);
        let stream = timeout(HANDSHAKE_TIMEOUT, accepting).await??;
        let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let identity = certificates.first().map(|it| tls.identify(it));
        if identity == Some(Identity::default()) && tls.identifies_users() {
            let peer = stream.get_ref().0.peer_addr().ok();
            tracing::info!(?peer, "the subject of a client certificate maps to no user");
        }
        let identity = identity.unwrap_or_default();
        Transport::established(stream.into(), identity, tls.revoked())
    }

    /// Encrypts a connection as its client. `identity` is whom `config` accepts.
    pub async fn connect(
        stream: Box<dyn Socket>,
        config: Arc<rustls::ClientConfig>,
        host: &str,
        identity: Identity,
        revoked: &Arc<RevocationList>,
    ) -> io::Result<Transport> {
        let name = host.to_owned().try_into().map_err(io::Error::other)?;
        let stream = TlsConnector::from(config).connect(name, stream).await?;
        Transport::established(stream.into(), identity, revoked)
    }

    /// A connection after its handshake. It fails from the moment that its peer is revoked.
    fn established(
        stream: TlsStream<Box<dyn Socket>>,
        identity: Identity,
        revoked: &Arc<RevocationList>,
    ) -> io::Result<Transport> {
        let revocation = revoked.watch(stream.get_ref().1.peer_certificates().unwrap_or_default());
        let mut transport = Transport::Encrypted(
            Box::new(stream),
            Box::new(TlsPeer {
                identity,
                revocation,
            }),
        );
        transport.unless_revoked()?;
        Ok(transport)
    }

    fn unless_revoked(&mut self) -> io::Result<&mut Transport> {
        if let Transport::Encrypted(_, peer) = self {
            let checked = peer.revocation.check();
            checked.map_err(|it| io::Error::new(io::ErrorKind::InvalidData, it))?;
        }
        Ok(self)
    }

    pub(crate) fn tcp(&self) -> &dyn Socket {
        match self {
            Transport::Plain(stream) => &**stream,
            Transport::Encrypted(stream, _) => &**stream.get_ref().0,
        }
    }

    /// The peer's address; `None` if it has disconnected.
    pub fn peer(&self) -> Option<SocketAddr> {
        self.tcp().peer_addr().ok().map(canonical)
    }

    /// Who the peer's certificate stands for. `None` if the connection is not encrypted.
    pub fn identity(&self) -> Option<Identity> {
        match self {
            Transport::Plain(_) => None,
            Transport::Encrypted(_, peer) => Some(peer.identity.clone()),
        }
    }

    /// Waits for the first bytes of a client that did not agree on HTTP/2 when it encrypted the
    /// connection. They remain to be read. Empty if it did.
    pub async fn opening(&mut self) -> io::Result<&[u8]> {
        let is_http2 = self.is_http2();
        match self {
            Transport::Encrypted(stream, _) if !is_http2 => stream.fill_buf().await,
            _ => Ok(&[]),
        }
    }

    /// Waits for bytes, and copies the first ones. They remain to be read.
    pub async fn peek(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Transport::Plain(stream) => stream.peek(buffer).await,
            Transport::Encrypted(stream, _) => {
                io::Read::read(&mut stream.fill_buf().await?, buffer)
            }
        }
    }

    /// Moves the connection to the current runtime.
    pub fn reattach(&mut self) -> io::Result<()> {
        match self {
            Transport::Plain(stream) => stream.reattach(),
            Transport::Encrypted(stream, _) => stream.get_mut().0.reattach(),
        }
    }

    /// Whether the client asked for HTTP/2 when it encrypted the connection.
    pub fn is_http2(&self) -> bool {
        match self {
            Transport::Plain(_) => false,
            Transport::Encrypted(stream, _) => stream.get_ref().1.alpn_protocol() == Some(b"h2"),
        }
    }
}

/// A connection that another runtime can serve.
pub enum Unserved {
    /// It is not registered with a runtime yet.
    Tcp {
        stream: Detached<dyn Socket>,
        /// Set if the client has begun to encrypt it.
        tls: Option<Arc<ServerTls>>,
    },
    /// Its protocol was known only after it was encrypted.
    Open(Transport),
}

impl Unserved {
    /// Registers the connection with this runtime, and encrypts it if the client wants that.
    pub async fn serve(self) -> io::Result<Transport> {
        let (stream, tls) = match self {
            Unserved::Tcp { stream, tls } => (stream.attach()?, tls),
            Unserved::Open(transport) => return Ok(transport),
        };
        match tls {
            Some(tls) => Transport::encrypt(stream, &tls).await,
            None => Ok(Transport::Plain(stream)),
        }
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut().unless_revoked()? {
            Transport::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Transport::Encrypted(stream, _) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut().unless_revoked()? {
            Transport::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Transport::Encrypted(stream, _) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut().unless_revoked()? {
            Transport::Plain(stream) => Pin::new(stream).poll_write_vectored(context, parts),
            Transport::Encrypted(stream, _) => Pin::new(stream).poll_write_vectored(context, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Transport::Plain(stream) => stream.is_write_vectored(),
            Transport::Encrypted(stream, _) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Plain(stream) => Pin::new(stream).poll_flush(context),
            Transport::Encrypted(stream, _) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Transport::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Transport::Encrypted(stream, _) => Pin::new(stream).poll_shutdown(context),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv4_peer_has_its_ipv4_address_at_any_socket() {
        let of = |peer: &str| canonical(peer.parse().unwrap()).to_string();
        assert_eq!(of("[::ffff:192.0.2.1]:7"), "192.0.2.1:7");
        assert_eq!(of("[2001:db8::1]:7"), "[2001:db8::1]:7");
    }
}
