//! Who is a node, and which calls a link carries. Pure.

use ottla_access::{Access, Asker, Credential, Mechanism, Operation, Policy, Principal, Resource};
use ottla_auth::SaslMechanism;
use ottla_shell::link::Link;

use crate::config::{ClientAuth, LinkSasl, LinkSecurity};

const OF_CONTROLLERS: [&str; 2] = ["/ottla.v1.RaftService/", "/ottla.v1.ControllerService/"];
/// What controllers ask of brokers.
const OF_BOTH: [&str; 4] = [
    "/ottla.v1.ReplicaService/ListLogEnds",
    "/ottla.v1.ReplicaService/Probe",
    "/ottla.v1.ReplicaService/ListSizes",
    "/grpc.health.",
];

/// Whether a link carries a gRPC call to a node. So a `PLAINTEXT` controller listener exposes no
/// records.
pub fn carries(link: Link, is_broker: bool, path: &str) -> bool {
    let is_in = |calls: &[&str]| calls.iter().any(|it| path.starts_with(it));
    match link {
        Link::Controller => !is_broker || is_in(&OF_CONTROLLERS) || is_in(&OF_BOTH),
        Link::Broker => is_broker && !is_in(&OF_CONTROLLERS),
    }
}

/// Checks an operation on the cluster. As in Kafka, only super users pass while the node has no
/// metadata, and so no ACLs.
pub fn permit(
    policy: &Policy,
    stored: Option<&Access>,
    asker: Asker<'_>,
    operation: Operation,
) -> Result<(), String> {
    let who = asker.principal;
    match stored {
        _ if !policy.enforces_acls() || policy.super_users.contains(who) => Ok(()),
        None => Err(format!(
            "{who} is not in super.users, and this node knows no ACLs yet"
        )),
        Some(it)
            if it
                .rules
                .decide(policy, asker, operation, Resource::cluster())
                .is_allowed =>
        {
            Ok(())
        }
        Some(_) => Err(format!(
            "{who} lacks {operation:?} on the cluster; add that ACL, or list it in super.users"
        )),
    }
}

/// What a login is checked against. Users in the metadata count only for SCRAM, as in Kafka. A node
/// also accepts its own user, and prefers it while its metadata may be outdated: controllers must
/// log in before they can agree on the metadata.
pub fn credential(
    sasl: &LinkSasl,
    chosen: SaslMechanism,
    stored: &Access,
    is_current: bool,
    user: &str,
    mechanism: Mechanism,
) -> Option<Credential> {
    let [listed, own] = [&sasl.users, &sasl.own].map(|users| {
        users
            .get(user)?
            .iter()
            .find(|it| it.0 == mechanism)
            .map(|it| &it.1)
    });
    let stored = stored.credential(user, mechanism);
    let order = match chosen {
        SaslMechanism::Scram(_) if is_current => [stored, own, listed],
        SaslMechanism::Scram(_) => [own, stored, listed],
        _ => [listed, own, None],
    };
    order.into_iter().flatten().next().cloned()
}

/// Who can use a link without being a node, in words.
pub fn gap(link: &LinkSecurity, policy: &Policy) -> Option<&'static str> {
    let identifies = link.sasl.is_some()
        || link
            .tls
            .as_ref()
            .is_some_and(|it| it.client_auth == ClientAuth::Required);
    let is_open = !policy.enforces_acls() || policy.opens_resources_without_rules;
    if identifies {
        is_open.then_some(
            "every user of this listener can act as a node, until ACLs restrict ClusterAction",
        )
    } else {
        (is_open || policy.super_users.contains(&Principal::anonymous()))
            .then_some("anybody can act as a node, because this listener needs no credentials")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_link_carries_the_calls_of_the_other() {
        for (call, of_controllers, of_brokers) in [
            ("RaftService/Vote", true, false),
            ("ControllerService/Decide", true, false),
            ("ReplicaService/Probe", true, true),
            ("ReplicaService/WriteMarkers", false, true),
            ("LogService/Fetch", false, true),
            ("FaultService/ArmFault", false, true),
        ] {
            let carried = [Link::Controller, Link::Broker]
                .map(|it| carries(it, true, &format!("/ottla.v1.{call}")));
            assert_eq!(carried, [of_controllers, of_brokers], "{call}");
        }
    }

    #[test]
    fn without_metadata_no_resource_counts_as_one_without_acls() {
        let policy = Policy {
            is_closed: true,
            opens_resources_without_rules: true,
            ..Policy::default()
        };
        let asker = Asker {
            principal: &Principal::user("alice"),
            address: None,
        };
        assert!(permit(&policy, None, asker, Operation::ClusterAction).is_err());
        assert!(
            permit(
                &policy,
                Some(&Access::default()),
                asker,
                Operation::ClusterAction
            )
            .is_ok()
        );
    }
}
