//! Connections whose users have authenticated by password. They end when the password is changed or
//! the user is removed, so that nobody goes on with what no longer counts.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_access::{Access, Credential, Mechanism};
use ottla_shell::{Connection, WeakConnection};
use parking_lot::Mutex;
use tokio::sync::broadcast::error::RecvError;

use super::Broker;

/// After so many new connections, those that are gone are forgotten.
const CHECKED_MIN: usize = 256;

/// What a user's password is checked against.
type Keys = Vec<Credential>;

struct Held {
    connection: WeakConnection,
    user: String,
    keys: Keys,
}

/// The connections, each once.
#[derive(Default)]
pub struct Logins(Mutex<State>);

#[derive(Default)]
struct State {
    held: HashMap<usize, Held>,
    /// When connections that are gone are forgotten next, as a number of connections.
    check_at: usize,
}

fn keys(access: &Access, user: &str) -> Keys {
    let all = Mechanism::ALL.iter();
    all.filter_map(|it| access.credential(user, *it).cloned())
        .collect()
}

impl Logins {
    /// A user has authenticated by a password that was checked against `access`. Since then, there
    /// may have been changes up to `now`.
    pub fn add(&self, access: &Access, now: &Access, connection: &Connection, user: &str) {
        let held = Held {
            connection: connection.downgrade(),
            user: user.to_owned(),
            keys: keys(access, user),
        };
        let mut state = self.0.lock();
        state.held.insert(held.connection.id(), held);
        if state.held.len() > state.check_at {
            state.held.retain(|_, it| it.connection.upgrade().is_some());
            state.check_at = CHECKED_MIN.max(2 * state.held.len());
        }
        drop(state);
        if keys(now, user) != keys(access, user) {
            connection.close();
        }
    }

    /// Closes the connections of users whose passwords were changed.
    fn check(&self, access: &Access) {
        let mut state = self.0.lock();
        state.held.retain(|_, it| {
            let Some(connection) = it.connection.upgrade() else {
                return false;
            };
            let is_current = keys(access, &it.user) == it.keys;
            if !is_current {
                connection.close();
            }
            is_current
        });
    }

    /// Follows the changes of users, for the life of the broker.
    pub async fn run(broker: Arc<Broker>) {
        let mut changes = broker.image.subscribe();
        let mut known = Arc::clone(&broker.image.current().access);
        loop {
            if let Err(RecvError::Closed) = changes.recv().await {
                return;
            }
            let access = Arc::clone(&broker.image.current().access);
            if !Arc::ptr_eq(&access, &known) {
                broker.logins.check(&access);
                known = access;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_access::AccessChange;

    use super::*;

    fn access(password: Option<u8>) -> Access {
        let mut access = Access::default();
        access.apply(&AccessChange::SetCredential {
            user: "anna".to_owned(),
            mechanism: Mechanism::ScramSha256,
            credential: password.map(|byte| Credential {
                salt: vec![byte; 16],
                iterations: 4_096,
                stored_key: vec![byte; 32],
                server_key: vec![byte; 32],
            }),
        });
        access
    }

    #[test]
    fn a_connection_ends_with_the_password_that_it_used() {
        let logins = Logins::default();
        let before = access(Some(1));
        let [anna, bob] = [(); 2].map(|()| Connection::new(None));
        logins.add(&before, &before, &anna, "anna");
        logins.add(&before, &before, &bob, "bob");
        logins.check(&before);
        assert!(!anna.is_closed());
        logins.check(&access(Some(2)));
        assert!(anna.is_closed() && !bob.is_closed());
        for after in [access(None), access(Some(3))] {
            let again = Connection::new(None);
            logins.add(&before, &before, &again, "anna");
            logins.check(&after);
            assert!(again.is_closed());
            let late = Connection::new(None);
            logins.add(&before, &after, &late, "anna");
            assert!(late.is_closed());
        }
    }

    #[test]
    fn connections_that_are_gone_take_no_memory() {
        let (logins, access) = (Logins::default(), access(Some(1)));
        for _ in 0..10 * CHECKED_MIN {
            logins.add(&access, &access, &Connection::new(None), "anna");
        }
        assert!(logins.0.lock().held.len() <= CHECKED_MIN + 1);
    }
}
