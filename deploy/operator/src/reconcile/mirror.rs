//! A pass over an OttlaMirror. Promotions and failovers are final, so people order them.

use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::runtime::controller::Action;
use kube::runtime::finalizer::{Event, finalizer};
use ottla_client::v1::Mirror;
use ottla_client::{ClientError, ErrorCode};
use ottla_views::mirrors::is_writable;

use super::{CALM, Failed, LATER, Shared, connect, is_complete, words};
use crate::kubernetes::Kubernetes;
use crate::resources::{OttlaCluster, OttlaMirror, OttlaMirrorStatus, Retention, conditions};

const FINALIZER: &str = "ottla.io/mirror";

/// Makes a mirror what it should be, or deletes it.
pub async fn reconcile(mirror: Arc<OttlaMirror>, shared: Arc<Shared>) -> Result<Action, Failed> {
    let kubernetes = Kubernetes {
        client: shared.client.clone(),
        namespace: mirror.namespace().unwrap_or_default(),
    };
    let api = kubernetes.api::<OttlaMirror>();
    let done = finalizer(&api, FINALIZER, mirror, |event| async {
        match event {
            Event::Apply(mirror) => {
                let outcome = correct(&mirror, &kubernetes).await;
                report(&mirror, &kubernetes, outcome).await
            }
            Event::Cleanup(mirror) => match delete(&mirror, &kubernetes).await {
                Ok(()) => Ok(Action::await_change()),
                Err(error) => {
                    let reason = words(&error);
                    report(&mirror, &kubernetes, Err(error)).await?;
                    Err(Failed(anyhow::anyhow!(reason)))
                }
            },
        }
    });
    done.await
        .map_err(|error| Failed(anyhow::Error::new(error)))
}

async fn report(
    mirror: &OttlaMirror,
    kubernetes: &Kubernetes,
    outcome: anyhow::Result<Mirror>,
) -> Result<Action, Failed> {
    let mut status = mirror.status.clone().unwrap_or_default();
    let (reason, message) = match outcome {
        Err(error) => ("Waits", words(&error)),
        Ok(found) => summarize(&found, &mut status),
    };
    let is_done = reason == "Done";
    let wanted = [("Ready", is_done, reason, message)];
    let generation = mirror.metadata.generation.unwrap_or_default();
    status.conditions = conditions(&status.conditions, generation, Timestamp::now(), &wanted);
    let name = mirror.name_any();
    let written = kubernetes.set_status::<OttlaMirror, _>(&name, mirror.status.as_ref(), &status);
    written.await.map_err(anyhow::Error::from)?;
    let is_calm = is_done && status.read_only_topics + status.writable_topics > 0;
    Ok(Action::requeue(if is_calm { CALM } else { LATER }))
}

/// Counts the topics, and returns the reason and the message of `Ready`. Both leave out the lag,
/// because each change of the status starts another pass.
fn summarize(mirror: &Mirror, status: &mut OttlaMirrorStatus) -> (&'static str, String) {
    let (writable, read_only): (Vec<_>, Vec<_>) =
        mirror.topics.iter().partition(|it| is_writable(it));
    let count = |topics: &[_]| i32::try_from(topics.len()).unwrap_or(i32::MAX);
    (status.writable_topics, status.read_only_topics) = (count(&writable), count(&read_only));
    let failing = read_only.into_iter().filter(|it| it.error.is_some());
    match failing.min_by_key(|it| it.state != "stopped") {
        None if mirror.problems.is_empty() => ("Done", "the mirror is as it should be".to_owned()),
        Some(it) if it.state == "stopped" => {
            let reason = it.error.as_deref().unwrap_or_default();
            (
                "Stopped",
                format!("topic {} has stopped: {reason}", it.name),
            )
        }
        _ => {
            let message = "not everything is copied at the moment; see ottla mirror status";
            ("Failing", message.to_owned())
        }
    }
}

/// Creates the mirror, or corrects what differs.
async fn correct(mirror: &OttlaMirror, kubernetes: &Kubernetes) -> anyhow::Result<Mirror> {
    let (name, spec) = (mirror.name_any(), &mirror.spec);
    let (cluster, ottla) = connect(kubernetes, &spec.cluster).await?;
    let mirrors = ottla.client.mirrors();
    let found = match mirrors.describe(Some(&name), false).await {
        Err(error) if is_unknown(&error) => {
            // Earlier, its topics would get fewer replicas.
            anyhow::ensure!(is_complete(&cluster), "waits for cluster {}", spec.cluster);
            mirrors.create(&name, spec.config.clone()).await?;
            mirrors.describe(Some(&name), false).await?
        }
        found => found?,
    };
    let mut found = found.into_iter().next().unwrap_or_default();
    if found.configs != spec.config {
        let unset = std::mem::take(&mut found.configs)
            .into_keys()
            .filter(|it| !spec.config.contains_key(it));
        mirrors
            .alter(&name, spec.config.clone(), unset.collect())
            .await?;
    }
    match spec.paused.filter(|it| *it != found.paused) {
        Some(true) => mirrors.pause(&name, &[]).await?,
        Some(false) => mirrors.resume(&name, &[], false).await?,
        None => {}
    }
    Ok(found)
}

async fn delete(mirror: &OttlaMirror, kubernetes: &Kubernetes) -> anyhow::Result<()> {
    let spec = &mirror.spec;
    let cluster = kubernetes
        .api::<OttlaCluster>()
        .get_opt(&spec.cluster)
        .await?;
    let is_there = cluster.is_some_and(|it| it.metadata.deletion_timestamp.is_none());
    if spec.on_deletion == Retention::Delete && is_there {
        let (_, ottla) = connect(kubernetes, &spec.cluster).await?;
        match ottla.client.mirrors().delete(&mirror.name_any()).await {
            Err(error) if is_unknown(&error) => {}
            deleted => deleted?,
        }
    }
    Ok(())
}

fn is_unknown(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::ResourceNotFound)
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::MirrorTopic;

    use super::*;

    #[test]
    fn a_stopped_topic_is_named_before_one_that_retries() {
        let topic = |name: &str, state: &str, error: Option<&str>| MirrorTopic {
            name: name.to_owned(),
            state: state.to_owned(),
            error: error.map(str::to_owned),
            ..MirrorTopic::default()
        };
        let topics = [
            topic("a", "promoted", None),
            topic("b", "mirroring", Some("timed out")),
            topic("c", "stopped", Some("truncated")),
        ];
        let first = |count: usize| Mirror {
            topics: topics[..count].to_vec(),
            ..Mirror::default()
        };
        let mut status = OttlaMirrorStatus::default();
        assert_eq!(summarize(&first(1), &mut status).0, "Done");
        assert_eq!(summarize(&first(2), &mut status).0, "Failing");
        assert_eq!(
            summarize(&first(3), &mut status).1,
            "topic c has stopped: truncated"
        );
        assert_eq!((status.read_only_topics, status.writable_topics), (2, 1));
    }
}
