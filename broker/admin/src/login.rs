//! Authenticates the client of a connection, by the credentials in the cluster's metadata.

use std::sync::Arc;

use ottla_access::{Access, Principal};
use ottla_auth::{Identity, SaslMechanism, Server, Step};
use ottla_broker_base::Caller;
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_service::audit::audit;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_shell::env;
use parking_lot::Mutex;

use super::Broker;
use super::identify::refuse;

/// What is known of the client of one connection.
#[derive(Default)]
pub struct Login(Mutex<State>);

#[derive(Default)]
struct State {
    exchange: Option<Server>,
    /// The users as they were when the exchange began.
    access: Arc<Access>,
    identity: Option<Identity>,
    password_version: Option<u64>,
}

/// An answer to a client that authenticates.
#[derive(Debug, PartialEq, Eq)]
pub struct Answered {
    pub message: Vec<u8>,
    /// How long the identity holds, in milliseconds; `None` for as long as the connection.
    pub holds_ms: Option<i64>,
}

impl Login {
    /// Who the client is: whom it authenticated as, or else whom its certificate stands for. A
    /// client whose identity has expired is nobody.
    pub fn principal(&self, now_ms: i64, certified: Option<Principal>) -> Option<Principal> {
        let state = self.0.lock();
        let Some(identity) = &state.identity else {
            return certified;
        };
        let holds = identity.until_ms.is_none_or(|until| now_ms < until);
        holds.then(|| identity.principal.clone())
    }

    /// See [`Caller::password_version`].
    pub fn password_version(&self) -> Option<u64> {
        self.0.lock().password_version
    }

    /// Fails once the connection must be closed. Unlike the other protocols, Kafka's makes no
    /// exception for super users, because a failed login is final for its clients.
    pub fn check_not_revoked(&self, broker: &Broker) -> Result<(), ApiError> {
        broker.check_metadata_is_fresh()?;
        let state = self.0.lock();
        broker.check_not_revoked(&Caller {
            principal: state.identity.as_ref().map(|it| it.principal.clone()),
            password_version: state.password_version,
            ..Caller::this_broker("")
        })
    }

    /// Begins an exchange. One that was not finished is forgotten.
    pub fn begin(&self, broker: &Broker, mechanism: SaslMechanism) {
        let mut state = self.0.lock();
        state.exchange = Some(Server::begin(mechanism, env::random()));
        state.access = Arc::clone(&broker.image.current().access);
    }

    /// Whether an exchange waits for a message of the client.
    pub fn is_in_progress(&self) -> bool {
        self.0.lock().exchange.is_some()
    }

    /// Takes the next message of the client.
    pub async fn step(
        &self,
        broker: &Arc<Broker>,
        caller: &Caller,
        message: Vec<u8>,
    ) -> Result<Answered, ApiError> {
        let Some(mut server) = self.0.lock().exchange.take() else {
            let message = "the client did not choose a mechanism before";
            return Err(ApiError::new(ErrorCode::IllegalSaslState, message));
        };
        let (here, client) = (Arc::clone(broker), caller.clone());
        // To check a password takes milliseconds.
        let stepped = read_blocking(move || {
            let step = here.with_realm(&client, |realm| server.step(&message, realm));
            (server, step)
        });
        let (server, step) = stepped.await?;
        match step {
            Step::Continue(message) => {
                self.0.lock().exchange = Some(server);
                let holds_ms = None;
                Ok(Answered { message, holds_ms })
            }
            Step::Done(identity, message) => self.accept(broker, caller, identity, message),
            Step::Failed(failure) => Err(refuse(broker, caller, &failure)),
        }
    }

    fn accept(
        &self,
        broker: &Broker,
        caller: &Caller,
        mut identity: Identity,
        message: Vec<u8>,
    ) -> Result<Answered, ApiError> {
        let mut state = self.0.lock();
        let before = state.identity.as_ref();
        // A connection has one user for its life: its sessions and budgets belong to that one.
        if before.is_some_and(|before| before.principal != identity.principal) {
            audit!(
                caller,
                as_user = %identity.principal,
                "refused another user on the same connection"
            );
            return Err(refused());
        }
        let now = broker.clock.wall().0;

        audit!(caller, as_user = %identity.principal, "authenticated");
        let version = broker.password_version(&state.access, caller, &identity);
        state.password_version = version.filter(|_| identity.until_ms.is_none());
        let session_ms = broker.config.login_of(caller).reauthentication_ms;
        identity.until_ms = identity
            .until_ms
            .into_iter()
            .chain(session_ms.map(|it| now.saturating_add(it)))
            .min();
        let holds_ms = identity.until_ms.map(|until| (until - now).max(1));
        state.identity = Some(identity);
        drop(state);
        // The password may have changed during the exchange.
        if let (Err(_), Some(connection)) = (self.check_not_revoked(broker), &caller.connection) {
            connection.close();
        }
        Ok(Answered { message, holds_ms })
    }
}

fn refused() -> ApiError {
    ApiError::new(ErrorCode::SaslAuthenticationFailed, "authentication failed")
}
