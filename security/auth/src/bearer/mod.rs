//! OAUTHBEARER: a client shows a token that an issuer has signed (RFC 7628, 7519).

mod claims;
mod jws;
mod keys;
pub(crate) mod message;

#[cfg(test)]
pub(crate) mod issuer;
#[cfg(test)]
mod tests;

pub use claims::{Identity, TokenRules};
pub use jws::InvalidToken;
pub use keys::{InvalidKeySet, KeySet};
