//! The server's side of SCRAM.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ottla_access::{Credential, Mechanism, Principal};

use super::keys::{equal, hash, mac, xor};
use super::{attribute, is_nonce};
use crate::failure::{Failure, Reason};
use crate::gs2::{Header, unescape};
use crate::realm::Realm;

/// What the server remembers while a client computes its proof.
pub(crate) struct Challenge {
    mechanism: Mechanism,
    user: String,
    credential: Credential,
    exists: bool,
    /// The client's header, as the client must repeat it.
    header: String,
    /// The nonces of client and server.
    nonce: String,
    client_nonce: String,
    /// The messages so far, which both sides sign.
    messages: String,
}

impl Challenge {
    /// Answers a client's first message.
    pub fn new(
        mechanism: Mechanism,
        message: &str,
        server_nonce: &str,
        realm: &Realm<'_>,
    ) -> Result<(Challenge, Vec<u8>), Failure> {
        let (header, bare) = Header::split(message)?;
        let (user, client_nonce) = read_first(bare)?;
        header.check_acts_as(&user).map_err(|it| it.of(&user))?;
        let (credential, exists) = realm.credential(&user, mechanism);
        let nonce = format!("{client_nonce}{server_nonce}");
        let salt = BASE64_STANDARD.encode(&credential.salt);
        let answer = format!("r={nonce},s={salt},i={}", credential.iterations);
        let challenge = Challenge {
            mechanism,
            user,
            credential,
            exists,
            header: BASE64_STANDARD.encode(header.text),
            nonce,
            client_nonce: client_nonce.to_owned(),
            messages: format!("{bare},{answer}"),
        };
        Ok((challenge, answer.into_bytes()))
    }

    /// Checks a client's final message. Returns the proof that the server knows the password, too.
    pub fn verify(self, message: &str) -> Result<(Principal, Vec<u8>), Failure> {
        match self.check(message) {
            Ok(signature) => {
                let answer = format!("v={}", BASE64_STANDARD.encode(signature));
                Ok((Principal::user(&self.user), answer.into_bytes()))
            }
            Err(reason) => Err(reason.of(&self.user)),
        }
    }

    fn check(&self, message: &str) -> Result<Vec<u8>, Reason> {
        let malformed = Reason::Malformed("it is no final message of SCRAM");
        let Some((unproved, proof)) = message.rsplit_once(",p=") else {
            return Err(malformed);
        };
        let mut attributes = unproved.split(',');
        let header = attribute(&mut attributes, "c");
        let nonce = attribute(&mut attributes, "r");
        let proof = BASE64_STANDARD.decode(proof).ok();
        let (Some(header), Some(nonce), Some(proof)) = (header, nonce, proof) else {
            return Err(malformed);
        };
        if header != self.header {
            return Err(Reason::OtherHeader);
        }
        // librdkafka before 2.6.1 repeats its own nonce. The proof still covers the server's.
        if nonce != self.nonce && nonce.strip_prefix(&self.client_nonce) != Some(&*self.nonce) {
            return Err(Reason::OtherNonce);
        }
        let signed = format!("{},{unproved}", self.messages);
        let stored_key = &self.credential.stored_key;
        let client_signature = mac(self.mechanism, stored_key, signed.as_bytes());
        let client_key = xor(&proof, &client_signature);
        let is_proved = proof.len() == client_signature.len()
            && equal(&hash(self.mechanism, &client_key), stored_key);
        match (self.exists, is_proved) {
            (true, true) => Ok(mac(
                self.mechanism,
                &self.credential.server_key,
                signed.as_bytes(),
            )),
            (true, false) => Err(Reason::WrongPassword),
            (false, _) => Err(Reason::UnknownUser),
        }
    }
}

/// The user and the nonce in a client's first message without its header.
fn read_first(bare: &str) -> Result<(String, &str), Reason> {
    if bare.starts_with("m=") {
        return Err(Reason::Extension);
    }
    let mut attributes = bare.split(',');
    let user = attribute(&mut attributes, "n").and_then(unescape);
    let nonce = attribute(&mut attributes, "r").filter(|nonce| is_nonce(nonce));
    let (Some(user), Some(nonce)) = (user, nonce) else {
        return Err(Reason::Malformed("it is no first message of SCRAM"));
    };
    // Extensions that a server does not know are ignored, except for those that change who logs in.
    for extension in attributes {
        match extension.split_once('=') {
            Some(("tokenauth", value)) if value.eq_ignore_ascii_case("true") => {
                return Err(Reason::DelegationToken);
            }
            Some(_) => {}
            None => return Err(Reason::Malformed("an extension has no value")),
        }
    }
    Ok((user, nonce))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Decoys;

    #[test]
    fn a_client_may_repeat_its_own_nonce_once() {
        let (mechanism, client_key) = (Mechanism::ScramSha256, [7; 32]);
        let stored = Credential {
            salt: vec![1; 16],
            iterations: 4_096,
            stored_key: hash(mechanism, &client_key),
            server_key: vec![2; 32],
        };
        let realm = Realm {
            credentials: &|_, _| Some(stored.clone()),
            decoys: Decoys {
                secret: &[3; 32],
                iterations: 4_096,
            },
            tokens: None,
            now_ms: 0,
        };
        for (nonce, is_valid) in [("cs", true), ("ccs", true), ("cccs", false), ("cc", false)] {
            let (challenge, _) = Challenge::new(mechanism, "n,,n=anna,r=c", "s", &realm).unwrap();
            let signed = format!("{},c=biws,r={nonce}", challenge.messages);
            let signature = mac(mechanism, &stored.stored_key, signed.as_bytes());
            let proof = BASE64_STANDARD.encode(xor(&client_key, &signature));
            let verified = challenge.verify(&format!("c=biws,r={nonce},p={proof}"));
            assert_eq!(verified.is_ok(), is_valid, "{nonce}");
        }
    }
}
