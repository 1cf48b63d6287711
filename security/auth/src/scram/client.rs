//! The client's side of SCRAM.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ottla_access::Mechanism;
use zeroize::Zeroizing;

use super::credential::ITERATIONS;
use super::keys::{Keys, equal, mac, salted_password, xor};
use super::{attribute, is_nonce};
use crate::client::LoginError;
use crate::gs2::{PLAIN_HEADER, escape};
use crate::secret::Secret;

/// A client that waits for the server's challenge.
pub(crate) struct Greeted {
    mechanism: Mechanism,
    password: Secret,
    nonce: String,
    /// The first message without its header.
    bare: String,
}

/// A client that waits for the proof that the server knows the password.
pub(crate) struct Proved {
    server_signature: Zeroizing<Vec<u8>>,
}

impl Greeted {
    /// Begins an exchange, with the client's first message.
    pub fn new(
        mechanism: Mechanism,
        user: &str,
        password: Secret,
        nonce: String,
    ) -> (Greeted, Vec<u8>) {
        let bare = format!("n={},r={nonce}", escape(user));
        let message = format!("{PLAIN_HEADER}{bare}").into_bytes();
        let greeted = Greeted {
            mechanism,
            password,
            nonce,
            bare,
        };
        (greeted, message)
    }

    /// Answers the server's challenge with a proof.
    pub fn prove(self, challenge: &str) -> Result<(Proved, Vec<u8>), LoginError> {
        let malformed = LoginError::Malformed("it is no challenge of SCRAM");
        let mut attributes = challenge.split(',');
        let nonce = attribute(&mut attributes, "r").filter(|nonce| is_nonce(nonce));
        let salt =
            attribute(&mut attributes, "s").and_then(|salt| BASE64_STANDARD.decode(salt).ok());
        let iterations = attribute(&mut attributes, "i").and_then(|it| it.parse().ok());
        let (Some(nonce), Some(salt), Some(iterations)) = (nonce, salt, iterations) else {
            return Err(malformed);
        };
        if nonce.len() <= self.nonce.len() || !nonce.starts_with(&self.nonce) {
            return Err(LoginError::OtherNonce);
        }
        // Few iterations would help a false server to guess the password, many would block us.
        if !ITERATIONS.contains(&iterations) {
            return Err(LoginError::Iterations(iterations));
        }
        let password = self.password.expose();
        let salted = salted_password(self.mechanism, password, &salt, iterations);
        let keys = Keys::of_salted_password(self.mechanism, &salted);
        let unproved = format!("c={},r={nonce}", BASE64_STANDARD.encode(PLAIN_HEADER));
        let signed = format!("{},{challenge},{unproved}", self.bare);
        let client_signature = mac(self.mechanism, &keys.stored, signed.as_bytes());
        let proof = BASE64_STANDARD.encode(&*xor(&keys.client, &client_signature));
        let server_signature = mac(self.mechanism, &keys.server, signed.as_bytes());
        let proved = Proved {
            server_signature: Zeroizing::new(server_signature),
        };
        Ok((proved, format!("{unproved},p={proof}").into_bytes()))
    }
}

impl Proved {
    /// Checks that the server knows the password, too.
    pub fn check(self, message: &str) -> Result<(), LoginError> {
        let signature = attribute(&mut message.split(','), "v");
        match signature.and_then(|it| BASE64_STANDARD.decode(it).ok()) {
            Some(signature) if equal(&signature, &self.server_signature) => Ok(()),
            Some(_) => Err(LoginError::FalseServer),
            None => Err(LoginError::Malformed("it has no signature of the server")),
        }
    }
}
