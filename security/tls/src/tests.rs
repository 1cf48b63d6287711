//! Handshakes in memory, between certificates that are made here.

use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SanType};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, ServerConnection};

use super::*;

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

fn authority() -> Authority {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
        .distinguished_name
        .push(DnType::CommonName, "authority");
    let key = KeyPair::generate().unwrap();
    let pem = params.self_signed(&key).unwrap().pem();
    let issuer = Issuer::new(params, key);
    Authority { issuer, pem }
}

impl Authority {
    /// Writes a certificate for `localhost` with this common name, and a node's if there is one.
    fn issue(&self, folder: &Path, name: &str, node: Option<i32>) -> Files {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        if let Some(node) = node {
            let uri = NodeRef(node).uri().try_into().unwrap();
            params.subject_alt_names.push(SanType::URI(uri));
        }
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let write = |file: &str, text: &str| {
            let path = folder.join(file);
            std::fs::write(&path, text).unwrap();
            Some(path)
        };
        Files {
            certificate: write(&format!("{name}.crt"), &certificate.pem()),
            key: write(&format!("{name}.key"), &key.serialize_pem()),
            authorities: write("ca.crt", &self.pem),
        }
    }
}

#[test]
fn a_browser_is_known_by_its_first_message_and_not_before_it_is_complete() {
    let folder = tempfile::tempdir().unwrap();
    let files = authority().issue(folder.path(), "x", None);
    let first = |protocols: &[&[u8]]| {
        let mut config = (*ClientTls::load(files.clone()).unwrap().config()).clone();
        config.alpn_protocols = protocols.iter().map(|it| it.to_vec()).collect();
        let name = ServerName::try_from("localhost").unwrap();
        let mut client = ClientConnection::new(Arc::new(config), name).unwrap();
        let mut bytes = Vec::new();
        client.write_tls(&mut bytes).unwrap();
        bytes
    };
    let browser = first(&[b"http/1.1"]);
    for end in 0..browser.len() {
        assert_eq!(hello(&browser[..end]), Hello::Incomplete, "{end} bytes");
    }
    assert_eq!(hello(&browser), Hello::OffersHttp1);
    assert_eq!(hello(&first(&[b"h2"])), Hello::Other);
    assert_eq!(hello(&first(&[b"h2", b"http/1.1"])), Hello::Other);
    assert_eq!(hello(&first(&[])), Hello::Other);
    assert_eq!(
        hello(b"\x16\x03\x01\x00\x05\x63\x00\x00\x01x"),
        Hello::Other
    );
}

/// Who the server sees, or why the connection fails.
fn shake(server: &ServerTls, client: &ClientTls) -> Result<Identity, rustls::Error> {
    shake_as(server, client.config())
}

fn shake_as(server: &ServerTls, client: Arc<ClientConfig>) -> Result<Identity, rustls::Error> {
    let name = ServerName::try_from("localhost").unwrap();
    let mut client = ClientConnection::new(client, name)?;
    let mut server = ServerConnection::new(server.config())?;
    while client.is_handshaking() || server.is_handshaking() {
        let mut bytes = Vec::new();
        client.write_tls(&mut bytes).unwrap();
        server.read_tls(&mut &*bytes).unwrap();
        server.process_new_packets()?;
        let mut bytes = Vec::new();
        server.write_tls(&mut bytes).unwrap();
        client.read_tls(&mut &*bytes).unwrap();
        client.process_new_packets()?;
    }
    assert_eq!(client.alpn_protocol(), Some(&b"h2"[..]));
    let own = server.peer_certificates().and_then(|all| all.first());
    Ok(own.map(Identity::of).unwrap_or_default())
}

#[test]
fn a_peer_is_known_by_its_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let authority = authority();
    let server = authority.issue(folder.path(), "server", None);
    let server = ServerTls::load(server, ClientCertificates::Accepted).unwrap();
    let node = authority.issue(folder.path(), "node", Some(3));
    let anonymous = Files {
        authorities: node.authorities.clone(),
        ..Files::default()
    };
    let seen = shake(&server, &ClientTls::load(node).unwrap()).unwrap();
    assert_eq!(seen.node, Some(NodeRef(3)));
    assert_eq!(seen.user.as_deref(), Some("node"));
    let seen = shake(&server, &ClientTls::load(anonymous).unwrap());
    assert_eq!(seen, Ok(Identity::default()));
}

