//! Whether, and until when, a certificate is valid.

use std::path::{Path, PathBuf};

use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use webpki::{Error, KeyUsage};
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_certificate;

use crate::files::{Contents, Files, TlsError, certificates_in};
use crate::leaf::Leaf;

/// When the first certificate in a file expires, in seconds since 1970. `None` if that cannot be
/// read.
pub fn expires_at(file: &Path) -> Option<i64> {
    let certificate = certificates_in(file).ok()?.into_iter().next()?;
    let (_, certificate) = parse_x509_certificate(&certificate).ok()?;
    Some(certificate.validity().not_after.timestamp())
}

/// Whether the first certificate in a file has an alternative name for this host. `None` if the
/// certificate or the host cannot be parsed.
pub fn is_valid_for_host(file: &Path, host: &str) -> Option<bool> {
    let certificate = certificates_in(file).ok()?.into_iter().next()?;
    let parsed = ParsedCertificate::try_from(&certificate).ok()?;
    Some(verify_server_name(&parsed, &ServerName::try_from(host).ok()?).is_ok())
}

/// When the own certificate and its CA expire, in seconds since 1970, by their files. A chain
/// expires with its first certificate that does. Other CAs in the file do not count, and neither
/// does an old copy of a CA that was renewed.
pub(crate) fn expiries(files: &Files, contents: &Contents) -> Vec<(PathBuf, i64)> {
    let Ok(Some((chain, _))) = files.own(contents) else {
        return Vec::new();
    };
    let authorities = files.authority_certificates(contents);
    let (chain, authorities) = (parsed(&chain), parsed(&authorities));
    let end = |it: &X509Certificate<'_>| it.validity().not_after.timestamp();
    let issuer = chain.last().map(|it| it.issuer());
    let issuers = authorities.iter().filter(|it| Some(it.subject()) == issuer);
    let own = files.certificate.clone().zip(chain.iter().map(end).min());
    let ca = files.authorities.clone().zip(issuers.map(end).max());
    own.into_iter().chain(ca).collect()
}

fn parsed<'a>(all: &'a [CertificateDer<'static>]) -> Vec<X509Certificate<'a>> {
    let all = all.iter().filter_map(|it| parse_x509_certificate(it).ok());
    all.map(|(_, certificate)| certificate).collect()
}

/// Verifies a node's certificate as other nodes will: as a server's and as a client's.
pub fn verify_node(files: &Files) -> Result<(), TlsError> {
    verify_server(files, None)?;
    verify(files, None, KeyUsage::client_auth(), "clientAuth")
}

/// Verifies a server's certificate, but not its names. Trusts the CAs in `extra_ca`, too.
pub fn verify_server(files: &Files, extra_ca: Option<&PathBuf>) -> Result<(), TlsError> {
    verify(files, extra_ca, KeyUsage::server_auth(), "serverAuth")
}

fn verify(
    files: &Files,
    extra_ca: Option<&PathBuf>,
    usage: KeyUsage,
    usage_name: &str,
) -> Result<(), TlsError> {
    let contents = files.contents(extra_ca)?;
    let (chain, _) = files.own(&contents)?.ok_or(TlsError::Half)?;
    let (own, intermediates) = chain.split_first().ok_or(TlsError::Half)?;
    let trusted = files.needed_authorities(&contents)?;
    let verified = Leaf::new(own).verify(intermediates, &trusted, UnixTime::now(), usage);
    let reason = match verified {
        Ok(()) => return Ok(()),
        Err(Error::UnknownIssuer) => {
            "leads to no trusted CA; intermediate CAs must follow it in the file".to_owned()
        }
        Err(Error::RequiredEkuNotFoundContext(_)) => {
            format!("lacks the extended key usage {usage_name}")
        }
        Err(Error::CertExpired { .. }) => "has expired".to_owned(),
        Err(Error::CertNotValidYet { .. }) => "is not valid yet".to_owned(),
        Err(other) => format!("is invalid: {other}"),
    };
    let file = files.certificate.clone().unwrap_or_default();
    Err(TlsError::Invalid { file, reason })
}
