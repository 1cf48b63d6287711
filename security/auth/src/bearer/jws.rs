//! Signed tokens in compact form (RFC 7515): nothing in them is believed before a known key has
//! verified the signature.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::keys::{Algorithm, KeySet};

const TOKEN_BYTES_MAX: usize = 64 * 1_024;

/// Why a token is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidToken {
    #[error("the token has {0} bytes, at most {TOKEN_BYTES_MAX} are allowed")]
    TooLong(usize),
    #[error("the token is malformed: {0}")]
    Malformed(&'static str),
    #[error("the token's algorithm is none of RS256/384/512, PS256/384/512, ES256/384 and EdDSA")]
    Algorithm,
    /// The issuer may have new keys.
    #[error("no known key fits the token's key id and algorithm")]
    UnknownKey,
    #[error("the token's signature is wrong")]
    Signature,
    #[error("the token's claim '{0}' is missing or invalid")]
    Claim(String),
    #[error("the token is of the issuer {0:?}")]
    Issuer(String),
    #[error("the token is for the audience {0:?}")]
    Audience(Vec<String>),
    #[error("the token expired {seconds} s ago")]
    Expired { seconds: i64 },
    #[error("the token is valid in {seconds} s only")]
    TooEarly { seconds: i64 },
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Extensions that a reader must understand.
    crit: Option<IgnoredAny>,
}

/// Verifies a token's signature and returns its content.
pub(super) fn open(token: &str, keys: &KeySet) -> Result<Vec<u8>, InvalidToken> {
    use InvalidToken::{Algorithm as WrongAlgorithm, Malformed, Signature, TooLong, UnknownKey};
    if token.len() > TOKEN_BYTES_MAX {
        return Err(TooLong(token.len()));
    }
    let no_parts = Malformed("it does not consist of three parts");
    let (signed, signature) = token.rsplit_once('.').ok_or(no_parts.clone())?;
    let (header, content) = signed.split_once('.').ok_or(no_parts.clone())?;
    if content.contains('.') {
        return Err(no_parts);
    }
    let decode = |part| {
        let decoded = BASE64_URL_SAFE_NO_PAD.decode(part);
        decoded.map_err(|_| Malformed("a part is not in base64"))
    };
    let header: Header = serde_json::from_slice(&decode(header)?)
        .map_err(|_| Malformed("its header is no JSON object with an algorithm"))?;
    if header.crit.is_some() {
        return Err(Malformed("its header demands an extension"));
    }
    let algorithm = Algorithm::from_name(&header.alg).ok_or(WrongAlgorithm)?;
    let signature = decode(signature)?;
    let mut keys = keys.fitting(header.kid.as_deref(), algorithm).peekable();
    if keys.peek().is_none() {
        return Err(UnknownKey);
    }
    if !keys.any(|key| key.verifies(algorithm, signed.as_bytes(), &signature)) {
        return Err(Signature);
    }
    decode(content)
}
