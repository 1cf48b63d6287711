//! Identifies clients that send their credentials with each call.

use std::collections::HashMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ottla_access::Access;
use ottla_auth::{
    Decoys, Failure, ITERATIONS_DEFAULT, Identity, Realm, SaslMechanism, Secret, Server, Step,
    check_session, fingerprint, open_session,
};
use ottla_broker_base::Caller;
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_service::audit::audit;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_shell::env;
use parking_lot::Mutex;

use super::Broker;

/// How many passwords are remembered as right. To check one takes milliseconds.
const KNOWN_MAX: usize = 4_096;
/// How long a session lasts.
const SESSION_MS: i64 = 12 * 3_600 * 1_000;

/// What a client sends to prove who it is.
#[derive(Debug, Clone)]
pub enum Proof {
    Password {
        user: String,
        password: Secret,
    },
    Token(Secret),
    /// A session that a broker has opened.
    Session(Secret),
}

impl Proof {
    /// Reads the header `authorization`: `Basic`, `Bearer` or `Session`, and what follows it.
    /// `Plain` is `Basic` with a NUL after the name, which may then contain colons.
    pub fn parse(text: &str) -> Result<Proof, ApiError> {
        let (scheme, value) = text.split_once(' ').ok_or_else(malformed)?;
        let value = value.trim();
        match scheme.to_ascii_lowercase().as_str() {
            scheme @ ("basic" | "plain") => {
                let separator = if scheme == "basic" { ':' } else { '\0' };
                let decoded = BASE64_STANDARD.decode(value).ok();
                let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
                let decoded = Secret::new(decoded.ok_or_else(malformed)?);
                let (user, password) = decoded
                    .expose()
                    .split_once(separator)
                    .ok_or_else(malformed)?;
                Ok(Proof::Password {
                    user: user.to_owned(),
                    password: Secret::new(password),
                })
            }
            "bearer" => Ok(Proof::Token(Secret::new(value))),
            "session" => Ok(Proof::Session(Secret::new(value))),
            _ => Err(malformed()),
        }
    }
}

pub fn malformed() -> ApiError {
    let message = "the header 'authorization' must be 'Basic', 'Bearer' or 'Session', a space, and \
                   the credentials";
    ApiError::new(ErrorCode::SaslAuthenticationFailed, message)
}

/// The passwords that were right, as long as nothing about access has changed.
pub struct KnownPasswords {
    key: [u8; 32],
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    access: Option<Arc<Access>>,
    users: HashMap<[u8; 32], Identity>,
}

impl Default for KnownPasswords {
    fn default() -> KnownPasswords {
        KnownPasswords {
            key: env::random(),
            known: Mutex::default(),
        }
    }
}

impl KnownPasswords {
    fn print(&self, caller: &Caller, user: &str, password: &Secret) -> [u8; 32] {
        // Listeners may have different users. A name has no NUL.
        let listener = caller.listener_name().unwrap_or_default();
        fingerprint(
            &self.key,
            &format!("{listener}\0{user}\0{}", password.expose()),
        )
    }

    fn find(&self, access: &Arc<Access>, print: &[u8; 32]) -> Option<Identity> {
        let known = self.known.lock();
        let is_current = known
            .access
            .as_ref()
            .is_some_and(|it| Arc::ptr_eq(it, access));
        known.users.get(print).filter(|_| is_current).cloned()
    }

    fn add(&self, access: Arc<Access>, print: [u8; 32], identity: Identity) {
        let mut known = self.known.lock();
        let is_current = known
            .access
            .as_ref()
            .is_some_and(|it| Arc::ptr_eq(it, &access));
        if !is_current || known.users.len() >= KNOWN_MAX {
            known.users.clear();
            known.access = Some(access);
        }
        known.users.insert(print, identity);
    }
}

impl Broker {
    /// Makes a caller the user whom its proof stands for. Returns when the identity expires.
    pub async fn identify(
        self: &Arc<Self>,
        caller: &mut Caller,
        proof: Proof,
    ) -> Result<Option<i64>, ApiError> {
        let (access, is_token) = (
            Arc::clone(&self.image.current().access),
            matches!(proof, Proof::Token(_)),
        );
        // Outdated metadata may lack a user, whose client must not give up.
        let fresh = self.check_metadata_is_fresh();
        let identity =
            (self.verify(caller, proof).await).map_err(|it| fresh.err().unwrap_or(it))?;
        caller.password_version = self
            .password_version(&access, caller, &identity)
            .filter(|_| !is_token);
        caller.principal = Some(identity.principal);
        Ok(identity.until_ms)
    }

    /// The stored password of a user, in the `access` from before its password was checked.
    pub(crate) fn password_version(
        &self,
        access: &Access,
        caller: &Caller,
        identity: &Identity,
    ) -> Option<u64> {
        let user = identity.principal.name();
        let is_stored = !self.config.login_of(caller).users.contains_key(user);
        // A user who was added during the check matches no version, and logs in again.
        is_stored.then(|| access.password_version(user).unwrap_or_default())
    }

