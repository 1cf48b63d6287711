//! How a client verifies a server: by its chain, and by its host name or its node id.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use webpki::KeyUsage;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use crate::files::provider;
use crate::identity::{Identity, NodeRef};
use crate::leaf::{Leaf, refusal};

/// Where a server's certificate must have its host name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum HostNames {
    #[default]
    AlternativeNames,
    /// As in Java, the common name counts if no alternative name is a DNS name.
    OrCommonName,
    /// As with an empty `ssl.endpoint.identification.algorithm`.
    Ignored,
}

#[derive(Debug)]
pub(crate) struct ServerVerifier {
    pub names: HostNames,
    /// `None` for a server that need not be a node.
    pub node: Option<NodeRef>,
    /// Accepted without any check.
    pub other: Option<CertificateDer<'static>>,
    pub authorities: Arc<RootCertStore>,
}

impl ServerVerifier {
    /// The common name, if it stands for the host. Name constraints do not cover it, so it does not
    /// count where a CA has any.
    fn common_name(&self, certificate: &[u8], chain: &[CertificateDer<'_>]) -> Option<String> {
        let (_, parsed) = parse_x509_certificate(certificate).ok()?;
        let mut alternatives = parsed
            .subject_alternative_name()
            .ok()?
            .into_iter()
            .flat_map(|it| &it.value.general_names);
        let is_unconstrained = |der: &CertificateDer<'_>| {
            parse_x509_certificate(der)
                .is_ok_and(|(_, it)| matches!(it.name_constraints(), Ok(None)))
        };
        let counts = self.names == HostNames::OrCommonName
            && !alternatives.any(|it| matches!(it, GeneralName::DNSName(_)))
            && chain.iter().all(is_unconstrained)
            && self
                .authorities
                .roots
                .iter()
                .all(|it| it.name_constraints.is_none());
        let name = parsed.subject().iter_common_name().last()?.as_str().ok()?;
        counts.then(|| name.to_lowercase())
    }
}

/// Whether a common name, which may begin with a wildcard, covers a DNS name.
fn covers(common_name: &str, server: &ServerName<'_>) -> bool {
    let ServerName::DnsName(host) = server else {
        return false;
    };
    let host = host.as_ref().to_lowercase();
    match common_name.strip_prefix("*.") {
        Some(domain) => host.split_once('.').is_some_and(|it| it.1 == domain),
        None => host == common_name,
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.other.as_ref() == Some(certificate) {
            return Ok(ServerCertVerified::assertion());
        }
        let leaf = Leaf::new(certificate);
        leaf.verify(chain, &self.authorities, now, KeyUsage::server_auth())
            .map_err(refusal)?;
        if self.names != HostNames::Ignored
            && !self
                .common_name(certificate, chain)
                .is_some_and(|it| covers(&it, name))
        {
            verify_server_name(&ParsedCertificate::try_from(&leaf.der)?, name)?;
        }
        let is_meant = |wanted: NodeRef| {
            Identity::of(certificate)
                .node
                .is_some_and(|it| it == wanted || wanted.0 < 0)
        };
        match self.node.is_none_or(is_meant) {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(CertificateError::NotValidForName.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = provider().signature_verification_algorithms;
        verify_tls12_signature(message, &Leaf::new(certificate).der, signed, &algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = provider().signature_verification_algorithms;
        verify_tls13_signature(message, &Leaf::new(certificate).der, signed, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}
