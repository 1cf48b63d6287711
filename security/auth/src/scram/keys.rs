//! The keys that SCRAM makes of a password (RFC 5802 §3).

use std::num::NonZeroU32;

use ottla_access::Mechanism;
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// The keys of a password. Who has `client` can log in, who has `server` can pose as the server.
pub(super) struct Keys {
    pub client: Zeroizing<Vec<u8>>,
    pub stored: Vec<u8>,
    pub server: Zeroizing<Vec<u8>>,
}

impl Keys {
    pub fn of_salted_password(mechanism: Mechanism, salted_password: &[u8]) -> Keys {
        let client = Zeroizing::new(mac(mechanism, salted_password, b"Client Key"));
        Keys {
            stored: hash(mechanism, &client),
            client,
            server: Zeroizing::new(mac(mechanism, salted_password, b"Server Key")),
        }
    }
}

/// The salted password: slow on purpose, in proportion to the iterations.
pub(super) fn salted_password(
    mechanism: Mechanism,
    password: &str,
    salt: &[u8],
    iterations: u32,
) -> Zeroizing<Vec<u8>> {
    let algorithm = match mechanism {
        Mechanism::ScramSha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        Mechanism::ScramSha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    let mut salted = Zeroizing::new(vec![0; hash_bytes(mechanism)]);
    pbkdf2::derive(
        algorithm,
        iterations,
        salt,
        password.as_bytes(),
        &mut salted,
    );
    salted
}

/// The length of a hash, and of each key.
pub(super) const fn hash_bytes(mechanism: Mechanism) -> usize {
    match mechanism {
        Mechanism::ScramSha256 => digest::SHA256_OUTPUT_LEN,
        Mechanism::ScramSha512 => digest::SHA512_OUTPUT_LEN,
    }
}

pub(super) fn hash(mechanism: Mechanism, data: &[u8]) -> Vec<u8> {
    let algorithm = match mechanism {
        Mechanism::ScramSha256 => &digest::SHA256,
        Mechanism::ScramSha512 => &digest::SHA512,
    };
    digest::digest(algorithm, data).as_ref().to_vec()
}

/// HMAC with the mechanism's hash.
pub(super) fn mac(mechanism: Mechanism, key: &[u8], data: &[u8]) -> Vec<u8> {
    let algorithm = match mechanism {
        Mechanism::ScramSha256 => hmac::HMAC_SHA256,
        Mechanism::ScramSha512 => hmac::HMAC_SHA512,
    };
    let key = hmac::Key::new(algorithm, key);
    hmac::sign(&key, data).as_ref().to_vec()
}

/// Turns a client's key into its proof, and back.
pub(super) fn xor(one: &[u8], other: &[u8]) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(one.iter().zip(other).map(|(a, b)| a ^ b).collect())
}

/// Compares in a time that does not depend on where the first difference is.
pub(super) fn equal(one: &[u8], other: &[u8]) -> bool {
    one.ct_eq(other).into()
}
