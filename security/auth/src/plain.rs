//! PLAIN (RFC 4616): the client sends its password, which is checked against what SCRAM stores.

use ottla_access::{Mechanism, Principal};

use crate::failure::{Failure, Reason};
use crate::realm::Realm;
use crate::scram;

/// The client's message. Names and passwords must not contain a NUL.
pub(crate) fn write(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

/// Checks a client's message. Every attempt costs the work of every mechanism, so that its duration
/// does not tell which credentials a user has, or that there is none.
pub(crate) fn verify(message: &str, realm: &Realm<'_>) -> Result<Principal, Failure> {
    let parts: Vec<&str> = message.splitn(4, '\0').collect();
    let [act_as, user, password] = parts[..] else {
        return Err(Reason::Malformed("it does not consist of three parts").into());
    };
    if user.is_empty() || password.is_empty() {
        return Err(Reason::Malformed("it has no user or no password").into());
    }
    if !act_as.is_empty() && act_as != user {
        return Err(Reason::OtherUser.of(user));
    }
    let (mut exists, mut is_proved) = (false, false);
    for mechanism in Mechanism::ALL {
        let (credential, is_stored) = realm.credential(user, *mechanism);
        let fits = scram::knows(*mechanism, password, &credential);
        exists |= is_stored;
        is_proved |= is_stored & fits;
    }
    match (exists, is_proved) {
        (_, true) => Ok(Principal::user(user)),
        (true, false) => Err(Reason::WrongPassword.of(user)),
        (false, false) => Err(Reason::UnknownUser.of(user)),
    }
}
