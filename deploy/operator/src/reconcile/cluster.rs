//! A pass over an OttlaCluster.

use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use kube::Resource as _;
use kube::runtime::controller::Action;
use serde_json::json;

use super::nodes::Writer;
use super::steps::{Pass, Report, Seen};
use super::{CALM, Failed, LATER, SOON, Shared, authority, is_complete, names_of, words};
use crate::kubernetes::Kubernetes;
use crate::members::{Place, Voters, layout};
use crate::named_listeners::{self, Entry};
use crate::names::{CLIENT_PORT, Names};
use crate::objects::{Context, check_mounts};
use crate::observed::Observed;
use crate::resources::{Condition, OttlaCluster, OttlaClusterSpec, OttlaClusterStatus, conditions};
use crate::{listener, settings, upgrade};

/// The reason in the status while a volume cannot grow.
const RESIZE_FAILED: &str = "VolumeResizeFailed";

/// Brings a cluster one step closer to what it should be.
pub async fn reconcile(cluster: Arc<OttlaCluster>, shared: Arc<Shared>) -> Result<Action, Failed> {
    if cluster.metadata.deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    let names = names_of(&cluster);
    let kubernetes = Kubernetes {
        client: shared.client.clone(),
        namespace: names.namespace.clone(),
    };
    let before = cluster.status.clone().unwrap_or_default();
    let report = match pass(&cluster, &names, &kubernetes, &shared).await {
        Ok(report) => report,
        Err(error) => {
            let message = words(&error);
            tracing::warn!(
                cluster = names.cluster,
                message,
                "a pass failed; it is repeated"
            );
            // What was known before, while the operator cannot look.
            let ready = condition(&before, "Ready");
            let unready = ready.map_or("unknown", |it| &it.message).to_owned();
            Report {
                nodes: before.nodes.clone(),
                bootstrap: before.bootstrap.clone(),
                listeners: before.listeners.clone(),
                unready: (!is_complete(&cluster)).then_some(unready),
                progress: Some(("Failed", message)),
                upgrade: None,
            }
        }
    };
    let pause = match (&report.progress, &report.upgrade) {
        (Some((RESIZE_FAILED, _)), _) => CALM,
        (Some(_), _) => SOON,
        (None, Some((false, ..))) if cluster.spec.finish_upgrades => LATER,
        _ => CALM,
    };
    let status = status(&cluster, &before, report);
    let name = names.cluster.as_str();
    let written = kubernetes.set_status::<OttlaCluster, _>(name, cluster.status.as_ref(), &status);
    written.await.map_err(anyhow::Error::from)?;
    Ok(Action::requeue(pause))
}

fn status(
    cluster: &OttlaCluster,
    before: &OttlaClusterStatus,
    report: Report,
) -> OttlaClusterStatus {
    let ready = report.nodes.iter().filter(|it| it.state == "ready").count();
    let summary = format!("{ready}/{}", report.nodes.len());
    let is_ready = report.unready.is_none();
    let word = if is_ready { "Serves" } else { "DoesNotServe" };
    let serves = || "clients can use the cluster".to_owned();
    let is_progressing = report.progress.is_some();
    let done = || ("Done", "the cluster is as it should be".to_owned());
    let (reason, message) = report.progress.unwrap_or_else(done);
    let mut wanted = vec![
        (
            "Ready",
            is_ready,
            word,
            report.unready.unwrap_or_else(serves),
        ),
        ("Progressing", is_progressing, reason, message),
    ];
    let known = condition(before, upgrade::FINISHED).filter(|_| report.upgrade.is_none());
    let asked = report.upgrade.into_iter();
    wanted
        .extend(asked.map(|(holds, reason, message)| (upgrade::FINISHED, holds, reason, message)));
    let generation = cluster.metadata.generation.unwrap_or_default();
    let mut conditions = conditions(&before.conditions, generation, Timestamp::now(), &wanted);
    conditions.extend(known.cloned());
    OttlaClusterStatus {
        conditions,
        summary,
        bootstrap: report.bootstrap,
        listeners: report.listeners,
        nodes: report.nodes,
    }
}

fn condition<'a>(status: &'a OttlaClusterStatus, kind: &str) -> Option<&'a Condition> {
    status.conditions.iter().find(|it| it.r#type == kind)
}

