//! `OttlaCluster`: a cluster with its nodes.

// The columns that `kubectl get` prints have equal parts.
#![allow(clippy::duplicated_attributes)]

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, CSIVolumeSource, ConfigMapVolumeSource, EnvVar, LocalObjectReference,
    PodSecurityContext, ResourceRequirements, SecretVolumeSource, Toleration, VolumeMount,
};
use kube::{CustomResource, KubeSchema};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::condition::Condition;
use super::listener::{ListenerStatus, NamedListener};

/// A cluster. It is always secured: connections are encrypted unless one of `listeners` says
/// otherwise, and the operator makes the certificates.
#[derive(CustomResource, KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ottla.io",
    version = "v1alpha1",
    kind = "OttlaCluster",
    namespaced,
    annotation("helm.sh/resource-policy", "keep"),
    status = "OttlaClusterStatus",
    shortname = "ottla",
    category = "ottla",
    doc = "An Ottla cluster",
    derive = "PartialEq",
    validation = Rule::new("size(self.metadata.name) <= 40 && !self.metadata.name.contains('.')")
        .message("the name of a cluster has at most 40 characters, and no dots"),
    printcolumn(name = "Nodes", type_ = "string", json_path = ".status.summary"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status"
    ),
    printcolumn(
        name = "Bootstrap",
        type_ = "string",
        json_path = ".status.bootstrap",
        priority = 1
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Progressing')].message"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation =
        Rule::new("self.pools.exists(p, 'controller' in p.roles && p.replicas > 0)")
        .message("a pool needs the role controller"),
    validation = Rule::new("self.pools.exists(p, 'broker' in p.roles && p.replicas > 0)")
        .message("a pool needs the role broker"),
    validation = Rule::new("has(self.version) || has(self.image)")
        .message("set version or image"),
    validation = Rule::new("!has(self.listeners) || self.listeners.all(a, \
        self.listeners.exists_one(b, a.containerPort == b.containerPort))")
        .message("each listener needs a containerPort of its own")
)]
pub struct OttlaClusterSpec {
    /// The version of the nodes: the tag of their image. A change restarts them one by one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The whole name of the image, instead of `version`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Whether the operator finishes an upgrade once all nodes run the new version. Earlier
    /// versions cannot join the cluster afterwards. Until then, nodes can go back, and new features
    /// wait.
    #[serde(default)]
    pub finish_upgrades: bool,
    /// Groups of equal nodes.
    #[schemars(
        length(min = 1, max = 16),
        extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"])
    )]
    pub pools: Vec<Pool>,
    /// Spreads the nodes, and the replicas of each partition, over racks or zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub racks: Option<Racks>,
    /// The addresses at which clients reach the brokers.
    #[serde(default)]
    pub listener: Listener,
    /// Further listeners for clients. A change restarts the brokers one by one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"])
    )]
    pub listeners: Vec<NamedListener>,
    /// Certificates.
    #[serde(default)]
    pub security: Security,
    /// Settings of the nodes, by section, as in their file: `log: {tail_cache_bytes: 67108864}`. A
    /// change restarts the nodes one by one.
    #[serde(default, skip_serializing_if = "serde_json::Map::is_empty")]
    #[schemars(schema_with = "sections")]
    pub config: serde_json::Map<String, serde_json::Value>,
    /// Settings of the cluster, such as `num.partitions`. All others have their defaults.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cluster_config: BTreeMap<String, String>,
    /// Whether a NetworkPolicy closes the port for nodes to everybody else.
    #[serde(default = "yes")]
    pub network_policy: bool,
    /// What happens to the volumes when the cluster is deleted.
    #[serde(default)]
    pub volumes_on_deletion: Retention,
    /// Secrets for pulling the nodes' image from a private registry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_pull_secrets: Vec<LocalObjectReference>,
    /// The service account of the pods. Its token is not mounted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account_name: Option<String>,
    /// The security context of the pods. If it is set, `runAsUser`, `runAsGroup` and `fsGroup` do
    /// not default to 65532: use `{}` on OpenShift, which assigns them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_security_context: Option<PodSecurityContext>,
    /// Additional environment variables of the nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<EnvVar>,
    /// Additional volumes of the pods, for files such as a CA bundle or a JWKS.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub volumes: Vec<Volume>,
    /// Where the nodes mount `volumes`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_mounts: Vec<VolumeMount>,
}

impl OttlaClusterSpec {
    pub fn named_listener(&self, name: &str) -> Option<&NamedListener> {
        self.listeners.iter().find(|it| it.name == name)
    }
}

/// A volume with files for the nodes.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation =
        Rule::new("[has(self.secret), has(self.configMap), has(self.csi)].exists_one(it, it)")
        .message("set one of secret, configMap and csi")
)]
pub struct Volume {
    /// Its name in `volumeMounts`.
    pub name: String,
    /// The files of a Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<SecretVolumeSource>,
    /// The files of a ConfigMap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map: Option<ConfigMapVolumeSource>,
    /// The files of a CSI driver, such as that of a secret store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub csi: Option<CSIVolumeSource>,
}

