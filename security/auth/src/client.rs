//! A client authenticates to a server: messages in, answers out.

use std::mem;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ottla_access::Mechanism;

use crate::bearer::message;
use crate::plain;
use crate::sasl::SaslMechanism;
use crate::scram::client::{Greeted, Proved};
use crate::secret::Secret;
use crate::server::NONCE_RANDOM_BYTES;

/// The longest message of a server, in bytes.
const MESSAGE_BYTES_MAX: usize = 4 * 1_024;

/// What a client authenticates with.
#[derive(Debug, Clone)]
pub enum Login {
    /// Sends the password. Only for encrypted connections to a server that proved its name.
    Plain { user: String, password: Secret },
    Scram {
        mechanism: Mechanism,
        user: String,
        password: Secret,
    },
    /// Sends a token. Only for encrypted connections, too.
    Bearer(Secret),
}

/// Why a client gives up.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    #[error("the user, the password or the token is empty or contains a control character")]
    Login,
    #[error("the server's message is malformed: {0}")]
    Malformed(&'static str),
    #[error("the server's nonce does not continue the client's")]
    OtherNonce,
    #[error("the server demands {0} iterations, it must be from 4096 to 16384")]
    Iterations(u32),
    #[error("the server does not know the password: it may be a false one")]
    FalseServer,
    #[error("the server refuses the client: {0}")]
    Refused(String),
    #[error("the exchange is over")]
    Over,
}

/// One exchange with one server.
pub struct Client(State);

enum State {
    Greeted(Greeted),
    Proved(Proved),
    /// The server has everything, and only has to agree.
    Sent,
    Over,
}

impl Login {
    /// A login by password: SCRAM if the mechanism has such a name, otherwise PLAIN.
    pub fn with_password(mechanism: &str, user: String, password: Secret) -> Login {
        match Mechanism::from_name(mechanism) {
            None => Login::Plain { user, password },
            Some(mechanism) => Login::Scram {
                mechanism,
                user,
                password,
            },
        }
    }

    pub fn mechanism(&self) -> SaslMechanism {
        match self {
            Login::Plain { .. } => SaslMechanism::Plain,
            Login::Scram { mechanism, .. } => SaslMechanism::Scram(*mechanism),
            Login::Bearer(_) => SaslMechanism::OauthBearer,
        }
    }

    fn check(&self) -> Result<(), LoginError> {
        let is_valid = match self {
            Login::Plain { user, password } | Login::Scram { user, password, .. } => {
                let texts = [user, password.expose()];
                texts.iter().all(|it| !it.is_empty() && !it.contains('\0'))
            }
            Login::Bearer(token) => {
                let token = token.expose();
                !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic())
            }
        };
        is_valid.then_some(()).ok_or(LoginError::Login)
    }
}

impl Client {
    /// Begins an exchange, with the client's first message. The random bytes must be new for each.
    pub fn begin(
        login: Login,
        random: [u8; NONCE_RANDOM_BYTES],
    ) -> Result<(Client, Vec<u8>), LoginError> {
        Client::with_nonce(login, BASE64_URL_SAFE_NO_PAD.encode(random))
    }

    pub(crate) fn with_nonce(login: Login, nonce: String) -> Result<(Client, Vec<u8>), LoginError> {
        login.check()?;
        let (state, message) = match login {
            Login::Plain { user, password } => {
                (State::Sent, plain::write(&user, password.expose()))
            }
            Login::Scram {
                mechanism,
                user,
                password,
            } => {
                let (greeted, message) = Greeted::new(mechanism, &user, password, nonce);
                (State::Greeted(greeted), message)
            }
            Login::Bearer(token) => (State::Sent, message::write(token.expose())),
        };
        Ok((Client(state), message))
    }

    /// Takes a server's message and returns the answer. `None` is the end: both sides are
    /// authenticated. A server that refuses a client may also say so outside of these messages.
    pub fn step(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, LoginError> {
        let state = mem::replace(&mut self.0, State::Over);
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(LoginError::Malformed("it is too long"));
        }
        let message =
            str::from_utf8(message).map_err(|_| LoginError::Malformed("it is not in UTF-8"))?;
        match state {
            State::Greeted(_) | State::Proved(_) if message.starts_with("e=") => {
                Err(LoginError::Refused(message[2..].to_owned()))
            }
            State::Greeted(greeted) => {
                let (proved, answer) = greeted.prove(message)?;
                self.0 = State::Proved(proved);
                Ok(Some(answer))
            }
            State::Proved(proved) => proved.check(message).map(|()| None),
            State::Sent if message.is_empty() => Ok(None),
            State::Sent => Err(LoginError::Refused(message.to_owned())),
            State::Over => Err(LoginError::Over),
        }
    }
}