async fn pass(
    cluster: &OttlaCluster,
    names: &Names,
    kubernetes: &Kubernetes,
    shared: &Shared,
) -> anyhow::Result<Report> {
    let spec = &cluster.spec;
    settings::check(&spec.config).map_err(anyhow::Error::msg)?;
    check_mounts(spec)?;
    named_listeners::check(spec)?;
    let observed = observe(kubernetes, names).await?;
    let places = places(kubernetes, spec).await?;
    let owner = cluster.controller_owner_ref(&()).unwrap_or_default();
    let known = authority::ensure(kubernetes, names, &owner, &spec.security).await?;
    let context = Context {
        names,
        spec,
        owner: json!(owner),
        image: image(spec, &shared.repository),
        authority: &known.1,
    };
    let deployed = observed.deployed_listeners();
    let has_ipv6 = write_shared(kubernetes, &context, &deployed).await?;
    let (existing, noted) = observed.members();
    let seen = Seen::look(&context, &observed, &existing).await;
    let quorum = seen.quorum();
    let voters = quorum.map_or(Voters::Noted(noted), |it| Voters::Told(it.voters));
    let layout = layout(&spec.pools, &existing, &voters, &places);
    let pass = Pass {
        kubernetes,
        context: &context,
        layout: &layout,
        observed: &observed,
        seen,
        has_served: is_complete(cluster),
        asks_upgrade: asks_upgrade(cluster),
    };
    pass.keep_leavers().await?;
    let writer = Writer {
        kubernetes,
        context: &context,
        layout: &layout,
        observed: &observed,
        has_ipv6,
        listeners: &spec.listeners,
    };
    let written = writer.write().await?;
    let bootstrap =
        listener::bootstrap(spec.listener.r#type, CLIENT_PORT, names, &written.addresses);
    pass.write_admin(&bootstrap).await?;
    let mut report = pass.advance(&written).await?;
    report.bootstrap = bootstrap;
    report.listeners = named_listeners::statuses(spec, names, &written.listeners);
    let all_follow = report.progress.is_none();
    if let Some(step) = known.1.step(&spec.security, all_follow, Timestamp::now()) {
        tracing::info!(cluster = names.cluster, ?step, "rotates the CA");
        authority::advance(kubernetes, known, step, &spec.security).await?;
        report.progress = Some(("RotatesCertificates", format!("the CA: {step:?}")));
    }
    // Last, so that they do not hold up a rotation of the CA.
    let resize_error = written.resize_error.map(|it| (RESIZE_FAILED, it));
    report.progress = report.progress.or(written.listener_waits).or(resize_error);
    Ok(report)
}

fn asks_upgrade(cluster: &OttlaCluster) -> bool {
    let status = cluster.status.as_ref();
    let known = status.and_then(|it| condition(it, upgrade::FINISHED));
    upgrade::is_open(known, cluster.metadata.generation.unwrap_or_default())
}

async fn places(kubernetes: &Kubernetes, spec: &OttlaClusterSpec) -> anyhow::Result<Vec<Place>> {
    let Some(racks) = &spec.racks else {
        return Ok(Vec::new());
    };
    let places = kubernetes.places(&racks.topology_key).await?;
    if places.is_empty() {
        anyhow::bail!("no Kubernetes node has the label {}", racks.topology_key);
    }
    Ok(places)
}

/// Writes the objects that the cluster has once. Returns whether Kubernetes gave a Service IPv6.
async fn write_shared(
    kubernetes: &Kubernetes,
    context: &Context<'_>,
    deployed: &[Entry],
) -> kube::Result<bool> {
    let mut has_ipv6 = false;
    for object in context.shared(deployed) {
        let applied = kubernetes.apply(&object).await?;
        let families = applied.data["spec"]["ipFamilies"].as_array();
        has_ipv6 |= families.is_some_and(|it| it.contains(&json!("IPv6")));
    }
    Ok(has_ipv6)
}

pub(super) fn image(spec: &OttlaClusterSpec, repository: &str) -> String {
    let version = spec.version.as_deref().unwrap_or("latest");
    let image = spec.image.clone();
    image.unwrap_or_else(|| format!("{repository}:{version}"))
}

async fn observe(kubernetes: &Kubernetes, names: &Names) -> kube::Result<Observed> {
    let selector = names.selector();
    Ok(Observed {
        volumes: kubernetes.list(&selector).await?,
        sets: kubernetes.list(&selector).await?,
        pods: kubernetes.list(&selector).await?,
        secrets: kubernetes.list(&selector).await?,
    })
}