/// Nodes that are equal but for their ids.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("self.roles == oldSelf.roles")
        .message("the roles of a pool cannot change; add another pool")
)]
pub struct Pool {
    /// The name of the pool.
    #[schemars(
        length(min = 1, max = 30),
        regex(pattern = "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$")
    )]
    pub name: String,
    /// The roles of its nodes; both by default.
    #[serde(default = "both_roles")]
    #[schemars(length(min = 1, max = 2), extend("x-kubernetes-list-type" = "set"))]
    pub roles: Vec<Role>,
    /// The number of nodes. The newest ones are removed first; brokers hand over their replicas
    /// before. Have three or five controllers: an even number can lose no more than the next lower
    /// one.
    #[schemars(range(min = 0, max = 100))]
    pub replicas: i32,
    /// The volume of each node.
    pub storage: Storage,
    /// CPU and memory of each node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
    /// Labels that a Kubernetes node must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Taints that the nodes tolerate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
    /// Further rules for where the nodes run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// The priority class of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_class_name: Option<String>,
    /// Annotations of the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Labels of the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

/// What a node does.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Controller,
    Broker,
}

/// The volume of a node.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("has(self.class) == has(oldSelf.class) && \
        (!has(self.class) || self.class == oldSelf.class)")
        .message("the storage class cannot change; add another pool")
)]
pub struct Storage {
    /// Its size, such as `100Gi`. Volumes grow if the storage class allows that. They never shrink:
    /// a smaller size applies to new nodes only.
    #[schemars(
        length(max = 20),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$")
    )]
    pub size: String,
    /// The storage class; the default one if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub class: Option<String>,
}

/// Racks or zones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Racks {
    /// The label of Kubernetes nodes that names their rack, such as `topology.kubernetes.io/zone`.
    pub topology_key: String,
}

/// How clients reach the brokers.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("!(self.type in ['nodePort', 'proxy']) || has(self.host)")
        .message("this type needs a host"),
    validation = Rule::new("self.type != 'proxy' || self.host.contains('{id}')")
        .message("the host needs {id}, because each broker has an address of its own")
)]
pub struct Listener {
    /// Who reaches them. Clients inside the Kubernetes cluster use the same addresses.
    #[serde(default)]
    pub r#type: ListenerType,
    /// The host that clients connect to, such as `broker-{id}.example.com`, where `{id}` stands for
    /// the broker's id. By default that of the load balancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 200))]
    pub host: Option<String>,
    /// The port that clients connect to. Kubernetes chooses that of type `nodePort`.
    #[serde(default = "client_port")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: i32,
    /// Annotations of the brokers' Services, in which `{id}` stands for the broker's id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

impl Default for Listener {
    fn default() -> Listener {
        Listener {
            r#type: ListenerType::default(),
            host: None,
            port: client_port(),
            annotations: BTreeMap::new(),
        }
    }
}

/// Who reaches the brokers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum ListenerType {
    /// Clients inside the Kubernetes cluster.
    #[default]
    Internal,
    /// Also clients outside: each broker has a Service of type LoadBalancer.
    LoadBalancer,
    /// Also clients outside: each broker has a port on every Kubernetes node. `host` is the address
    /// of such a node, or of a balancer before them.
    NodePort,
    /// Also clients outside: a proxy of yours forwards `host` and `port` to the Service of each
    /// broker, without decrypting the connections.
    Proxy,
}

/// Certificates. The operator renews them when two thirds of their time are over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Security {
    /// How long the certificates of nodes and users are valid.
    #[schemars(range(min = 1, max = 3650))]
    pub certificate_days: u32,
    /// How long the CA is valid.
    #[schemars(range(min = 3, max = 36500))]
    pub authority_days: u32,
    /// How long the old CA stays trusted after a rotation, so that clients can fetch new
    /// certificates.
    #[schemars(range(min = 0, max = 3650))]
    pub old_authority_days: u32,
    /// Any other value than the last one starts a rotation of the CA, such as today's date.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotate: Option<String>,
}

impl Default for Security {
    fn default() -> Security {
        Security {
            certificate_days: 90,
            authority_days: 1_825,
            old_authority_days: 7,
            rotate: None,
        }
    }
}

/// What happens to something when its resource is deleted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Retention {
    /// It stays.
    #[default]
    Retain,
    /// It is deleted, too.
    Delete,
}

/// What is known of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct OttlaClusterStatus {
    /// What the cluster is, and what the operator does or waits for.
    pub conditions: Vec<Condition>,
    /// How many nodes are ready, such as `2/3`.
    pub summary: String,
    /// Where clients connect first.
    pub bootstrap: String,
    /// Where the clients of `listeners` connect first.
    pub listeners: Vec<ListenerStatus>,
    /// The nodes.
    pub nodes: Vec<NodeStatus>,
}

/// What is known of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeStatus {
    /// Its id in the cluster.
    pub id: i32,
    /// Its pool.
    pub pool: String,
    /// Whether it serves clients.
    pub is_broker: bool,
    /// Its rack.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// `ready`, or what it lacks.
    pub state: String,
}

fn client_port() -> i32 {
    9092
}

fn both_roles() -> Vec<Role> {
    vec![Role::Controller, Role::Broker]
}

fn yes() -> bool {
    true
}

/// Sections with settings of any type.
fn sections(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "additionalProperties": {
            "type": "object",
            "x-kubernetes-preserve-unknown-fields": true,
        },
    })
}
