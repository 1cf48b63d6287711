//! Certificate revocation lists (CRLs). The file is trusted like the rest of the configuration, and
//! can only take access away. So neither the signatures nor the dates of its lists are checked.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::files::TlsError;
use crate::leaf::{Leaf, refusal};

/// The name of the issuer, and the serial number.
type CertificateId = (String, Vec<u8>);

/// The revoked certificates of one file. By default, there are none.
#[derive(Debug, Default)]
pub struct RevocationList {
    file: Option<PathBuf>,
    revoked: RwLock<BTreeSet<CertificateId>>,
    /// Rises with each change.
    version: AtomicU64,
}

impl RevocationList {
    /// The file has one or more lists in PEM form, or one in DER form.
    pub fn load(file: Option<PathBuf>) -> Result<Arc<RevocationList>, TlsError> {
        let list = RevocationList {
            file,
            ..RevocationList::default()
        };
        list.reload().map(|_| Arc::new(list))
    }

    /// Reads the file again, and returns whether it changed. On an error, the list stays as it is.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let revoked = self
            .file
            .as_deref()
            .map(read)
            .transpose()?
            .unwrap_or_default();
        let is_changed = *self.revoked.read() != revoked;
        if is_changed {
            *self.revoked.write() = revoked;
            self.version.fetch_add(1, Ordering::Release);
        }
        Ok(is_changed)
    }

    /// Whether a file has a revoked certificate.
    pub fn revokes(self: &Arc<Self>, file: &Path) -> bool {
        crate::files::certificates_in(file).is_ok_and(|it| self.watch(&it).check().is_err())
    }

    /// Follows the certificates that the peer of a connection has shown.
    pub fn watch<'a>(
        self: &Arc<Self>,
        chain: impl IntoIterator<Item = &'a CertificateDer<'a>>,
    ) -> RevocationWatch {
        let id = |der: &CertificateDer<'_>| {
            self.file.as_ref()?;
            let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
            Some((parsed.issuer().to_string(), parsed.serial.to_bytes_be()))
        };
        RevocationWatch {
            list: Arc::clone(self),
            chain: chain.into_iter().filter_map(id).collect(),
            passed_version: 0,
        }
    }
}

fn read(file: &Path) -> Result<BTreeSet<CertificateId>, TlsError> {
    let invalid = |reason: &str| TlsError::Content {
        file: file.to_owned(),
        what: "certificate revocation list",
        reason: reason.to_owned(),
    };
    let content = ottla_text::read_bytes(file).map_err(|source| TlsError::Read {
        file: file.to_owned(),
        source,
    })?;
    // A list in DER form is no text, and so has no sections.
    let text = ottla_text::decode_lines(&content).unwrap_or_default();
    let sections = CertificateRevocationListDer::pem_slice_iter(text.as_bytes());
    let lists: Result<Vec<_>, _> = sections.collect();
    let mut lists = lists.map_err(|_| invalid("a section is truncated or malformed"))?;
    if lists.is_empty() {
        lists.push(content.into());
    }
    let mut revoked = BTreeSet::new();
    for der in &lists {
        let Ok(([], list)) = x509_parser::parse_x509_crl(der) else {
            return Err(invalid(
                "expected sections that begin with BEGIN X509 CRL, or a single list in DER form",
            ));
        };
        let issuer = list.issuer().to_string();
        let serials = list
            .iter_revoked_certificates()
            .map(|it| it.serial().to_bytes_be());
        revoked.extend(serials.map(|it| (issuer.clone(), it)));
    }
    Ok(revoked)
}

/// Tells whether the peer of an open connection was revoked.
#[derive(Debug)]
pub struct RevocationWatch {
    list: Arc<RevocationList>,
    chain: Vec<CertificateId>,
    passed_version: u64,
}

impl RevocationWatch {
    /// Cheap enough for each read and write.
    pub fn check(&mut self) -> Result<(), Error> {
        let version = self.list.version.load(Ordering::Acquire);
        if version != self.passed_version {
            let revoked = self.list.revoked.read();
            if self.chain.iter().any(|it| revoked.contains(it)) {
                return Err(CertificateError::Revoked.into());
            }
            self.passed_version = version;
        }
        Ok(())
    }
}

/// Refuses a revoked client within the handshake, so that the client is told why.
#[derive(Debug)]
pub(crate) struct RevocationVerifier {
    pub inner: Arc<dyn ClientCertVerifier>,
    pub trusted: Arc<rustls::RootCertStore>,
    pub list: Arc<RevocationList>,
}

impl ClientCertVerifier for RevocationVerifier {
    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let usage = webpki::KeyUsage::client_auth();
        Leaf::new(certificate)
            .verify(chain, &self.trusted, now, usage)
            .map_err(refusal)?;
        self.list.watch(chain.iter().chain([certificate])).check()?;
        Ok(ClientCertVerified::assertion())
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner
            .verify_tls12_signature(message, &Leaf::new(certificate).der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner
            .verify_tls13_signature(message, &Leaf::new(certificate).der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
