//! An issuer's public keys, read from a key set (RFC 7517), and the algorithms they verify.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde::Deserialize;

const TEXT_BYTES_MAX: usize = 1_024 * 1_024;
const KEYS_MAX: usize = 100;

/// The lengths of an RSA modulus for which signatures are verified: 2,048 to 8,192 bits.
const RSA_BYTES: std::ops::RangeInclusive<usize> = 256..=1_024;

/// The algorithms whose signatures are accepted. All have public keys: a secret that is shared with
/// the issuer, or no signature at all, is never accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Algorithm {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    EdDsa,
}

impl Algorithm {
    pub fn from_name(name: &str) -> Option<Algorithm> {
        Some(match name {
            "RS256" => Algorithm::Rs256,
            "RS384" => Algorithm::Rs384,
            "RS512" => Algorithm::Rs512,
            "PS256" => Algorithm::Ps256,
            "PS384" => Algorithm::Ps384,
            "PS512" => Algorithm::Ps512,
            "ES256" => Algorithm::Es256,
            "ES384" => Algorithm::Es384,
            "EdDSA" => Algorithm::EdDsa,
            _ => return None,
        })
    }

    fn rsa_padding(self) -> Option<&'static signature::RsaParameters> {
        Some(match self {
            Algorithm::Rs256 => &signature::RSA_PKCS1_2048_8192_SHA256,
            Algorithm::Rs384 => &signature::RSA_PKCS1_2048_8192_SHA384,
            Algorithm::Rs512 => &signature::RSA_PKCS1_2048_8192_SHA512,
            Algorithm::Ps256 => &signature::RSA_PSS_2048_8192_SHA256,
            Algorithm::Ps384 => &signature::RSA_PSS_2048_8192_SHA384,
            Algorithm::Ps512 => &signature::RSA_PSS_2048_8192_SHA512,
            Algorithm::Es256 | Algorithm::Es384 | Algorithm::EdDsa => return None,
        })
    }
}

/// The public keys of an issuer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeySet(Vec<Key>);

/// Why a text is no key set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKeySet {
    #[error("the key set has {0} bytes, at most {TEXT_BYTES_MAX} are allowed")]
    TooLong(usize),
    #[error("the key set is no JSON object with a list 'keys' (line {line}, column {column})")]
    Malformed { line: usize, column: usize },
    #[error("the key set has {0} keys, at most {KEYS_MAX} are allowed")]
    TooManyKeys(usize),
    #[error(
        "the key set has no public key for signatures: RSA with 2048 to 8192 bits, P-256, P-384 \
         or Ed25519"
    )]
    NoKey,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Key {
    id: Option<String>,
    /// The only algorithm that the key is for.
    only: Option<Algorithm>,
    public: PublicKey,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum PublicKey {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// An uncompressed point.
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

#[derive(Deserialize)]
struct JsonKeySet {
    keys: Vec<serde_json::Value>,
}

#[derive(Deserialize)]
struct JsonKey {
    kty: String,
    kid: Option<String>,
    r#use: Option<String>,
    key_ops: Option<Vec<String>>,
    alg: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl KeySet {
    /// Reads a key set in JSON. Keys of other types, or for other purposes, are ignored.
    pub fn parse(text: &str) -> Result<KeySet, InvalidKeySet> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(InvalidKeySet::TooLong(text.len()));
        }
        let set: JsonKeySet =
            serde_json::from_str(text).map_err(|it| InvalidKeySet::Malformed {
                line: it.line(),
                column: it.column(),
            })?;
        if set.keys.len() > KEYS_MAX {
            return Err(InvalidKeySet::TooManyKeys(set.keys.len()));
        }
        let keys = set.keys.into_iter();
        let keys: Vec<Key> = keys
            .filter_map(|key| Key::read(serde_json::from_value(key).ok()?))
            .collect();
        match keys.is_empty() {
            true => Err(InvalidKeySet::NoKey),
            false => Ok(KeySet(keys)),
        }
    }

    /// The keys that may have signed a token. A key or a token without an id fits every id.
    pub(super) fn fitting(
        &self,
        id: Option<&str>,
        algorithm: Algorithm,
    ) -> impl Iterator<Item = &Key> {
        self.0.iter().filter(move |key| {
            let fits_id = match (&key.id, id) {
                (Some(key), Some(token)) => key == token,
                _ => true,
            };
            fits_id && key.is_for(algorithm)
        })
    }
}

impl Key {
    /// `None` if the key cannot verify signatures with our algorithms.
    fn read(json: JsonKey) -> Option<Key> {
        let decode = |part: &Option<String>| BASE64_URL_SAFE_NO_PAD.decode(part.as_ref()?).ok();
        let for_signatures = json.r#use.as_deref().is_none_or(|it| it == "sig")
            && json
                .key_ops
                .is_none_or(|it| it.iter().any(|it| it == "verify"));
        if !for_signatures {
            return None;
        }
        let point = |bytes| {
            let (x, y) = (decode(&json.x)?, decode(&json.y)?);
            (x.len() == bytes && y.len() == bytes).then(|| [&[4], &x[..], &y[..]].concat())
        };
        let public = match (json.kty.as_str(), json.crv.as_deref()) {
            ("RSA", _) => {
                let mut modulus = decode(&json.n)?;
                let zeros = modulus.iter().take_while(|byte| **byte == 0).count();
                modulus.drain(..zeros);
                let exponent = decode(&json.e)?;
                RSA_BYTES
                    .contains(&modulus.len())
                    .then_some(PublicKey::Rsa { modulus, exponent })?
            }
            ("EC", Some("P-256")) => PublicKey::P256(point(32)?),
            ("EC", Some("P-384")) => PublicKey::P384(point(48)?),
            ("OKP", Some("Ed25519")) => {
                let x = decode(&json.x)?;
                (x.len() == 32).then_some(PublicKey::Ed25519(x))?
            }
            _ => return None,
        };
        let only = match json.alg {
            Some(name) => Some(Algorithm::from_name(&name)?),
            None => None,
        };
        let id = json.kid;
        Some(Key { id, only, public })
    }

    fn is_for(&self, algorithm: Algorithm) -> bool {
        let by_type = match self.public {
            PublicKey::Rsa { .. } => algorithm.rsa_padding().is_some(),
            PublicKey::P256(_) => algorithm == Algorithm::Es256,
            PublicKey::P384(_) => algorithm == Algorithm::Es384,
            PublicKey::Ed25519(_) => algorithm == Algorithm::EdDsa,
        };
        by_type && self.only.is_none_or(|only| only == algorithm)
    }

    /// Whether the owner of the key has signed the message with an algorithm that the key is for.
    pub fn verifies(&self, algorithm: Algorithm, message: &[u8], signed: &[u8]) -> bool {
        let verified = match &self.public {
            PublicKey::Rsa { modulus, exponent } => {
                let Some(padding) = algorithm.rsa_padding() else {
                    return false;
                };
                let (n, e) = (modulus, exponent);
                RsaPublicKeyComponents { n, e }.verify(padding, message, signed)
            }
            PublicKey::P256(point) => {
                UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point)
                    .verify(message, signed)
            }
            PublicKey::P384(point) => {
                UnparsedPublicKey::new(&signature::ECDSA_P384_SHA384_FIXED, point)
                    .verify(message, signed)
            }
            PublicKey::Ed25519(point) => {
                UnparsedPublicKey::new(&signature::ED25519, point).verify(message, signed)
            }
        };
        verified.is_ok()
    }
}
