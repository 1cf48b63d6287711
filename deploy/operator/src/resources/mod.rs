//! The custom resources, as users write them. Their comments are the reference that `kubectl
//! explain` shows.

mod cluster;
mod condition;
mod drill;
mod listener;
mod mirror;
mod topic;
mod user;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt as _;

pub use cluster::{
    Listener, ListenerType, NodeStatus, OttlaCluster, OttlaClusterSpec, OttlaClusterStatus, Pool,
    Retention, Role, Security,
};
pub use condition::{Condition, Truth, conditions};
pub use drill::{OttlaDrill, OttlaDrillSpec};
pub use listener::{ClientAuth, ListenerStatus, NamedListener, Protocol, SaslMechanism};
pub use mirror::{OttlaMirror, OttlaMirrorStatus};
pub use topic::{OttlaTopic, OttlaTopicStatus};
pub use user::{Authentication, OttlaUser, OttlaUserSpec, OttlaUserStatus, Permission, Quotas};

/// The definitions of all resources.
fn definitions() -> [CustomResourceDefinition; 5] {
    [
        OttlaCluster::crd(),
        OttlaTopic::crd(),
        OttlaUser::crd(),
        OttlaDrill::crd(),
        OttlaMirror::crd(),
    ]
}

/// The definitions as a file for `kubectl apply`.
pub fn definitions_text() -> Result<String, serde_saphyr::SerializeError> {
    let no_folding = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    let documents = serde_saphyr::to_string_multiple_with_options(&definitions(), no_folding)?;
    Ok(format!("---\n{documents}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chart_has_these_definitions() {
        let written = include_str!("../../../kubernetes/chart/crds.yaml");
        let advice = "ottla-operator crds > deploy/kubernetes/chart/crds.yaml";
        assert!(definitions_text().unwrap() == written, "run {advice}");
    }
}
