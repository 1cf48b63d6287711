//! A server authenticates one client: messages in, answers and a decision out.

use std::mem;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

use crate::bearer::{Identity, message};
use crate::failure::{Failure, Reason};
use crate::plain;
use crate::realm::Realm;
use crate::sasl::SaslMechanism;
use crate::scram::server::Challenge;

/// The random bytes that make a nonce.
pub const NONCE_RANDOM_BYTES: usize = 24;

/// One exchange with one client.
pub struct Server {
    mechanism: SaslMechanism,
    state: State,
}

enum State {
    Begun {
        nonce: String,
    },
    Challenged(Box<Challenge>),
    /// The client knows that its token is invalid, but has not confirmed it.
    Refused(Failure),
    Over,
}

/// What a server does after a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Send this, and hand the answer to the next step.
    Continue(Vec<u8>),
    /// Send this: the client is authenticated.
    Done(Identity, Vec<u8>),
    /// Tell the client that authentication failed, and nothing else. Log the reason.
    Failed(Failure),
}

impl Server {
    /// Begins an exchange. The random bytes must be new for each one.
    pub fn begin(mechanism: SaslMechanism, random: [u8; NONCE_RANDOM_BYTES]) -> Server {
        let nonce = BASE64_URL_SAFE_NO_PAD.encode(random);
        Server::with_nonce(mechanism, nonce)
    }

    pub(crate) fn with_nonce(mechanism: SaslMechanism, nonce: String) -> Server {
        let state = State::Begun { nonce };
        Server { mechanism, state }
    }

    /// Takes a client's message. PLAIN works for some milliseconds, the others for microseconds.
    pub fn step(&mut self, message: &[u8], realm: &Realm<'_>) -> Step {
        let state = mem::replace(&mut self.state, State::Over);
        if let State::Refused(failure) = state {
            return Step::Failed(failure);
        }
        let next = self.read(message).map_err(Failure::from);
        match next.and_then(|message| self.answer(state, message, realm)) {
            Ok((state, step)) => {
                self.state = state;
                step
            }
            Err(failure) => Step::Failed(failure),
        }
    }

    /// The failure of a client that left before it confirmed it. For the log.
    pub fn unconfirmed(self) -> Option<Failure> {
        match self.state {
            State::Refused(failure) => Some(failure),
            _ => None,
        }
    }

    fn read<'a>(&self, message: &'a [u8]) -> Result<&'a str, Reason> {
        let (bytes, max) = (message.len(), self.mechanism.message_bytes_max());
        if bytes > max {
            return Err(Reason::TooLong { bytes, max });
        }
        str::from_utf8(message).map_err(|_| Reason::Malformed("it is not in UTF-8"))
    }

    fn answer(
        &self,
        state: State,
        message: &str,
        realm: &Realm<'_>,
    ) -> Result<(State, Step), Failure> {
        let forever = |principal| Identity {
            principal,
            until_ms: None,
        };
        match (state, self.mechanism) {
            (State::Begun { nonce }, SaslMechanism::Scram(mechanism)) => {
                let (challenge, answer) = Challenge::new(mechanism, message, &nonce, realm)?;
                let state = State::Challenged(Box::new(challenge));
                Ok((state, Step::Continue(answer)))
            }
            (State::Challenged(challenge), _) => {
                let (principal, answer) = challenge.verify(message)?;
                Ok((State::Over, Step::Done(forever(principal), answer)))
            }
            (State::Begun { .. }, SaslMechanism::Plain) => {
                let principal = plain::verify(message, realm)?;
                Ok((State::Over, Step::Done(forever(principal), Vec::new())))
            }
            (State::Begun { .. }, SaslMechanism::OauthBearer) => bearer(message, realm),
            (State::Refused(_) | State::Over, _) => Err(Reason::Over.into()),
        }
    }
}

fn bearer(message: &str, realm: &Realm<'_>) -> Result<(State, Step), Failure> {
    let first = message::read(message)?;
    let rules = realm.tokens.ok_or(Reason::NoIssuer)?;
    match rules.verify(first.token, realm.now_ms) {
        Ok(identity) => {
            let user = identity.principal.name();
            first.header.check_acts_as(user).map_err(|it| it.of(user))?;
            Ok((State::Over, Step::Done(identity, Vec::new())))
        }
        Err(invalid) => {
            let state = State::Refused(Reason::Token(invalid).into());
            Ok((state, Step::Continue(message::INVALID_TOKEN.to_vec())))
        }
    }
}
