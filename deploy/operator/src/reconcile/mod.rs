//! Makes the world what the resources say. Each pass begins with what there is, so that it does not
//! matter where the last one ended.

mod authority;
mod cluster;
mod drill;
mod mirror;
mod nodes;
mod steps;
mod topic;
mod user;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use kube::ResourceExt as _;
use kube::runtime::controller::Action;

pub use cluster::reconcile as cluster;
pub use drill::reconcile as drill;
pub use mirror::reconcile as mirror;
pub use topic::reconcile as topic;
pub use user::reconcile as user;

use crate::cluster::Ottla;
use crate::kubernetes::Kubernetes;
use crate::names::Names;
use crate::resources::{OttlaCluster, Truth};

/// How soon something is looked at again that is as it should be.
const CALM: Duration = Duration::from_secs(30);
/// How soon a finished upgrade is tried again. A node's new version is known a moment later.
const LATER: Duration = Duration::from_secs(5);
/// How soon something is looked at again that waits for something else.
const SOON: Duration = Duration::from_secs(1);

/// What all passes share.
pub struct Shared {
    pub client: kube::Client,
    /// The repository of the nodes' images, without a tag.
    pub repository: String,
}

/// Why a pass could not even say what went wrong.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub struct Failed(#[from] anyhow::Error);

/// What to do after a pass that failed.
pub fn on_error<K>(_: Arc<K>, error: &Failed, _: Arc<Shared>) -> Action {
    tracing::warn!(%error, "a pass failed; it is repeated");
    Action::requeue(SOON)
}

/// Finds the cluster of a topic or a user, and connects to it. The error says what is missing.
async fn connect(kubernetes: &Kubernetes, name: &str) -> anyhow::Result<(OttlaCluster, Ottla)> {
    let found = kubernetes.api::<OttlaCluster>().get_opt(name).await?;
    let cluster = found.with_context(|| format!("there is no OttlaCluster {name}"))?;
    let names = names_of(&cluster);
    let known = authority::read(kubernetes, &names).await?;
    let (_, known) = known.with_context(|| format!("waits for cluster {name}"))?;
    let status = cluster.status.as_ref();
    let nodes = status.map_or(&[][..], |it| &it.nodes);
    let nodes: Vec<i32> = nodes
        .iter()
        .filter(|it| it.is_broker)
        .map(|it| it.id)
        .collect();
    let ottla = Ottla::connect(&names, &nodes, &known).await;
    Ok((
        cluster,
        ottla.with_context(|| format!("waits for cluster {name}"))?,
    ))
}

/// Whether all brokers of a cluster have joined it.
fn is_complete(cluster: &OttlaCluster) -> bool {
    let conditions = cluster.status.as_ref().map(|it| &it.conditions);
    let mut conditions = conditions.into_iter().flatten();
    conditions.any(|it| it.r#type == "Ready" && it.status == Truth::True)
}

/// An error for people. Those of Kubernetes repeat themselves.
fn words(error: &anyhow::Error) -> String {
    let mut words = Vec::new();
    for cause in error.chain() {
        if let Some(kube::Error::Api(status)) = cause.downcast_ref::<kube::Error>() {
            words.push(status.message.clone());
            break;
        }
        words.push(cause.to_string());
    }
    words.join(": ")
}

fn names_of(cluster: &OttlaCluster) -> Names {
    Names {
        cluster: cluster.name_any(),
        namespace: cluster.namespace().unwrap_or_default(),
    }
}
