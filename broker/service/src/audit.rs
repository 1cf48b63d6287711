//! The audit log: who was refused, who changed what, and which rule decided. Records and passwords
//! are never in it. Somebody who repeats a refused call costs one line in a while.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use ottla_access::{Because, Decision, Operation, Resource, ResourceKind};
use ottla_broker_base::{Caller, Listener};
use ottla_model::Instant;
use parking_lot::Mutex;

use crate::BrokerContext;

/// Writes a line of the audit log. What a client says of itself has a field of its own, so that it
/// cannot pass for anything else.
#[macro_export]
macro_rules! audit {
    ($caller:expr, $($rest:tt)*) => {{
        let caller: &ottla_broker_base::Caller = $caller;
        tracing::info!(
            target: "ottla::audit",
            user = caller.principal.as_ref().map(tracing::field::display),
            address = caller.address.map(tracing::field::display),
            client_id = ?caller.client_id,
            $($rest)*
        );
    }};
}
pub use audit;

/// How long a repeated refusal is not logged again.
const SILENCE: Duration = Duration::from_secs(10);
/// The most refusals that are remembered.
const KNOWN_MAX: usize = 4_096;

/// The refusals that were logged lately.
#[derive(Debug, Default)]
pub struct Refusals {
    hasher: RandomState,
    logged: Mutex<HashMap<u64, Instant>>,
}

impl Refusals {
    /// Whether a refusal is to be logged now.
    fn is_news(&self, what: (&Caller, Operation, Resource<'_>), now: Instant) -> bool {
        let (caller, operation, resource) = what;
        let who = (&caller.principal, caller.address, &caller.client_id);
        let about = (operation, resource.kind, resource.name);
        let key = self.hasher.hash_one((who, about));
        let mut logged = self.logged.lock();
        if logged.get(&key).is_some_and(|at| now.since(*at) < SILENCE) {
            return false;
        }
        if logged.len() >= KNOWN_MAX {
            logged.retain(|_, at| now.since(*at) < SILENCE);
        }
        // With too many at once, some are not logged.
        let has_room = logged.len() < KNOWN_MAX;
        if has_room {
            logged.insert(key, now);
        }
        has_room
    }
}

/// Whether an operation changes the cluster, so that its use is logged, too.
fn changes(operation: Operation) -> bool {
    use Operation::{Alter, AlterConfigs, ClusterAction, Create, Delete};
    matches!(
        operation,
        Alter | AlterConfigs | ClusterAction | Create | Delete
    )
}

/// What a client would be refused for, if the cluster were closed.
const ADMISSION: Resource<'_> = Resource {
    kind: ResourceKind::Cluster,
    name: "admission",
};

impl BrokerContext {
    /// Whether a failed attempt to authenticate as a user is to be logged now.
    pub fn is_news(&self, caller: &Caller, user: &str) -> bool {
        let user = Resource {
            kind: ResourceKind::User,
            name: user,
        };
        let what = (caller, Operation::All, user);
        self.refusals.is_news(what, self.clock.now())
    }

    /// While a cluster is being closed, says which clients it will not serve then.
    fn audit_admission(&self, caller: &Caller) {
        let because = match &caller.principal {
            Some(principal) if principal.is_anonymous() => "it does not authenticate",
            Some(_)
                if !self
                    .config
                    .login_of(caller)
                    .is_private(caller.is_encrypted()) =>
            {
                "its connection is not encrypted"
            }
            _ => return,
        };
        let what = (caller, Operation::All, ADMISSION);
        if caller.listener == Listener::Client && self.refusals.is_news(what, self.clock.now()) {
            audit!(caller, because, "the connection would be refused");
        }
    }

    /// Logs a decision that somebody may have to account for.
    pub fn audit(
        &self,
        caller: &Caller,
        operation: Operation,
        resource: Resource<'_>,
        decision: &Decision,
    ) {
        if self.config.access.only_reports {
            self.audit_admission(caller);
        }
        let said = match (decision.is_allowed, self.config.access.only_reports) {
            (true, _) if !changes(operation) || decision.because == Because::Open => return,
            (true, _) => "allowed",
            (false, true) => "would be denied",
            (false, false) => "denied",
        };
        let what = (caller, operation, resource);
        if !decision.is_allowed && !self.refusals.is_news(what, self.clock.now()) {
            return;
        }
        audit!(
            caller,
            %operation,
            resource = %resource.kind,
            name = resource.name,
            because = %decision.because,
            "{said}"
        );
    }
}

#[cfg(test)]
mod tests {
    use ottla_broker_replicas::fixture::caller;

    use super::*;

    #[test]
    fn a_repeated_refusal_is_logged_once_in_a_while() {
        let refusals = Refusals::default();
        let caller = caller();
        let mut now = Instant::ZERO;
        let news = |name: &str, now| {
            refusals.is_news((&caller, Operation::Read, Resource::topic(name)), now)
        };
        assert!(news("a", now));
        assert!(!news("a", now));
        assert!(news("b", now));
        now = now + SILENCE;
        assert!(news("a", now));
        for name in 0..2 * KNOWN_MAX {
            news(&name.to_string(), now);
        }
        assert_eq!(refusals.logged.lock().len(), KNOWN_MAX);
    }
}
