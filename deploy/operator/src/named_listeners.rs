//! Which of `spec.listeners` a broker has. Pure.
//!
//! The operator and the readiness probe use only the client port, so a rolling restart never
//! depends on a listener that some brokers lack.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::{bail, ensure};
use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};

use crate::listener;
use crate::names::{LISTENER, Names};
use crate::resources::{
    ClientAuth, Listener, ListenerStatus, ListenerType, NamedListener, OttlaClusterSpec, Protocol,
    SaslMechanism,
};

/// An entry of `[[listeners]]` in a broker's file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub name: String,
    listen: String,
    pub advertise: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    protocol: Option<Protocol>,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_auth: Option<ClientAuth>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sasl_mechanisms: Option<Vec<SaslMechanism>>,
}

impl Entry {
    /// The entries of a node's file.
    pub fn all_in(file: &str) -> Vec<Entry> {
        #[derive(Deserialize)]
        struct File {
            listeners: Vec<Entry>,
        }
        toml::from_str::<File>(file).map_or_else(|_| Vec::new(), |it| it.listeners)
    }

    pub fn container_port(&self) -> Option<i32> {
        self.listen.rsplit_once(':')?.1.parse().ok()
    }
}

/// The entries of a broker, from each listener with its address.
///
/// A listener without an address keeps the one in `before`, or is left out: a load balancer that
/// is pending must not hold up new certificates, and one that is replaced must not cost a restart
/// more.
pub fn entries(
    listeners: &[(&NamedListener, Option<String>)],
    before: &[Entry],
    has_ipv6: bool,
) -> Vec<Entry> {
    let entry = |(listener, address): &(&NamedListener, Option<String>)| {
        let known = before.iter().find(|it| it.name == listener.name);
        let any = if has_ipv6 { "[::]" } else { "0.0.0.0" };
        Some(Entry {
            name: listener.name.clone(),
            listen: format!("{any}:{}", listener.container_port),
            advertise: address.as_ref().or(known.map(|it| &it.advertise))?.clone(),
            protocol: listener.protocol,
            client_auth: listener.client_auth,
            sasl_mechanisms: listener.sasl_mechanisms.clone(),
        })
    };
    let mut entries: Vec<Entry> = listeners.iter().filter_map(entry).collect();
    // Another order in the resource restarts no broker.
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    entries
}

/// Whether a broker's `own` entries lack one of the `wanted` listeners that is `deployed`.
pub fn lacks(wanted: &[NamedListener], own: &[Entry], deployed: &[Entry]) -> bool {
    let has = |all: &[Entry], name: &str| all.iter().any(|it| it.name == name);
    wanted
        .iter()
        .any(|it| has(deployed, &it.name) && !has(own, &it.name))
}

