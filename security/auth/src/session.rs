//! Sessions: a server vouches for a user whose password it has checked, so that people type it once
//! and no program stores it. Every server of the cluster accepts a session until it expires, or the
//! user's password is changed.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ottla_access::{Mechanism, Principal};
use ring::hmac;

use crate::bearer::Identity;
use crate::failure::{Failure, Reason};
use crate::realm::Realm;
use crate::secret::Secret;

/// The longest session that is read, in bytes.
const SESSION_BYTES_MAX: usize = 2_048;

/// Opens a session for a user that has authenticated. `None` if the user has no password here.
pub fn open_session(user: &str, until_ms: i64, realm: &Realm<'_>) -> Option<Secret> {
    let mac = sign(user, until_ms, realm)?;
    let name = BASE64_URL_SAFE_NO_PAD.encode(user);
    let mac = BASE64_URL_SAFE_NO_PAD.encode(mac);
    Some(Secret::new(format!("{until_ms}.{name}.{mac}")))
}

/// Whose session it is.
///
/// # Errors
/// If it has expired, or was not opened by this cluster for the user's present password.
pub fn check_session(session: &str, realm: &Realm<'_>) -> Result<Identity, Failure> {
    let malformed = || Reason::Malformed("it is no session");
    if session.len() > SESSION_BYTES_MAX {
        return Err(malformed().into());
    }
    let parts: Vec<&str> = session.split('.').collect();
    let [until, name, mac] = parts[..] else {
        return Err(malformed().into());
    };
    let decode = |text: &str| BASE64_URL_SAFE_NO_PAD.decode(text).ok();
    let until_ms: i64 = until.parse().map_err(|_| malformed())?;
    let user = decode(name).and_then(|name| String::from_utf8(name).ok());
    let user = user.ok_or_else(malformed)?;
    let mac = decode(mac).ok_or_else(malformed)?;
    let expected = sign(&user, until_ms, realm);
    let is_ours = expected.is_some_and(|expected| {
        let expected: &[u8] = expected.as_ref();
        bool::from(subtle::ConstantTimeEq::ct_eq(expected, &mac[..]))
    });
    match (is_ours, realm.now_ms < until_ms) {
        (true, true) => Ok(Identity {
            principal: Principal::user(&user),
            until_ms: Some(until_ms),
        }),
        _ => Err(Reason::Session.of(&user)),
    }
}

/// Depends on the user's stored keys, so that a new password ends all sessions.
fn sign(user: &str, until_ms: i64, realm: &Realm<'_>) -> Option<hmac::Tag> {
    if realm.decoys.secret.is_empty() {
        return None;
    }
    let mut context =
        hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, realm.decoys.secret));
    context.update(b"session ");
    context.update(&until_ms.to_be_bytes());
    let mut has_password = false;
    for mechanism in Mechanism::ALL {
        if let Some(credential) = (realm.credentials)(user, *mechanism) {
            has_password = true;
            context.update(&[mechanism.number()]);
            context.update(&credential.stored_key);
        }
    }
    context.update(user.as_bytes());
    has_password.then(|| context.sign())
}

/// What stands for a secret in a table, so that the table does not contain it. The key is random
/// for each table.
pub fn fingerprint(key: &[u8; 32], secret: &str) -> [u8; 32] {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let tag = hmac::sign(&key, secret.as_bytes());
    let mut print = [0; 32];
    print.copy_from_slice(tag.as_ref());
    print
}

#[cfg(test)]
mod tests {
    use ottla_access::Credential;

    use super::*;
    use crate::scram::Decoys;

    #[test]
    fn a_session_ends_with_its_time_and_with_the_password() {
        let stored = |key: u8| {
            move |user: &str, mechanism| {
                let has = user == "anna" && mechanism == Mechanism::ScramSha256;
                has.then(|| Credential {
                    salt: vec![1; 16],
                    iterations: 4_096,
                    stored_key: vec![key; 32],
                    server_key: vec![2; 32],
                })
            }
        };
        let (before, after) = (stored(3), stored(4));
        let realm = |credentials, secret, now_ms| Realm {
            credentials,
            decoys: Decoys {
                secret,
                iterations: 4_096,
            },
            tokens: None,
            now_ms,
        };
        let secret = [5; 32];
        let now = realm(&before, &secret, 10);
        assert!(open_session("nobody", 20, &now).is_none());
        assert!(open_session("anna", 20, &realm(&before, &[], 10)).is_none());
        let session = open_session("anna", 20, &now).unwrap();
        let identity = check_session(session.expose(), &now).unwrap();
        assert_eq!(identity.principal, Principal::user("anna"));
        assert_eq!(identity.until_ms, Some(20));
        for other in [
            realm(&before, &secret, 20),
            realm(&after, &secret, 10),
            realm(&before, &[6; 32], 10),
        ] {
            let failure = check_session(session.expose(), &other).unwrap_err();
            assert_eq!(failure.reason, Reason::Session);
        }
        let longer = session.expose().replacen("20.", "30.", 1);
        assert!(check_session(&longer, &now).is_err());
        for text in ["", "..", "x.y.z", "20.YW5uYQ"] {
            assert!(check_session(text, &now).is_err(), "{text}");
        }
    }
}
