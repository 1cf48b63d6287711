//! Verifies a peer's certificate as Java does. Java accepts three kinds that webpki refuses: those
//! of X.509 version 1, those marked as a CA (`openssl req -x509`), and those that are in the
//! truststore themselves.
//!
//! webpki still does every check. It gets a copy with version 3 and without the CA mark, and the
//! signature of that copy is verified over the original bytes. Issuers are never changed, so a
//! certificate of version 1 cannot act as an intermediate CA.

use std::sync::Arc;

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, Error, OtherError, RootCertStore};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_parser::extensions::ParsedExtension;
use x509_parser::parse_x509_certificate;

use crate::files::{Own, provider};

const SEQUENCE: u8 = 0x30;
/// The first field of the signed part. Version 1 leaves it out.
const VERSION_3: [u8; 5] = [0xa0, 3, 2, 1, 2];

/// A peer's own certificate.
pub(crate) struct Leaf<'a> {
    /// The form that webpki reads.
    pub der: CertificateDer<'a>,
    /// The signed part of `der` and that of the original, if they differ.
    signed: Option<(Vec<u8>, Vec<u8>)>,
}

/// The content of a DER element that has nothing after it.
fn content(element: &[u8]) -> Option<&[u8]> {
    let length_bytes = element.get(1)?.saturating_sub(0x80);
    element.get(2 + usize::from(length_bytes)..)
}

fn sequence(parts: [&[u8]; 2]) -> Option<Vec<u8>> {
    let header = match u16::try_from(parts[0].len() + parts[1].len())
        .ok()?
        .to_be_bytes()
    {
        [0, low @ ..0x80] => vec![SEQUENCE, low],
        [0, low] => vec![SEQUENCE, 0x81, low],
        [high, low] => vec![SEQUENCE, 0x82, high, low],
    };
    Some([&header, parts[0], parts[1]].concat())
}

/// `None` if webpki is to read the certificate as it is.
fn rewritten(der: &[u8]) -> Option<Leaf<'static>> {
    let Ok(([], parsed)) = parse_x509_certificate(der) else {
        return None;
    };
    let original: &[u8] = parsed.tbs_certificate.as_ref();
    let fields = content(original)?;
    let signed = if fields.first() != VERSION_3.first() && parsed.extensions().is_empty() {
        sequence([&VERSION_3, fields])?
    } else {
        let mut extensions = parsed.extensions().iter();
        let value = extensions
            .find(|it| matches!(it.parsed_extension(), ParsedExtension::BasicConstraints(_)))?
            .value;
        let [SEQUENCE, _, 1, 1, is_ca @ 0xff, ..] = value else {
            return None;
        };
        let at = std::ptr::from_ref(is_ca)
            .addr()
            .checked_sub(original.as_ptr().addr())?;
        let mut signed = original.to_vec();
        *signed.get_mut(at)? = 0;
        signed
    };
    let signature = content(der)?.get(original.len()..)?;
    Some(Leaf {
        der: sequence([&signed, signature])?.into(),
        signed: Some((signed, original.to_vec())),
    })
}

impl<'a> Leaf<'a> {
    pub fn new(der: &'a [u8]) -> Leaf<'a> {
        rewritten(der).unwrap_or(Leaf {
            der: der.into(),
            signed: None,
        })
    }

    /// Verifies the validity, the usage and the chain, but no name.
    pub fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        trusted: &RootCertStore,
        now: UnixTime,
        usage: KeyUsage,
    ) -> Result<(), webpki::Error> {
        let all = provider().signature_verification_algorithms.all;
        let all = Vec::from_iter(all.iter().map(|it| OverOriginal(*it, self.signed.as_ref())));
        let all: Vec<&dyn SignatureVerificationAlgorithm> = all.iter().map(|it| it as _).collect();
        let is_trusted = || {
            anchor_from_trusted_cert(&self.der)
                .is_ok_and(|it| it.name_constraints.is_none() && trusted.roots.contains(&it))
        };
        let own = EndEntityCert::try_from(&self.der)?;
        // webpki looks for an issuer only after the validity and the usage have passed.
        match own.verify_for_usage(&all, &trusted.roots, chain, now, usage, None, None) {
            Err(webpki::Error::UnknownIssuer) if is_trusted() => Ok(()),
            verified => verified.map(drop),
        }
    }
}

/// Verifies the signature of a rewritten certificate over its original bytes.
#[derive(Debug)]
struct OverOriginal<'a>(
    &'a dyn SignatureVerificationAlgorithm,
    Option<&'a (Vec<u8>, Vec<u8>)>,
);

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let original = self.1.filter(|(rewritten, _)| rewritten == message);
        self.0
            .verify_signature(key, original.map_or(message, |it| &it.1), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}

/// The error of a handshake, which decides the alert that the peer gets.
pub(crate) fn refusal(error: webpki::Error) -> Error {
    use webpki::Error as E;
    Error::InvalidCertificate(match error {
        E::UnknownIssuer => CertificateError::UnknownIssuer,
        E::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        E::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        E::InvalidCertValidity => CertificateError::Expired,
        E::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        E::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

/// The own certificate for handshakes. Fails if the key is not the certificate's.
pub(crate) fn presented((chain, key): &Own) -> Result<Arc<SingleCertAndKey>, Error> {
    let readable = chain.first().map(|it| Leaf::new(it).der.into_owned());
    let mut certified =
        CertifiedKey::from_der(Vec::from_iter(readable), key.clone_key(), &provider())?;
    certified.cert.clone_from(chain);
    Ok(Arc::new(certified.into()))
}
