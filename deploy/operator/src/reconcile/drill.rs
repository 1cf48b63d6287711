//! A pass over an OttlaDrill.

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use k8s_openapi::api::batch::v1::CronJob;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::runtime::controller::Action;
use serde_json::json;

use super::cluster::image;
use super::{CALM, Failed, LATER, Shared, names_of, words};
use crate::drill::{Drilled, cron_job, cron_job_name, last_run};
use crate::kubernetes::Kubernetes;
use crate::names::DRILL;
use crate::resources::{OttlaCluster, OttlaDrill, conditions};

const PASSED: &str = "Passed";

/// Keeps the drill's CronJob as it should be, and tells the result of the last run.
pub async fn reconcile(drill: Arc<OttlaDrill>, shared: Arc<Shared>) -> Result<Action, Failed> {
    if drill.metadata.deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    let kubernetes = Kubernetes {
        client: shared.client.clone(),
        namespace: drill.namespace().unwrap_or_default(),
    };
    let ready = match schedule(&drill, &kubernetes, &shared).await {
        Ok(()) if drill.spec.suspend => (true, "Suspended", "the drill is suspended".to_owned()),
        Ok(()) => (true, "Scheduled", "the drill is scheduled".to_owned()),
        Err(error) => (false, "Waits", words(&error)),
    };
    let pause = if ready.0 { CALM } else { LATER };
    write_status(&drill, ready, &kubernetes).await?;
    Ok(Action::requeue(pause))
}

async fn schedule(
    drill: &OttlaDrill,
    kubernetes: &Kubernetes,
    shared: &Shared,
) -> anyhow::Result<()> {
    let name = &drill.spec.cluster;
    let cluster = kubernetes.api::<OttlaCluster>().get_opt(name).await?;
    let applied = async {
        let drilled = drilled(name, cluster.as_ref(), shared)?;
        anyhow::Ok(kubernetes.apply(&cron_job(drill, &drilled)).await?)
    };
    let Err(error) = applied.await else {
        return Ok(());
    };
    // What an earlier spec scheduled must not go on, unless the error passes by itself.
    let is_refused = match error.downcast_ref::<kube::Error>() {
        Some(kube::Error::Api(status)) => status.code == 422,
        other => other.is_none(),
    };
    if is_refused {
        kubernetes
            .delete::<CronJob>(&cron_job_name(drill), None)
            .await?;
    }
    Err(error)
}

fn drilled<'a>(
    name: &str,
    cluster: Option<&'a OttlaCluster>,
    shared: &Shared,
) -> anyhow::Result<Drilled<'a>> {
    let cluster = cluster.with_context(|| format!("there is no OttlaCluster {name}"))?;
    let drills = cluster.spec.config.get("drills");
    ensure!(
        drills.is_some_and(|it| it["enabled"] == json!(true)),
        "cluster {name} does not allow drills; set its spec.config.drills.enabled to true"
    );
    let bootstrap = cluster.status.as_ref().map_or("", |it| &it.bootstrap);
    ensure!(!bootstrap.is_empty(), "waits for cluster {name}");
    Ok(Drilled {
        spec: &cluster.spec,
        image: image(&cluster.spec, &shared.repository),
        bootstrap,
        admin: names_of(cluster).admin(),
    })
}

async fn write_status(
    drill: &OttlaDrill,
    (is_ready, reason, message): (bool, &str, String),
    kubernetes: &Kubernetes,
) -> anyhow::Result<()> {
    let name = drill.name_any();
    let selector = format!("{DRILL}={name}");
    let (jobs, pods) = (
        kubernetes.list(&selector).await?,
        kubernetes.list(&selector).await?,
    );
    let mut status = drill.status.clone().unwrap_or_default();
    // A result stays when its Job or its pod is removed.
    let run = last_run(&jobs, &pods).filter(|it| it.began > status.last_run_time);
    let mut known = status
        .conditions
        .iter()
        .filter(|it| it.r#type == PASSED)
        .cloned();
    let known = known.next().filter(|_| run.is_none());
    let mut wanted = vec![("Ready", is_ready, reason, message)];
    if let Some(run) = run {
        wanted.push((PASSED, run.has_passed, run.reason, run.message));
        (status.last_job, status.last_run_time) = (Some(run.job), run.began);
    }
    let generation = drill.metadata.generation.unwrap_or_default();
    status.conditions = conditions(&status.conditions, generation, Timestamp::now(), &wanted);
    status.conditions.extend(known);
    let written = kubernetes.set_status::<OttlaDrill, _>(&name, drill.status.as_ref(), &status);
    Ok(written.await?)
}
