//! `OttlaMirror`: a mirror of another cluster.

// The columns that `kubectl get` prints have equal parts.
#![allow(clippy::duplicated_attributes)]

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cluster::Retention;
use super::condition::Condition;

/// A mirror. It has the name of the resource.
#[derive(CustomResource, KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ottla.io",
    version = "v1alpha1",
    kind = "OttlaMirror",
    namespaced,
    annotation("helm.sh/resource-policy", "keep"),
    status = "OttlaMirrorStatus",
    category = "ottla",
    doc = "Copies the topics of a Kafka or Ottla cluster with their offsets",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(
        name = "Read-only",
        type_ = "integer",
        json_path = ".status.readOnlyTopics"
    ),
    printcolumn(
        name = "Writable",
        type_ = "integer",
        json_path = ".status.writableTopics"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status"
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("self.cluster == oldSelf.cluster").message("the cluster cannot change"),
    validation = Rule::new("'bootstrap.servers' in self.config || \
        'source.config.file' in self.config")
        .message("config needs bootstrap.servers or source.config.file")
)]
pub struct OttlaMirrorSpec {
    /// The OttlaCluster that gets the copies, in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    pub cluster: String,
    /// Settings of the mirror, such as `bootstrap.servers`, `source.config.file` and
    /// `topics.include`. All others have their defaults.
    pub config: BTreeMap<String, String>,
    /// Whether the whole mirror is paused. If this is not set, `ottla mirror pause` decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// What happens to the mirror when the resource is deleted. A deletion waits until the mirror
    /// has no read-only topics. Topics always stay.
    #[serde(default)]
    pub on_deletion: Retention,
}

/// What is known of a mirror.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct OttlaMirrorStatus {
    /// Whether the mirror has its settings, and all its topics can be copied.
    pub conditions: Vec<Condition>,
    /// The topics that follow the source.
    pub read_only_topics: i32,
    /// The topics that were promoted or failed over.
    pub writable_topics: i32,
}
