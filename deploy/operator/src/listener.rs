//! The addresses that brokers tell clients. Pure.

use k8s_openapi::api::core::v1::Service;

use crate::names::Names;
use crate::resources::{Listener, ListenerType};

/// The address of a broker, as `host:port`. `None` while its Service has none yet.
pub fn address(
    listener: &Listener,
    container_port: i32,
    names: &Names,
    id: i32,
    service: Option<&Service>,
) -> Option<String> {
    let host = listener.host.as_ref();
    let host = host.map(|it| it.replace("{id}", &id.to_string()));
    match listener.r#type {
        ListenerType::Internal => Some(format!("{}:{container_port}", names.host(id))),
        ListenerType::LoadBalancer => {
            let host = host.or_else(|| balancer(service?))?;
            Some(format!("{}:{}", bracketed(host), listener.port))
        }
        ListenerType::NodePort => {
            let ports = service?.spec.as_ref()?.ports.as_ref()?;
            let port = ports.first()?.node_port.filter(|port| *port > 0)?;
            Some(format!("{}:{port}", bracketed(host?)))
        }
        ListenerType::Proxy => Some(format!("{}:{}", bracketed(host?), listener.port)),
    }
}

/// The addresses at which clients find the cluster, separated by commas.
pub fn bootstrap(
    kind: ListenerType,
    container_port: i32,
    names: &Names,
    addresses: &[String],
) -> String {
    match kind {
        ListenerType::Internal => format!("{}:{container_port}", names.bootstrap_host()),
        _ => addresses.join(","),
    }
}

/// The host of an address.
pub fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let inner = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    inner.unwrap_or(host)
}

fn balancer(service: &Service) -> Option<String> {
    let status = service.status.as_ref()?.load_balancer.as_ref()?;
    let ingress = status.ingress.as_ref()?.first()?;
    ingress.hostname.clone().or_else(|| ingress.ip.clone())
}

fn bracketed(host: String) -> String {
    match host.contains(':') && !host.starts_with('[') {
        true => format!("[{host}]"),
        false => host,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn listener(kind: &str, host: Option<&str>) -> Listener {
        serde_json::from_value(json!({"type": kind, "host": host, "port": 443})).unwrap()
    }

    #[test]
    fn each_broker_has_an_address_of_its_own() {
        let names = Names {
            cluster: "demo".to_owned(),
            namespace: "shop".to_owned(),
        };
        let service = |value| serde_json::from_value::<Service>(value).unwrap();
        let new = service(json!({"spec": {"ports": [{"port": 9092}]}}));
        let ingress = json!({"loadBalancer": {"ingress": [{"ip": "2001:db8::1"}]}});
        let given = service(json!({
            "spec": {"ports": [{"port": 9092, "nodePort": 30_001}]},
            "status": ingress,
        }));
        let template = Some("b-{id}.example.com");
        let at = |kind, host, service| address(&listener(kind, host), 9092, &names, 4, service);
        let inside = at("internal", None, None).unwrap();
        assert_eq!(inside, "demo-4-0.demo-nodes.shop.svc:9092");
        assert_eq!(at("proxy", template, None).unwrap(), "b-4.example.com:443");
        assert_eq!(at("loadBalancer", None, Some(&new)), None);
        let balanced = at("loadBalancer", None, Some(&given)).unwrap();
        assert_eq!(balanced, "[2001:db8::1]:443");
        assert_eq!(host(&balanced), "2001:db8::1");
        assert_eq!(at("nodePort", Some("k1"), Some(&new)), None);
        assert_eq!(
            at("nodePort", Some("k1"), Some(&given)).unwrap(),
            "k1:30001"
        );
    }
}
