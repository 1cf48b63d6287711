//! Opens encrypted connections, and says in words why one is refused.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hyper_util::rt::TokioIo;
use ottla_tls::ClientTls;
use rustls::pki_types::ServerName;
use rustls::{CertificateError, Error};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::failure::BROKE;
use crate::security::host_and_port;

/// A channel that encrypts its connections. The certificate must be valid for the host in `place`,
/// which is `host:port`.
pub fn channel(endpoint: &Endpoint, place: &str, tls: &Arc<ClientTls>, limit: Duration) -> Channel {
    let (place, tls) = (place.to_owned(), Arc::clone(tls));
    let connector = tower::service_fn(move |_: Uri| {
        let (place, tls) = (place.clone(), Arc::clone(&tls));
        async move {
            let stream = timeout(limit, connect(&place, &tls, true)).await??;
            Ok::<_, io::Error>(TokioIo::new(stream))
        }
    });
    endpoint.connect_with_connector_lazy(connector)
}

/// A connection, with TLS or without.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// A connection for another protocol than HTTP/2.
pub(crate) async fn socket(place: &str, tls: Option<&ClientTls>) -> io::Result<Box<dyn Socket>> {
    Ok(match tls {
        Some(tls) => Box::new(connect(place, tls, false).await?),
        None => Box::new(tcp(place).await?.1),
    })
}

async fn tcp(place: &str) -> io::Result<(&str, TcpStream)> {
    let invalid = || io::Error::new(io::ErrorKind::InvalidInput, "the address is not host:port");
    let (host, port) = host_and_port(place).ok_or_else(invalid)?;
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    Ok((host, stream))
}

async fn connect(place: &str, tls: &ClientTls, is_h2: bool) -> io::Result<TlsStream<TcpStream>> {
    if let Err(error) = tls.reload() {
        tracing::warn!(%error, "cannot use the new certificates; those before stay in use");
    }
    let mut config = tls.config();
    if !is_h2 {
        Arc::make_mut(&mut config).alpn_protocols.clear();
    }
    let (host, stream) = tcp(place).await?;
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(config).connect(name, stream).await
}

/// Why a connection could not be encrypted, and what to do; `None` if the reason is another.
pub(crate) fn words(error: &io::Error) -> Option<String> {
    let inner = error.get_ref()?;
    let cause = inner.downcast_ref::<Error>();
    let cause = cause.or_else(|| inner.source()?.downcast_ref());
    Some(match cause? {
        Error::InvalidCertificate(fault) => of_certificate(fault),
        Error::AlertReceived(alert) => of_alert(&format!("{alert:?}")),
        Error::InvalidMessage(_) => NOT_ENCRYPTED.to_owned(),
        other => format!("the connection cannot be encrypted: {other}"),
    })
}

const NOT_ENCRYPTED: &str =
    "the server there does not encrypt connections; connect without certificates";

fn of_certificate(fault: &CertificateError) -> String {
    use CertificateError as Fault;
    match fault {
        // The latter is from an authority of the same name.
        Fault::UnknownIssuer | Fault::BadSignature => {
            "its certificate is from a CA that is not trusted here; \
                                 `authorities` must name the file with the certificate of the \
                                 cluster's CA (ssl.truststore.location in client.properties)"
                .to_owned()
        }
        Fault::NotValidForNameContext { presented, .. } => {
            let names: Vec<_> = presented.iter().map(|name| plain_name(name)).collect();
            format!(
                "its certificate is not valid for this address, only for {}; connect to one of \
                 these, or give the broker a certificate for this address",
                names.join(", ")
            )
        }
        Fault::Expired | Fault::ExpiredContext { .. } => {
            "its certificate has expired; give the broker a new one".to_owned()
        }
        Fault::NotValidYet | Fault::NotValidYetContext { .. } => {
            "its certificate is not valid yet; compare the clocks of both machines".to_owned()
        }
        other => format!("its certificate is refused: {other}"),
    }
}

/// Why a server closed a connection. One that refuses the client's certificate says so only after
/// the client has sent its first request, and that answer may be lost with the connection.
pub(crate) fn why_closed(reason: String, own: Option<&Path>) -> String {
    let is_closed = [BROKE, "connection closed"]
        .iter()
        .any(|it| reason.contains(it));
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.map_or(0, |since| since.as_secs().cast_signed());
    let expires_at = own.filter(|_| is_closed).and_then(ottla_tls::expires_at);
    match expires_at {
        Some(at) if at < now => of_alert("CertificateExpired"),
        Some(_) => format!(
            "{reason}; if this repeats, check that the broker trusts the CA of this \
             client's certificate, that the certificate is not revoked, and that this is the \
             broker's client port and not its internal port"
        ),
        None => reason,
    }
}

/// The name in a certificate as `DnsName("b1")` or `IpAddress(127.0.0.1)`, without the kind.
fn plain_name(shown: &str) -> &str {
    let inner = shown.split_once('(').map_or(shown, |(_, inner)| inner);
    inner.trim_end_matches(')').trim_matches('"')
}

/// What a server says that ends an encrypted connection, as rustls shows it.
const ALERT: &str = "received fatal alert: ";

/// Like [`words`], for an error whose cause is only known as text.
pub(crate) fn words_for_text(text: &str) -> Option<String> {
    let (_, alert) = text.split_once(ALERT)?;
    let end = alert.find(|it: char| !it.is_alphanumeric());
    Some(of_alert(&alert[..end.unwrap_or(alert.len())]))
}

fn of_alert(name: &str) -> String {
    match name {
        "CertificateRequired" => "it accepts only clients that have a certificate; set \
                                  `certificate` and `key`"
            .to_owned(),
        "CertificateExpired" => {
            "it refuses this client's certificate, which has expired; get a new one".to_owned()
        }
        "UnknownCA" | "BadCertificate" | "CertificateUnknown" | "DecryptError" => {
            "it refuses this client's certificate; use one from a CA that the cluster \
             trusts"
                .to_owned()
        }
        // The answer of a broker whose port is not encrypted.
        "ProtocolVersion" => NOT_ENCRYPTED.to_owned(),
        other => format!("it refused to encrypt the connection: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn an_expired_certificate_of_the_client_explains_a_closed_connection() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let write = |year| {
            let mut params = CertificateParams::new(Vec::new()).unwrap();
            params.not_after = date_time_ymd(year, 1, 1);
            let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            std::fs::write(file.path(), certificate.pem()).unwrap();
        };
        let told = |reason: &str| why_closed(reason.to_owned(), Some(file.path()));
        write(2020);
        for closed in [
            BROKE,
            "no answer in time: operation was canceled: connection closed",
        ] {
            assert!(told(closed).contains("client's certificate, which has expired"));
        }
        let refused = "nothing listens there (connection refused)";
        assert_eq!(told(refused), refused);
        write(4000);
        assert!(told(BROKE).contains("check that the broker trusts the CA"));
    }
}
