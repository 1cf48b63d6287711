//! The audit log: who was refused, who changed what, and which rule decided. Records and passwords
//! are never in it. Somebody who repeats a refused call costs one line in a while.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use ottla_access::{Because, Decision, Operation, Principal, Resource, ResourceKind};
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
/// The most refusals of one source that are logged within that time.
const REFUSALS_PER_SOURCE_MAX: usize = 100;
/// The most sources of each kind that are remembered. Further ones share one allowance.
const SOURCES_MAX: usize = 4_096;

/// Whose allowance of lines a refusal uses.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Source {
    User(Principal),
    /// A client that has not authenticated.
    Address(Option<IpAddr>),
    Others,
}

/// The refusals of a source since a time.
#[derive(Debug)]
struct Window {
    began: Instant,
    logged: HashSet<u64>,
}

/// The refusals that were logged lately.
#[derive(Debug, Default)]
pub struct Refusals {
    hasher: RandomState,
    /// Addresses and users, apart, so that no number of addresses crowds users out.
    sources: Mutex<[HashMap<Source, Window>; 2]>,
}

impl Refusals {
    /// Whether a refusal is to be logged now. Logs when a source has used up its allowance.
    fn is_news(&self, what: (&Caller, Operation, Resource<'_>), now: Instant) -> bool {
        let (caller, operation, resource) = what;
        let who = (&caller.principal, caller.address, &caller.client_id);
        let about = (operation, resource.kind, resource.name);
        let key = self.hasher.hash_one((who, about));
        let user = caller.principal.clone().filter(|it| !it.is_anonymous());
        let sources = &mut self.sources.lock()[usize::from(user.is_some())];
        let mut source = user.map_or(Source::Address(caller.address), Source::User);
        if sources
            .get(&source)
            .is_none_or(|it| now.since(it.began) >= SILENCE)
        {
            sources.retain(|_, it| now.since(it.began) < SILENCE);
            if sources.len() >= SOURCES_MAX {
                source = Source::Others;
            }
        }
        let window = || Window {
            began: now,
            logged: HashSet::new(),
        };
        let logged = &mut sources.entry(source).or_insert_with(window).logged;
        if logged.len() > REFUSALS_PER_SOURCE_MAX || !logged.insert(key) {
            return false;
        }
        let has_room = logged.len() <= REFUSALS_PER_SOURCE_MAX;
        if !has_room {
            let seconds = SILENCE.as_secs();
            audit!(
                caller,
                "too many refusals; further ones of this client are left out for up to {seconds} s"
            );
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

    /// Whether a warning about a caller is to be logged now.
    pub fn is_new_problem(&self, caller: &Caller, problem: &str) -> bool {
        let problem = Resource {
            name: problem,
            ..ADMISSION
        };
        self.refusals
            .is_news((caller, Operation::All, problem), self.clock.now())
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
        let logged = (0..5_000).filter(|it| news(&it.to_string(), now));
        assert_eq!(logged.count(), REFUSALS_PER_SOURCE_MAX - 1);
        let other = Caller {
            principal: Some(Principal::user("ann")),
            ..caller.clone()
        };
        assert!(refusals.is_news((&other, Operation::Read, Resource::topic("a")), now));
    }
}
