//! Credentials: made from passwords, checked against passwords, and made up for unknown users.

use std::ops::RangeInclusive;

use ottla_access::{Credential, Mechanism};

use super::keys::{Keys, equal, hash_bytes, mac, salted_password};
use crate::secret::Secret;

/// How many iterations a credential may have. The limits are Kafka's.
pub const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;

/// The iterations of a credential if nobody chose another number, as in Kafka.
pub const ITERATIONS_DEFAULT: u32 = 4_096;

/// The random bytes that `salt` needs.
pub const SALT_RANDOM_BYTES: usize = 17;

const SALT_BYTES_MAX: usize = 255;

/// Why no credential can be made.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCredential {
    #[error("the number of iterations is {0}, it must be from 4096 to 16384")]
    Iterations(u32),
    #[error("the password is empty or contains a NUL")]
    Password,
    #[error("the salt is empty or longer than {SALT_BYTES_MAX} bytes")]
    Salt,
    #[error("the salted password has {0} bytes, which does not fit the mechanism")]
    SaltedPassword(usize),
}

/// What is stored of a password.
pub fn derive(
    mechanism: Mechanism,
    password: &Secret,
    salt: &[u8],
    iterations: u32,
) -> Result<Credential, InvalidCredential> {
    let password = password.expose();
    if password.is_empty() || password.contains('\0') {
        return Err(InvalidCredential::Password);
    }
    check(salt, iterations)?;
    let salted = salted_password(mechanism, password, salt, iterations);
    from_salted_password(mechanism, &salted, salt, iterations)
}

/// What is stored of a password that Kafka's tools have salted before they sent it.
pub fn from_salted_password(
    mechanism: Mechanism,
    salted_password: &[u8],
    salt: &[u8],
    iterations: u32,
) -> Result<Credential, InvalidCredential> {
    check(salt, iterations)?;
    if salted_password.len() != hash_bytes(mechanism) {
        return Err(InvalidCredential::SaltedPassword(salted_password.len()));
    }
    let keys = Keys::of_salted_password(mechanism, salted_password);
    Ok(Credential {
        salt: salt.to_vec(),
        iterations,
        stored_key: keys.stored,
        server_key: keys.server.to_vec(),
    })
}

fn check(salt: &[u8], iterations: u32) -> Result<(), InvalidCredential> {
    if !ITERATIONS.contains(&iterations) {
        return Err(InvalidCredential::Iterations(iterations));
    }
    if salt.is_empty() || salt.len() > SALT_BYTES_MAX {
        return Err(InvalidCredential::Salt);
    }
    Ok(())
}

/// Whether this is the password of the credential. Takes as long as making the credential.
pub(crate) fn knows(mechanism: Mechanism, password: &str, credential: &Credential) -> bool {
    let salted = salted_password(mechanism, password, &credential.salt, credential.iterations);
    let keys = Keys::of_salted_password(mechanism, &salted);
    equal(&keys.stored, &credential.stored_key)
}

/// A salt in the form that Kafka's tools give it: a number of 130 bits in base 36. Every salt that
/// a server shows has this form, so that none tells where a user comes from, or that it is made up.
pub fn salt(random: [u8; SALT_RANDOM_BYTES]) -> Vec<u8> {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let mut number = random;
    number[0] &= 0b11;
    let mut salt = Vec::new();
    while salt.is_empty() || number.iter().any(|byte| *byte != 0) {
        let mut rest = 0;
        for byte in &mut number {
            let part = rest * 256 + usize::from(*byte);
            *byte = (part / DIGITS.len()) as u8;
            rest = part % DIGITS.len();
        }
        salt.push(DIGITS[rest]);
    }
    salt.reverse();
    salt
}

/// Makes up credentials for unknown users, always the same ones, so that a client does not learn
/// who exists.
#[derive(Clone, Copy)]
pub struct Decoys<'a> {
    /// At least 32 random bytes that all nodes of a cluster share, and nobody else knows.
    pub secret: &'a [u8],
    /// The iterations that most users have.
    pub iterations: u32,
}

impl Decoys<'_> {
    /// The credential of a user who does not exist. No password fits it.
    pub(crate) fn credential(&self, user: &str, mechanism: Mechanism) -> Credential {
        let make = |what: &str| {
            let seed = format!("{what} {mechanism} {user}");
            mac(mechanism, self.secret, seed.as_bytes())
        };
        let mut random = [0; SALT_RANDOM_BYTES];
        random.copy_from_slice(&make("salt")[..SALT_RANDOM_BYTES]);
        Credential {
            salt: salt(random),
            iterations: self.iterations,
            stored_key: make("stored key"),
            server_key: make("server key"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DECOYS: Decoys<'_> = Decoys {
        secret: b"the cluster's secret",
        iterations: ITERATIONS_DEFAULT,
    };

    #[test]
    fn a_salt_has_the_form_that_kafkas_tools_give_it() {
        assert_eq!(salt([0; 17]), b"0");
        assert_eq!(salt([0xff; 17]), b"1omfro7zwmumr3umxudzyj6scf");
    }

    #[test]
    fn credentials_out_of_bounds_are_refused() {
        let make = |password: &str, salt: &[u8], iterations| {
            let password = Secret::new(password);
            derive(Mechanism::ScramSha256, &password, salt, iterations).unwrap_err()
        };
        for iterations in [0, 4_095, 16_385, u32::MAX] {
            let expected = InvalidCredential::Iterations(iterations);
            assert_eq!(make("p", b"salt", iterations), expected);
        }
        assert_eq!(make("", b"salt", 4_096), InvalidCredential::Password);
        assert_eq!(make("a\0b", b"salt", 4_096), InvalidCredential::Password);
        assert_eq!(make("p", b"", 4_096), InvalidCredential::Salt);
        assert_eq!(make("p", &[1; 256], 4_096), InvalidCredential::Salt);
        let short = from_salted_password(Mechanism::ScramSha512, &[1; 32], b"salt", 4_096);
        assert_eq!(short, Err(InvalidCredential::SaltedPassword(32)));
    }

    #[test]
    fn a_made_up_credential_is_stable_and_differs_between_users_mechanisms_and_clusters() {
        let [first, second] = [Mechanism::ScramSha256, Mechanism::ScramSha512];
        let anna = DECOYS.credential("anna", first);
        assert_eq!(anna, DECOYS.credential("anna", first));
        assert_ne!(anna.salt, DECOYS.credential("bert", first).salt);
        assert_ne!(anna.salt, DECOYS.credential("anna", second).salt);
        let other = Decoys {
            secret: b"another secret",
            ..DECOYS
        };
        assert_ne!(anna.salt, other.credential("anna", first).salt);
    }
}
