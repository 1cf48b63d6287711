//! `OttlaUser`: somebody who may use a cluster.

// The columns that `kubectl get` prints have equal parts.
#![allow(clippy::duplicated_attributes)]

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::condition::Condition;

/// A user. Its name is that of the resource.
#[derive(CustomResource, KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ottla.io",
    version = "v1alpha1",
    kind = "OttlaUser",
    namespaced,
    annotation("helm.sh/resource-policy", "keep"),
    status = "OttlaUserStatus",
    shortname = "ottlau",
    category = "ottla",
    doc = "A user of an Ottla cluster",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(
        name = "Authentication",
        type_ = "string",
        json_path = ".spec.authentication"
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
    validation = Rule::new("self.cluster == oldSelf.cluster").message("the cluster cannot change")
)]
pub struct OttlaUserSpec {
    /// The OttlaCluster, in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    pub cluster: String,
    /// How the user authenticates.
    #[serde(default)]
    pub authentication: Authentication,
    /// What the user may do. All other permissions of the user are removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000))]
    pub permissions: Vec<Permission>,
    /// How much the user may do, on each broker.
    #[serde(default)]
    pub quotas: Quotas,
}

/// How a user authenticates.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Authentication {
    /// With a certificate.
    #[default]
    Certificate,
    /// With a password.
    Password,
}

/// A permission. The names are those of `ottla acl add`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Permission {
    /// `topic`, `group`, `cluster` or `transactional-id`.
    pub resource: String,
    /// The name of the resource; `*` stands for all. A cluster has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Whether the permission holds for all names that begin with `name`.
    #[serde(default)]
    pub prefixed: bool,
    /// Operations, such as `read` and `write`, or `all`.
    #[schemars(length(min = 1, max = 16))]
    pub operations: Vec<String>,
    /// Whether the operations are denied, whatever else is allowed.
    #[serde(default)]
    pub deny: bool,
    /// The address that the user must call from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

/// How much a user may do, on each broker.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Quotas {
    /// Bytes written in a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub producer_byte_rate: Option<f64>,
    /// Bytes read in a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_byte_rate: Option<f64>,
    /// The part of a broker's threads that requests may take: 100 for one thread.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_percentage: Option<f64>,
    /// Partitions created or deleted in a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controller_mutation_rate: Option<f64>,
}

/// What is known of a user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct OttlaUserStatus {
    /// Whether the user can use the cluster as it should.
    pub conditions: Vec<Condition>,
    /// The Secret with what the user needs to connect.
    pub secret: String,
    /// Identifies the password that the cluster has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_version: Option<String>,
}