    async fn verify(self: &Arc<Self>, caller: &Caller, proof: Proof) -> Result<Identity, ApiError> {
        let policy = self.config.login_of(caller);
        if !policy.is_private(caller.is_encrypted()) {
            let message = "passwords and tokens are accepted only over TLS";
            return Err(ApiError::new(ErrorCode::SaslAuthenticationFailed, message));
        }
        let is_token = matches!(proof, Proof::Token(_));
        let fits = |it: SaslMechanism| (it == SaslMechanism::OauthBearer) == is_token;
        if !policy.mechanisms(true).into_iter().any(fits) && policy.mechanisms.is_some() {
            let message = "this listener has no SASL mechanism for such credentials";
            return Err(ApiError::new(ErrorCode::SaslAuthenticationFailed, message));
        }
        let access = Arc::clone(&self.image.current().access);
        let identified = match proof {
            Proof::Password { user, password } => {
                let print = self.known_passwords.print(caller, &user, &password);
                if let Some(identity) = self.known_passwords.find(&access, &print) {
                    return Ok(identity);
                }
                let (here, client) = (Arc::clone(self), caller.clone());
                let checked =
                    read_blocking(move || check_password(&here, &client, &user, &password));
                let checked = checked.await?;
                if let Ok(identity) = &checked {
                    audit!(caller, as_user = %identity.principal, "authenticated");
                    self.known_passwords.add(access, print, identity.clone());
                }
                checked
            }
            Proof::Token(token) => {
                self.with_realm(caller, |realm| check_token(token.expose(), realm))
            }
            Proof::Session(session) => {
                self.with_realm(caller, |realm| check_session(session.expose(), realm))
            }
        };
        identified.map_err(|failure| refuse(self, caller, &failure))
    }

    /// Opens a session for a user with a password, and says until when it lasts.
    pub fn open_session(&self, caller: &Caller) -> Result<(Secret, i64), ApiError> {
        let until_ms = self.clock.wall().0 + SESSION_MS;
        let user = caller.principal.as_ref().filter(|it| !it.is_anonymous());
        let open = |realm: &Realm<'_>| open_session(user?.name(), until_ms, realm);
        let session = self.with_realm(caller, open).ok_or_else(|| {
            let message = "only a user who has authenticated with a password can open a session";
            ApiError::new(ErrorCode::InvalidRequest, message)
        })?;
        Ok((session, until_ms))
    }

    /// Calls `check` with what clients are checked against now.
    pub fn with_realm<T>(&self, caller: &Caller, check: impl FnOnce(&Realm<'_>) -> T) -> T {
        let (image, policy) = (self.image.current(), self.config.login_of(caller));
        let access = &image.access;
        let tokens = policy.tokens.as_ref().map(|it| it.load());
        // The metadata has a secret from its first user on. Sessions need one before.
        let cluster = image
            .cluster_id
            .filter(|_| access.secret.is_empty() && !policy.users.is_empty());
        check(&Realm {
            credentials: &|user, mechanism| match policy.users.get(user) {
                Some(own) => own
                    .iter()
                    .find(|it| it.0 == mechanism)
                    .map(|it| it.1.clone()),
                None => access.credential(user, mechanism).cloned(),
            },
            decoys: Decoys {
                secret: cluster
                    .as_ref()
                    .map_or(&access.secret[..], |it| it.as_bytes()),
                iterations: ITERATIONS_DEFAULT,
            },
            tokens: tokens.as_ref().map(|it| &***it),
            now_ms: self.clock.wall().0,
        })
    }
}

fn check_password(
    broker: &Broker,
    caller: &Caller,
    user: &str,
    password: &Secret,
) -> Result<Identity, Failure> {
    let message = format!("\0{user}\0{}", password.expose());
    let mut server = Server::begin(SaslMechanism::Plain, env::random());
    match broker.with_realm(caller, |realm| server.step(message.as_bytes(), realm)) {
        Step::Done(identity, _) => Ok(identity),
        Step::Failed(failure) => Err(failure),
        Step::Continue(_) => Err(ottla_auth::Reason::Over.into()),
    }
}

fn check_token(token: &str, realm: &Realm<'_>) -> Result<Identity, Failure> {
    let rules = realm.tokens.ok_or(ottla_auth::Reason::NoIssuer)?;
    let verified = rules.verify(token, realm.now_ms);
    verified.map_err(|invalid| ottla_auth::Reason::Token(invalid).into())
}

/// Logs why, and tells the client only that it failed. Somebody who goes on trying costs one line
/// in a while.
pub fn refuse(broker: &Broker, caller: &Caller, failure: &Failure) -> ApiError {
    if failure.reason == ottla_auth::InvalidToken::UnknownKey.into() {
        broker.config.login.unknown_key.notify_one();
    }
    let as_user = failure.user.as_deref().unwrap_or_default();
    if broker.is_news(caller, as_user) {
        audit!(caller, as_user, because = %failure.reason, "authentication failed");
    }
    ApiError::new(ErrorCode::SaslAuthenticationFailed, "authentication failed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_may_contain_colons_and_a_scheme_any_case() {
        // anna:a:b
        let Ok(Proof::Password { user, password }) = Proof::parse("basic YW5uYTphOmI=") else {
            panic!("it is a password");
        };
        assert_eq!((user.as_str(), password.expose()), ("anna", "a:b"));
        assert!(matches!(Proof::parse("Bearer x.y.z"), Ok(Proof::Token(_))));
        for text in ["", "Basic", "Basic !", "Basic YW5uYQ==", "Digest x"] {
            let error = Proof::parse(text).expect_err(text);
            assert_eq!(error.code, ErrorCode::SaslAuthenticationFailed);
        }
    }
}
