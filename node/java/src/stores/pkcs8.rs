//! Makes PKCS#8 private keys usable for rustls. Pure.

use anyhow::{Context as _, bail};
use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error;
use yasna::models::ObjectIdentifier;
use yasna::{DERWriter, Tag};

const DATA_OID: &[u64] = &[1, 2, 840, 113_549, 1, 7, 1];
const ENCRYPTED_KEY_BAG_OID: &[u64] = &[1, 2, 840, 113_549, 1, 12, 10, 1, 2];
const PKCS12_VERSION: u8 = 3;

/// Decrypts an `ENCRYPTED PRIVATE KEY`. It is wrapped in a PKCS12 archive, because only that
/// library has both PBES2 and PBE-SHA1-3DES, which older Java versions need.
pub fn decrypt(encrypted: &[u8], password: &str) -> anyhow::Result<Vec<u8>> {
    let octets = |bytes: &[u8]| yasna::construct_der(|it| it.write_bytes(bytes));
    let list = |oid, content: &[u8]| {
        yasna::construct_der(|it| it.write_sequence(|it| write_typed(it.next(), oid, content)))
    };
    let bags = list(ENCRYPTED_KEY_BAG_OID, encrypted);
    let safes = list(DATA_OID, &octets(&bags));
    let archive = yasna::construct_der(|writer| {
        writer.write_sequence(|fields| {
            fields.next().write_u8(PKCS12_VERSION);
            write_typed(fields.next(), DATA_OID, &octets(&safes));
        });
    });
    let key = match Pkcs12Archive::from_pkcs12(&archive, password) {
        Err(Error::UnsupportedEncryptionScheme) => bail!(UNSUPPORTED_CIPHER),
        read => read.ok().and_then(|mut it| it.keys.pop()),
    };
    let key = key.context("cannot decrypt the key: ssl.key.password is wrong or missing")?;
    Ok(key.key.as_der().to_vec())
}

pub const UNSUPPORTED_CIPHER: &str = "the key's encryption is not supported; convert the key with \
                                      `openssl pkcs8 -topk8 -v2 aes256`";

fn write_typed(writer: DERWriter<'_>, oid: &[u64], content: &[u8]) {
    writer.write_sequence(|fields| {
        fields.next().write_oid(&ObjectIdentifier::from_slice(oid));
        fields
            .next()
            .write_tagged(Tag::context(0), |it| it.write_der(content));
    });
}

/// Adds the certificate's public key to an EC key: keytool leaves it out, and ring needs it. `None`
/// for other keys.
pub fn with_public_key(key: &[u8], certificate: &[u8]) -> Option<Vec<u8>> {
    let fields =
        |der: &[u8]| yasna::parse_der(der, |it| it.collect_sequence_of(|it| it.read_der())).ok();
    let sequence = |fields: &[Vec<u8>]| {
        yasna::construct_der(|it| it.write_sequence(|it| it.next().write_der(&fields.concat())))
    };
    // A version, the algorithm, and the key.
    let mut outer = fields(key)?;
    let inner = yasna::parse_der(outer.get(2)?, |it| it.read_bytes()).ok()?;
    // RFC 5915: a version, the private key, and optionally the curve and the public key.
    let mut inner = fields(&inner).filter(|it| it.len() == 2)?;
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let public = &certificate.public_key().subject_public_key.data;
    inner.push(yasna::construct_der(|it| {
        it.write_tagged(Tag::context(1), |it| {
            it.write_bitvec_bytes(public, public.len() * 8)
        });
    }));
    outer[2] = yasna::construct_der(|it| it.write_bytes(&sequence(&inner)));
    Some(sequence(&outer))
}