#[test]
fn a_node_connects_only_to_the_node_that_it_means() {
    let folder = tempfile::tempdir().unwrap();
    let authority = authority();
    let server = authority.issue(folder.path(), "three", Some(3));
    let server = ServerTls::load(server, ClientCertificates::Required).unwrap();
    let node = NodeTls::load(authority.issue(folder.path(), "one", Some(1))).unwrap();
    assert_eq!(node.own(), Some(NodeRef(1)));
    let to = |id| shake_as(&server, Arc::new(node.config(NodeRef(id)).unwrap()));
    assert_eq!(to(3).unwrap().node, Some(NodeRef(1)));
    assert!(to(2).is_err());
    let user = authority.issue(folder.path(), "user", None);
    let user = ServerTls::load(user, ClientCertificates::Required).unwrap();
    assert!(shake_as(&user, Arc::new(node.config(NodeRef(3)).unwrap())).is_err());
}

#[test]
fn a_certificate_of_another_authority_is_refused_by_both_sides() {
    let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let files = authority().issue(one.path(), "server", None);
    let foreign = authority().issue(other.path(), "client", None);
    let server = ServerTls::load(files.clone(), ClientCertificates::Accepted).unwrap();
    let distrusts = ClientTls::load(foreign.clone()).unwrap();
    assert!(shake(&server, &distrusts).is_err());
    let trusts = Files {
        authorities: files.authorities,
        ..foreign
    };
    assert!(shake(&server, &ClientTls::load(trusts).unwrap()).is_err());
}

#[test]
fn certificates_are_replaced_while_the_process_runs() {
    let folder = tempfile::tempdir().unwrap();
    let authority = authority();
    let files = authority.issue(folder.path(), "server", None);
    let server = ServerTls::load(files.clone(), ClientCertificates::Ignored).unwrap();
    assert!(!server.reload().unwrap());
    let before = server.config();
    authority.issue(folder.path(), "server", None);
    assert!(server.reload().unwrap());
    assert!(!Arc::ptr_eq(&before, &server.config()));
    let now = server.config();
    std::fs::write(files.key.unwrap(), "no key").unwrap();
    let error = server.reload().expect_err("the key is damaged");
    assert!(
        error
            .to_string()
            .contains("server.key contains no private key"),
        "{error}"
    );
    assert!(
        Arc::ptr_eq(&now, &server.config()),
        "the last good one stays"
    );
}

#[test]
fn a_missing_file_is_named() {
    let files = Files {
        certificate: Some("/nowhere/a.crt".into()),
        key: Some("/nowhere/a.key".into()),
        authorities: None,
    };
    let error = ServerTls::load(files, ClientCertificates::Ignored)
        .err()
        .unwrap();
    assert!(
        error.to_string().starts_with("cannot read /nowhere/a.crt"),
        "{error}"
    );
}

#[test]
fn what_is_wrong_with_a_certificate_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let trusted = authority();
    let files = trusted.issue(folder.path(), "node", Some(1));
    verify_node(&files).unwrap();
    let refused = |certificate: String, key: String, reason: &str| {
        std::fs::write(folder.path().join("node.crt"), certificate).unwrap();
        std::fs::write(folder.path().join("node.key"), key).unwrap();
        let error = verify_node(&files).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    };
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    let server = params.signed_by(&key, &trusted.issuer).unwrap();
    refused(server.pem(), key.serialize_pem(), "usage clientAuth");
    let foreign = params.self_signed(&key).unwrap();
    refused(foreign.pem(), key.serialize_pem(), "intermediate");
    let encrypted = key.serialize_pem().replace("PRIVATE", "ENCRYPTED PRIVATE");
    refused(server.pem(), encrypted, "is encrypted");
}

#[test]
fn of_several_cas_only_the_issuer_counts_for_the_expiry() {
    let folder = tempfile::tempdir().unwrap();
    let authority = authority();
    let files = authority.issue(folder.path(), "x", None);
    let mut expired = CertificateParams::default();
    expired.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let expired = expired.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let (own, ca) = (folder.path().join("x.crt"), folder.path().join("ca.crt"));
    std::fs::write(&ca, expired.pem() + &authority.pem).unwrap();
    let server = ServerTls::load(files, ClientCertificates::Accepted).unwrap();
    let usual = CertificateParams::default().not_after.unix_timestamp();
    assert_eq!(server.expiries(), [(own, usual), (ca, usual)]);
}
