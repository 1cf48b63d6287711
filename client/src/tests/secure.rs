//! Encrypted connections, certificates and credentials.

use std::path::Path;
use std::sync::Arc;

use crate::{
    Client, ClientConfig, ClientError, Credentials, ProducerConfig, ProducerRecord, Security,
    TlsFiles,
};
use ottla_tls::{ClientCertificates, ServerTls};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::tests::fake::FakeCluster;

/// An authority in a folder, which issues certificates there.
struct Authority<'a> {
    issuer: Issuer<'static, KeyPair>,
    folder: &'a Path,
}

impl Authority<'_> {
    fn new(folder: &Path) -> Authority<'_> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap().pem();
        std::fs::write(folder.join("ca.crt"), certificate).unwrap();
        let issuer = Issuer::new(params, key);
        Authority { issuer, folder }
    }

    fn issue(&self, name: &str) -> TlsFiles {
        let params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem();
        let write = |kind: &str, text: String| {
            let path = self.folder.join(format!("{name}.{kind}"));
            std::fs::write(&path, text).unwrap();
            Some(path)
        };
        TlsFiles {
            certificate: write("crt", certificate),
            key: write("key", key.serialize_pem()),
            ..self.trust()
        }
    }

    fn trust(&self) -> TlsFiles {
        TlsFiles {
            authorities: Some(self.folder.join("ca.crt")),
            ..TlsFiles::default()
        }
    }
}

/// Encrypts what is sent to the only node of a cluster. Returns its new address.
async fn encrypt(cluster: &FakeCluster, own: TlsFiles, clients: ClientCertificates) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let behind = cluster.advertise(0, port);
    let tls = Arc::new(ServerTls::load(own, clients).unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let acceptor = TlsAcceptor::from(tls.config());
            tokio::spawn(async move {
                let mut outside = acceptor.accept(stream).await?;
                let mut inside = TcpStream::connect(("127.0.0.1", behind)).await?;
                tokio::io::copy_bidirectional(&mut outside, &mut inside).await
            });
        }
    });
    format!("127.0.0.1:{port}")
}

async fn connect(address: &str, tls: Option<TlsFiles>) -> Result<Client, ClientError> {
    let token = Credentials::Session("s3cret".to_owned());
    Client::connect(ClientConfig {
        security: Security {
            tls,
            credentials: Some(token),
        },
        ..ClientConfig::new([address])
    })
    .await
}

#[tokio::test]
async fn every_call_is_encrypted_and_carries_the_credentials() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(folder.path());
    let cluster = FakeCluster::with_topic(1, "t", 1);
    let own = authority.issue("127.0.0.1");
    let address = encrypt(&cluster, own, ClientCertificates::Required).await;
    let client = connect(&address, Some(authority.issue("ann"))).await;
    let client = client.unwrap();
    let producer = client.producer(ProducerConfig::default());
    let record = ProducerRecord::new("t", "hello");
    producer.send(record).await.unwrap().await.unwrap();
    assert_eq!(cluster.values("t", 0), ["hello"]);
    let seen = cluster.shared.change(|it| it.authorizations.clone());
    assert_eq!(seen, [Some("Session s3cret".to_owned())].into());
    assert!(!format!("{client:?}").contains("s3cret"));
}

#[tokio::test]
async fn a_refused_certificate_is_told_with_what_to_do() {
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let authority = Authority::new(folders[0].path());
    let other = Authority::new(folders[1].path());
    for (host, trusted, clients, said) in [
        (
            "127.0.0.1",
            other.trust(),
            ClientCertificates::Ignored,
            "a CA that is not trusted here; `authorities` must name",
        ),
        (
            "b1",
            authority.trust(),
            ClientCertificates::Ignored,
            "is not valid for this address, only for b1; connect to",
        ),
        (
            "127.0.0.1",
            authority.trust(),
            ClientCertificates::Required,
            "accepts only clients that have a certificate; set `certificate`",
        ),
        (
            "127.0.0.1",
            TlsFiles {
                authorities: authority.trust().authorities,
                ..other.issue("ann")
            },
            ClientCertificates::Required,
            "refuses this client's certificate; use one from a CA",
        ),
    ] {
        let cluster = FakeCluster::start(1);
        let address = encrypt(&cluster, authority.issue(host), clients).await;
        let refused = connect(&address, Some(trusted)).await.unwrap_err();
        let refused = refused.to_string();
        assert!(refused.contains(said), "{refused}");
    }
}

#[tokio::test]
async fn a_broker_that_does_not_encrypt_is_told_from_a_refused_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(folder.path());
    let cluster = FakeCluster::start(1);
    let plain = cluster.bootstrap().remove(0);
    let refused = connect(&plain, Some(authority.trust())).await.unwrap_err();
    let refused = refused.to_string();
    assert!(
        refused.contains("does not encrypt connections"),
        "{refused}"
    );
}

#[tokio::test]
async fn what_is_missing_or_unsafe_is_refused_before_anything_is_sent() {
    let missing = TlsFiles {
        authorities: Some("/none/ca.crt".into()),
        ..TlsFiles::default()
    };
    for (address, tls, said) in [
        ("b1.example.com:9092", None, "not encrypted"),
        ("127.0.0.1:9092", Some(missing), "cannot read /none/ca.crt"),
    ] {
        let refused = connect(address, tls).await.unwrap_err();
        assert!(matches!(refused, ClientError::Config(_)), "{refused:?}");
        assert!(refused.to_string().contains(said), "{refused}");
    }
}