/// Refuses what the validation of the CRD does not cover.
pub fn check(spec: &OttlaClusterSpec) -> anyhow::Result<()> {
    let security = spec.config.get("security");
    let has_tokens = security.is_some_and(|it| it.get("tokens").is_some());
    let mut taken = BTreeMap::new();
    let fixed = |it: Listener| {
        let has_port = matches!(it.r#type, ListenerType::LoadBalancer | ListenerType::Proxy);
        Some((it.host.filter(|_| has_port)?.to_lowercase(), it.port))
    };
    taken.extend(fixed(spec.listener.clone()).map(|it| (it, "spec.listener")));
    for listener in &spec.listeners {
        let name = listener.name.as_str();
        let mut mechanisms = listener.sasl_mechanisms.iter().flatten();
        ensure!(
            has_tokens || !mechanisms.any(|it| *it == SaslMechanism::OauthBearer),
            "listener {name}: OAUTHBEARER needs config.security.tokens"
        );
        if let Some(host) = &listener.host {
            ensure!(
                is_host(&host.replace("{id}", "1")),
                "listener {name}: {host:?} is no host name or IP address"
            );
        }
        if let Some(other) = fixed(listener.addressing()).and_then(|it| taken.insert(it, name)) {
            bail!("listener {name}: {other} has the same host and port");
        }
    }
    Ok(())
}

fn is_host(host: &str) -> bool {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || it == '-';
    let is_label = |it: &str| (1..=63).contains(&it.len()) && it.chars().all(is_plain);
    host.parse::<IpAddr>().is_ok() || host.split('.').all(is_label)
}

/// Whether a broker's Service belongs to a listener that needs it, be it `spec.listener`.
pub fn needs(spec: &OttlaClusterSpec, service: &Service) -> bool {
    let kind = match service.labels().get(LISTENER) {
        None => Some(spec.listener.r#type),
        Some(name) => spec.named_listener(name).map(|it| it.r#type),
    };
    kind.is_some_and(|it| it != ListenerType::Internal)
}

/// The bootstrap addresses of the listeners that a broker has. `written` has the entries of all
/// brokers.
pub fn statuses(spec: &OttlaClusterSpec, names: &Names, written: &[Entry]) -> Vec<ListenerStatus> {
    let status = |named: &NamedListener| {
        let own = written.iter().filter(|it| it.name == named.name);
        let addresses: Vec<String> = own.map(|it| it.advertise.clone()).collect();
        (!addresses.is_empty()).then(|| ListenerStatus {
            name: named.name.clone(),
            bootstrap: listener::bootstrap(named.r#type, named.container_port, names, &addresses),
        })
    };
    spec.listeners.iter().filter_map(status).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn spec(mut fields: Value) -> OttlaClusterSpec {
        fields["pools"] = json!([]);
        serde_json::from_value(fields).unwrap()
    }

    /// The listeners `out`, behind load balancers, and `apps`.
    fn two() -> OttlaClusterSpec {
        spec(json!({"listeners": [
            {"name": "out", "containerPort": 9095, "type": "loadBalancer"},
            {"name": "apps", "containerPort": 9094},
        ]}))
    }

    fn of_broker(out: Option<&str>, before: &[Entry]) -> Vec<Entry> {
        let spec = two();
        let addresses = [out, Some("pod:9094")].map(|it| it.map(str::to_owned));
        let listeners: Vec<_> = spec.listeners.iter().zip(addresses).collect();
        entries(&listeners, before, false)
    }

    #[test]
    fn a_pending_load_balancer_changes_no_file() {
        let advertised =
            |all: &[Entry]| -> Vec<String> { all.iter().map(|it| it.advertise.clone()).collect() };
        assert_eq!(advertised(&of_broker(None, &[])), ["pod:9094"]);
        let known = of_broker(Some("a:9095"), &[]);
        assert_eq!(advertised(&known), ["pod:9094", "a:9095"], "sorted by name");
        assert_eq!(of_broker(None, &known), known);
        assert_eq!(of_broker(Some("b:9095"), &known)[1].advertise, "b:9095");
    }

    #[test]
    fn a_new_broker_waits_only_for_listeners_that_others_have() {
        let wanted = two().listeners;
        let (pending, all) = (of_broker(None, &[]), of_broker(Some("a:1"), &[]));
        assert!(lacks(&wanted, &pending, &all));
        assert!(!lacks(&wanted, &all, &all));
        assert!(!lacks(&wanted, &pending, &pending));
        assert!(!lacks(&wanted[1..], &pending, &all), "a removed listener");
    }

    #[test]
    fn wrong_hosts_and_mechanisms_are_refused() {
        let proxy = |name: &str, host: &str, port: i32| {
            json!({
                "name": name, "containerPort": port, "type": "proxy", "host": host,
            })
        };
        let refusal = |fields| check(&spec(fields)).err().map(|it| it.to_string());
        let with = |listeners: Value| {
            let main = json!({"type": "proxy", "host": "b{id}.test", "port": 9095});
            refusal(json!({"listener": main, "listeners": listeners}))
        };
        let a = proxy("a", "b{id}.test", 9094);
        assert_eq!(with(json!([a, proxy("b", "fd00::{id}", 9095)])), None);
        for (wrong, expected) in [
            (proxy("b", "B{id}.test", 9094), "b: a has the same"),
            (proxy("b", "b{id}.test", 9095), "b: spec.listener has"),
            (proxy("b", "b{id}.test:443", 9096), "is no host name"),
            (proxy("b", "{id}..test", 9096), "is no host name"),
        ] {
            let refused = with(json!([a, wrong])).unwrap();
            assert!(refused.contains(expected), "{refused}");
        }
        let oauth = json!([{"name": "a", "containerPort": 9094, "protocol": "SASL_SSL",
            "saslMechanisms": ["OAUTHBEARER"]}]);
        assert!(with(oauth.clone()).unwrap().contains("security.tokens"));
        let config = json!({"security": {"tokens": {"issuer": "i"}}});
        assert_eq!(refusal(json!({"listeners": oauth, "config": config})), None);
    }

    #[test]
    fn a_service_goes_with_its_listener() {
        let is_needed = |spec: &OttlaClusterSpec, labels: Value| {
            let service = serde_json::from_value(json!({"metadata": {"labels": labels}}));
            needs(spec, &service.unwrap())
        };
        let outside = spec(json!({"listener": {"type": "loadBalancer"}}));
        assert!(is_needed(&two(), json!({LISTENER: "out"})));
        assert!(!is_needed(&two(), json!({LISTENER: "apps"})));
        assert!(!is_needed(&two(), json!({})));
        assert!(!is_needed(&outside, json!({LISTENER: "out"})));
        assert!(is_needed(&outside, json!({})));
    }

    #[test]
    fn the_status_has_the_listeners_with_an_address() {
        let names = Names {
            cluster: "demo".to_owned(),
            namespace: "shop".to_owned(),
        };
        let shown = |addresses: [Option<&str>; 2]| {
            let written = addresses.map(|it| of_broker(it, &[])).concat();
            json!(statuses(&two(), &names, &written))
        };
        let apps = json!({"name": "apps", "bootstrap": "demo-bootstrap.shop.svc:9094"});
        let out = json!({"name": "out", "bootstrap": "a:1,b:1"});
        assert_eq!(shown([None, None]), json!([apps]));
        assert_eq!(shown([Some("a:1"), Some("b:1")]), json!([out, apps]));
    }
}
