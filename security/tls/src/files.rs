//! Reads certificates and keys in PEM form. Every error names the file and what to do.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The files that a process identifies itself and others with.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Files {
    /// The process's own certificate, then those that lead to its authority.
    pub certificate: Option<PathBuf>,
    /// The private key of the certificate.
    pub key: Option<PathBuf>,
    /// The authorities whose certificates are trusted.
    pub authorities: Option<PathBuf>,
}

/// Why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read {file}: {source}", file = file.display())]
    Read {
        file: PathBuf,
        source: ottla_text::ReadError,
    },
    #[error("{file} contains no {what} in PEM form: {reason}", file = file.display())]
    Content {
        file: PathBuf,
        what: &'static str,
        reason: String,
    },
    #[error("the certificate {certificate} and the key {key} cannot be used: {reason}", certificate = certificate.display(), key = key.display())]
    Pair {
        certificate: PathBuf,
        key: PathBuf,
        reason: String,
    },
    #[error("the CA certificates in {file} cannot be used: {reason}", file = file.display())]
    Authorities { file: PathBuf, reason: String },
    #[error("the private key {file} is encrypted; decrypt it with `openssl pkey`", file = file.display())]
    EncryptedKey { file: PathBuf },
    #[error("the certificate {file} {reason}", file = file.display())]
    Invalid { file: PathBuf, reason: String },
    #[error("a certificate needs its key, and a key its certificate")]
    Half,
    #[error("no file with the certificates of trusted CAs is given")]
    NoAuthorities,
}

/// What the files contain. Compared to find out whether they changed.
#[derive(PartialEq, Eq, Default)]
pub(crate) struct Contents {
    certificate: Option<Vec<u8>>,
    key: Option<Vec<u8>>,
    authorities: Option<Vec<u8>>,
}

/// A certificate with its chain, and its key.
pub(crate) type Own = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// `ring` builds in seconds. The alternative takes minutes, and adds a key exchange that resists
/// quantum computers.
#[allow(deprecated)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

static IN_MEMORY: Mutex<Vec<(PathBuf, Vec<u8>)>> = Mutex::new(Vec::new());

/// A path for [`Files`] that stands for this text as long as the process runs. For keys that must
/// not be written to a disk decrypted. `name` is for messages.
pub fn in_memory(name: &str, pem: &str) -> PathBuf {
    let mut all = IN_MEMORY.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((path, _)) = all.iter().find(|(_, known)| known == pem.as_bytes()) {
        return path.clone();
    }
    // Absolute, so that no directory is put before it.
    let path = PathBuf::from(format!("/(memory {})/{name}", all.len()));
    all.push((path.clone(), pem.into()));
    path
}

/// The content of a file, or of a path from [`in_memory`].
pub fn read_pem(file: &Path) -> Result<Vec<u8>, TlsError> {
    read(Some(&file.to_owned())).map(Option::unwrap_or_default)
}

fn read(file: Option<&PathBuf>) -> Result<Option<Vec<u8>>, TlsError> {
    let Some(file) = file else { return Ok(None) };
    let all = IN_MEMORY.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, pem)) = all.iter().find(|(path, _)| path == file) {
        return Ok(Some(pem.clone()));
    }
    drop(all);
    let text = ottla_text::read(file).map_err(|source| TlsError::Read {
        file: file.clone(),
        source,
    })?;
    Ok(Some(text.into_bytes()))
}

/// The certificates in a file.
pub(crate) fn certificates_in(file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    certificates(file, &read_pem(file)?)
}

fn certificates(file: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let bad = |reason: String| TlsError::Content {
        file: file.to_owned(),
        what: "certificate",
        reason,
    };
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let all = all.map_err(|error| bad(error.to_string()))?;
    match all.is_empty() {
        true => Err(bad("no section begins with BEGIN CERTIFICATE".to_owned())),
        false => Ok(all),
    }
}

impl Files {
    pub(crate) fn contents(&self, extra_ca: Option<&PathBuf>) -> Result<Contents, TlsError> {
        let mut authorities = read(self.authorities.as_ref())?;
        if let (Some(pem), Some(extra)) = (&mut authorities, read(extra_ca)?) {
            pem.push(b'\n');
            pem.extend(extra);
        }
        Ok(Contents {
            certificate: read(self.certificate.as_ref())?,
            key: read(self.key.as_ref())?,
            authorities,
        })
    }

    /// The certificates of the trusted CAs, as far as they can be read.
    pub(crate) fn authority_certificates(
        &self,
        contents: &Contents,
    ) -> Vec<CertificateDer<'static>> {
        let pem = contents.authorities.as_deref().unwrap_or_default();
        CertificateDer::pem_slice_iter(pem).flatten().collect()
    }

    /// The process's own certificate, if it has one.
    pub(crate) fn own(&self, contents: &Contents) -> Result<Option<Own>, TlsError> {
        let files = (self.certificate.as_ref(), self.key.as_ref());
        let bytes = (contents.certificate.as_ref(), contents.key.as_ref());
        let ((Some(certificate), Some(key)), (Some(chain), Some(secret))) = (files, bytes) else {
            let has_one = self.certificate.is_some() || self.key.is_some();
            return if has_one {
                Err(TlsError::Half)
            } else {
                Ok(None)
            };
        };
        let chain = certificates(certificate, chain)?;
        let secret = PrivateKeyDer::from_pem_slice(secret).map_err(|error| {
            // In the label of PKCS #8, or in OpenSSL's header `Proc-Type`.
            match String::from_utf8_lossy(secret).contains("ENCRYPTED") {
                true => TlsError::EncryptedKey { file: key.clone() },
                false => TlsError::Content {
                    file: key.clone(),
                    what: "private key",
                    reason: error.to_string(),
                },
            }
        })?;
        Ok(Some((chain, secret)))
    }

    /// The trusted authorities, if any are given.
    pub(crate) fn authorities(
        &self,
        contents: &Contents,
    ) -> Result<Option<RootCertStore>, TlsError> {
        let (Some(file), Some(pem)) = (&self.authorities, &contents.authorities) else {
            return Ok(None);
        };
        let mut store = RootCertStore::empty();
        for certificate in certificates(file, pem)? {
            store
                .add(certificate)
                .map_err(|error| self.bad_authorities(file, error))?;
        }
        Ok(Some(store))
    }

    /// The trusted authorities of a process that cannot do without.
    pub(crate) fn needed_authorities(
        &self,
        contents: &Contents,
    ) -> Result<RootCertStore, TlsError> {
        let authorities = self.authorities(contents)?;
        authorities.ok_or(TlsError::NoAuthorities)
    }

    pub(crate) fn bad_authorities(&self, file: &Path, reason: impl ToString) -> TlsError {
        TlsError::Authorities {
            file: file.to_owned(),
            reason: reason.to_string(),
        }
    }

    pub(crate) fn bad_pair(&self, reason: impl ToString) -> TlsError {
        TlsError::Pair {
            certificate: self.certificate.clone().unwrap_or_default(),
            key: self.key.clone().unwrap_or_default(),
            reason: reason.to_string(),
        }
    }
}
