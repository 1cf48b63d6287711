//! The names, labels and annotations of everything that belongs to a cluster.

use std::collections::BTreeMap;

/// The operator's name as the owner of fields, and of the objects that it manages.
pub const MANAGER: &str = "ottla-operator";
/// Selects everything that the operator manages.
pub const MANAGED: &str = "app.kubernetes.io/managed-by=ottla-operator";
/// Labels.
pub const CLUSTER: &str = "ottla.io/cluster";
pub const POOL: &str = "ottla.io/pool";
pub const NODE: &str = "ottla.io/node";
/// The OttlaDrill of a Job or a pod. These lack [`CLUSTER`], which selects nodes.
pub const DRILL: &str = "ottla.io/drill";
/// Which of `spec.listeners` a broker's Service is for.
pub const LISTENER: &str = "ottla.io/listener";
/// Which roles a node has: `true` or `false`.
pub const CONTROLLER: &str = "ottla.io/controller";
pub const BROKER: &str = "ottla.io/broker";
/// An annotation with the rack of a node.
pub const RACK: &str = "ottla.io/rack";
/// An annotation with the ids of the controllers that found the cluster, or that voted last.
pub const QUORUM: &str = "ottla.io/quorum";
/// An annotation of pods, with a hash of what they were made of.
pub const REVISION: &str = "ottla.io/revision";
/// An annotation of pods, with the configuration file of the node.
pub const FILE: &str = "ottla.io/file";
/// An annotation of a node that is drained before its removal.
pub const LEAVES: &str = "ottla.io/leaves";

/// The ports of a node.
pub const CLIENT_PORT: i32 = 9092;
pub const INTERNAL_PORT: i32 = 9093;

/// A cluster, as its objects are named after it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Names {
    pub cluster: String,
    pub namespace: String,
}

impl Names {
    /// The StatefulSet, the Secret and the Service of a node.
    pub fn node(&self, id: i32) -> String {
        format!("{}-{id}", self.cluster)
    }

    /// The Service of a broker for one of `spec.listeners`.
    pub fn listener(&self, id: i32, name: &str) -> String {
        format!("{}-{id}-{name}", self.cluster)
    }

    pub fn pod(&self, id: i32) -> String {
        format!("{}-{id}-0", self.cluster)
    }

    pub fn volume(&self, id: i32) -> String {
        format!("data-{}-{id}", self.cluster)
    }

    /// The headless Service that gives pods their host names.
    pub fn nodes(&self) -> String {
        format!("{}-nodes", self.cluster)
    }

    /// The Service of all brokers.
    pub fn bootstrap(&self) -> String {
        format!("{}-bootstrap", self.cluster)
    }

    /// The Secret with the key of the authority.
    pub fn authority(&self) -> String {
        format!("{}-authority", self.cluster)
    }

    /// The Secret with which the first user connects.
    pub fn admin(&self) -> String {
        format!("{}-admin", self.cluster)
    }

    /// The host name of a node inside the Kubernetes cluster.
    pub fn host(&self, id: i32) -> String {
        let (pod, nodes, namespace) = (self.pod(id), self.nodes(), &self.namespace);
        format!("{pod}.{nodes}.{namespace}.svc")
    }

    pub fn bootstrap_host(&self) -> String {
        format!("{}.{}.svc", self.bootstrap(), self.namespace)
    }

    /// The labels of everything that belongs to the cluster.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let labels = [
            ("app.kubernetes.io/name", "ottla"),
            ("app.kubernetes.io/instance", &self.cluster),
            ("app.kubernetes.io/managed-by", MANAGER),
            (CLUSTER, &self.cluster),
        ];
        let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        labels.into_iter().map(owned).collect()
    }

    /// Selects everything that belongs to the cluster.
    pub fn selector(&self) -> String {
        format!("{CLUSTER}={},{MANAGED}", self.cluster)
    }
}
