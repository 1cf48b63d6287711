//! `spec.listeners`: further listeners for clients, beside `spec.listener`.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cluster::{Listener, ListenerType};

/// A further port of all brokers, with advertised addresses and security of its own.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    // They name the other ports of a pod, and end the names of a cluster's Services.
    validation = Rule::new("!(self.name in ['client', 'internal', 'nodes', 'bootstrap'])")
        .message("the names client, internal, nodes and bootstrap are reserved"),
    validation = Rule::new("!(self.containerPort in [9092, 9093])")
        .message("the container ports 9092 and 9093 are reserved"),
    validation = Rule::new("!(self.type in ['nodePort', 'proxy']) || has(self.host)")
        .message("this type needs a host"),
    validation = Rule::new("!(self.type in ['loadBalancer', 'proxy']) || !has(self.host) || \
        self.host.contains('{id}')")
        .message("the host needs {id}, because each broker has an address of its own"),
    validation = Rule::new("self.type != 'internal' || !(has(self.host) || has(self.annotations))")
        .message("the type internal has no host and no annotations"),
    validation = Rule::new("!has(self.port) || self.type in ['loadBalancer', 'proxy']")
        .message("port needs the type loadBalancer or proxy"),
    validation = Rule::new("!has(self.clientAuth) || \
        (has(self.protocol) && self.protocol in ['SSL', 'SASL_SSL'])")
        .message("clientAuth needs the protocol SSL or SASL_SSL"),
    validation = Rule::new("!has(self.saslMechanisms) || \
        (has(self.protocol) && self.protocol in ['SASL_PLAINTEXT', 'SASL_SSL'])")
        .message("saslMechanisms needs the protocol SASL_PLAINTEXT or SASL_SSL")
)]
pub struct NamedListener {
    /// The name of the listener, and of its port in pods and Services.
    #[schemars(length(min = 1, max = 15), regex(pattern = "^[a-z](-?[a-z0-9])*$"))]
    pub name: String,
    /// The port on which brokers listen. Clients of the type `internal` connect to it.
    #[schemars(range(min = 1024, max = 65535))]
    pub container_port: i32,
    /// Who reaches it, as for `listener`.
    #[serde(default)]
    pub r#type: ListenerType,
    /// The host that clients connect to, such as `broker-{id}.example.com`, where `{id}` stands for
    /// the broker's id. By default that of the load balancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 200))]
    pub host: Option<String>,
    /// The port of a load balancer or proxy that clients connect to; `containerPort` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: Option<i32>,
    /// Annotations of the brokers' Services, in which `{id}` stands for the broker's id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Kafka's `security.protocol`. Without it, clients connect as they do to `listener`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<Protocol>,
    /// Kafka's `ssl.client.auth`; `none` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_auth: Option<ClientAuth>,
    /// Kafka's `sasl.enabled.mechanisms`; all by default. OAUTHBEARER needs
    /// `config.security.tokens`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4), extend("x-kubernetes-list-type" = "set"))]
    pub sasl_mechanisms: Option<Vec<SaslMechanism>>,
}

impl NamedListener {
    /// How clients reach it.
    pub fn addressing(&self) -> Listener {
        Listener {
            r#type: self.r#type,
            host: self.host.clone(),
            port: self.port.unwrap_or(self.container_port),
            annotations: self.annotations.clone(),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Protocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClientAuth {
    None,
    Requested,
    Required,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum SaslMechanism {
    Plain,
    #[serde(rename = "SCRAM-SHA-256")]
    ScramSha256,
    #[serde(rename = "SCRAM-SHA-512")]
    ScramSha512,
    OauthBearer,
}

/// What is known of one of `listeners`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ListenerStatus {
    /// Its name.
    pub name: String,
    /// Where its clients connect first.
    pub bootstrap: String,
}
