//! SCRAM (RFC 5802, 7677): client and server prove to each other that they know a password,
//! without sending it. Passwords are used as they are typed, without SASLprep, as Kafka and its
//! clients do.

pub(crate) mod client;
mod credential;
mod keys;
pub(crate) mod server;

pub(crate) use credential::knows;
pub use credential::{
    Decoys, ITERATIONS, ITERATIONS_DEFAULT, InvalidCredential, SALT_RANDOM_BYTES, derive,
    from_salted_password, salt,
};

use std::str::Split;

/// The value of the next attribute, which must have this name.
fn attribute<'a>(attributes: &mut Split<'a, char>, name: &str) -> Option<&'a str> {
    let value = attributes.next()?.strip_prefix(name)?.strip_prefix('=')?;
    (!value.is_empty()).then_some(value)
}

/// Whether this can be a nonce, or a part of one: printable ASCII.
fn is_nonce(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}
