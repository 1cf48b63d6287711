//! What Kubernetes has of a cluster, in the terms of the plan. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{self as core, PersistentVolumeClaim, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::api::ObjectMeta;
use kube::{Resource, ResourceExt as _};

use crate::authority::Issued;
use crate::kubernetes::texts;
use crate::members::Member;
use crate::named_listeners::Entry;
use crate::names::{BROKER, CONTROLLER, FILE, LEAVES, NODE, POOL, QUORUM, RACK, REVISION};
use crate::objects::{MARK, RENEW};
use crate::plan::Pod;

/// The objects of a cluster's nodes.
#[derive(Debug, Default)]
pub struct Observed {
    pub volumes: Vec<PersistentVolumeClaim>,
    pub sets: Vec<StatefulSet>,
    pub pods: Vec<core::Pod>,
    pub secrets: Vec<Secret>,
}

impl Observed {
    /// The nodes that there are, and the ids of the controllers.
    pub fn members(&self) -> (Vec<Member>, Vec<i32>) {
        let mut members = BTreeMap::new();
        let mut quorum = Vec::new();
        let sets = self.sets.iter().map(Resource::meta);
        let volumes = self.volumes.iter().map(Resource::meta);
        for meta in sets.chain(volumes) {
            let labels = meta.labels.as_ref();
            let label = |key: &str| labels.and_then(|it| it.get(key)).cloned();
            let annotations = meta.annotations.as_ref();
            let note = |key: &str| annotations.and_then(|it| it.get(key)).cloned();
            let Some(id) = label(NODE).and_then(|id| id.parse().ok()) else {
                continue;
            };
            let is = |key: &str| label(key).is_some_and(|value| value == "true");
            members.insert(
                id,
                Member {
                    id,
                    pool: label(POOL).unwrap_or_default(),
                    controller: is(CONTROLLER),
                    broker: is(BROKER),
                    rack: note(RACK),
                },
            );
            let noted = note(QUORUM).unwrap_or_default();
            quorum = noted.split(',').filter_map(|id| id.parse().ok()).collect();
        }
        (members.into_values().collect(), quorum)
    }

    pub fn set(&self, id: i32) -> Option<&StatefulSet> {
        self.sets.iter().find(|it| is_of(*it, id))
    }

    /// The `[[listeners]]` with which a node's next pod starts.
    pub fn written_listeners(&self, id: i32) -> Vec<Entry> {
        listeners(self.set(id).and_then(template))
    }

    /// The `[[listeners]]` of a node's pod.
    pub fn running_listeners(&self, id: i32) -> Vec<Entry> {
        listeners(
            self.pods
                .iter()
                .find(|it| is_of(*it, id))
                .map(Resource::meta),
        )
    }

    /// The `[[listeners]]` of all StatefulSets and pods.
    pub fn deployed_listeners(&self) -> Vec<Entry> {
        let pods = self.pods.iter().map(Resource::meta);
        listeners(self.sets.iter().filter_map(template).chain(pods))
    }

    /// The size that a volume was asked to have.
    pub fn volume_size(&self, name: &str) -> Option<&str> {
        let volume = self.volumes.iter().find(|it| it.name_any() == name)?;
        let resources = volume.spec.as_ref()?.resources.as_ref()?;
        let size = resources.requests.as_ref()?.get("storage")?;
        Some(&size.0)
    }

    pub fn has_pod(&self, id: i32) -> bool {
        self.pods.iter().any(|it| is_of(it, id))
    }

    /// Whether a node was drained for its removal.
    pub fn leaves(&self, id: i32) -> bool {
        let set = self.set(id);
        set.is_some_and(|set| set.annotations().contains_key(LEAVES))
    }

    /// The pod of a node.
    pub fn pod(&self, id: i32, now: Timestamp) -> Option<Pod> {
        let pod = self.pods.iter().find(|it| is_of(*it, id))?;
        let status = pod.status.as_ref();
        let conditions = status.and_then(|it| it.conditions.as_ref());
        let condition = |kind: &str| conditions.into_iter().flatten().find(|it| it.type_ == kind);
        let ready = condition("Ready");
        let since = ready.and_then(|it| it.last_transition_time.as_ref());
        let since = since.or(pod.metadata.creation_timestamp.as_ref());
        let unready = since.map_or(0, |since| now.as_second() - since.0.as_second());
        let unscheduled = condition("PodScheduled").filter(|it| it.status == "False");
        let unscheduled = unscheduled.and_then(|it| it.message.clone());
        Some(Pod {
            uid: pod.uid().unwrap_or_default(),
            revision: pod.annotations().get(REVISION).cloned().unwrap_or_default(),
            is_ready: ready.is_some_and(|it| it.status == "True"),
            is_ending: pod.metadata.deletion_timestamp.is_some(),
            unready_seconds: unready,
            trouble: unscheduled.or_else(|| trouble(status?)),
        })
    }

    /// The certificate that a Secret has.
    pub fn issued(&self, secret: &str, prefix: &str) -> Option<Issued> {
        let secret = self.secrets.iter().find(|it| it.name_any() == secret)?;
        issued(secret, prefix)
    }
}

/// The certificate that a Secret has, in the files `PREFIX.crt` and `PREFIX.key`.
pub fn issued(secret: &Secret, prefix: &str) -> Option<Issued> {
    let data = texts(secret);
    let notes = secret.annotations();
    Some(Issued {
        certificate: data.get(&format!("{prefix}.crt"))?.clone(),
        key: data.get(&format!("{prefix}.key"))?.clone(),
        mark: notes.get(MARK)?.clone(),
        renew: notes.get(RENEW)?.parse().ok()?,
    })
}

fn template(set: &StatefulSet) -> Option<&ObjectMeta> {
    set.spec.as_ref()?.template.metadata.as_ref()
}

fn listeners<'a>(pods: impl IntoIterator<Item = &'a ObjectMeta>) -> Vec<Entry> {
    let pods = pods.into_iter();
    let files = pods.filter_map(|it| it.annotations.as_ref()?.get(FILE));
    files.flat_map(|it| Entry::all_in(it)).collect()
}

fn is_of<K: Resource>(object: &K, id: i32) -> bool {
    object.labels().get(NODE) == Some(&id.to_string())
}

/// Why the container of a pod does not run: what it said last, or what Kubernetes says.
fn trouble(status: &core::PodStatus) -> Option<String> {
    let container = status.container_statuses.as_ref()?.first()?;
    let ended = |state: Option<&core::ContainerState>| end(state?.terminated.as_ref()?);
    let waiting = || {
        let waiting = container.state.as_ref()?.waiting.as_ref()?;
        let reason = waiting.reason.clone()?;
        Some(match &waiting.message {
            Some(message) => format!("{reason}: {message}"),
            None => reason,
        })
    };
    ended(container.state.as_ref())
        .or_else(|| ended(container.last_state.as_ref()))
        .or_else(waiting)
}

/// Why a container ended. One that was killed could not say it.
fn end(state: &core::ContainerStateTerminated) -> Option<String> {
    if state.reason.as_deref() == Some("OOMKilled") {
        return Some("it was killed: it needs more memory than resources.limits.memory".to_owned());
    }
    if state.exit_code > 128 {
        return Some(format!("signal {} killed it", state.exit_code - 128));
    }
    let message = state.message.as_ref()?;
    let line = message.lines().rev().find(|line| !line.trim().is_empty())?;
    Some(format!("it ended: {}", line.trim()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_says_why_its_node_does_not_start() {
        let pod = |status| core::Pod {
            metadata: serde_json::from_value(json!({"labels": {NODE: "1"}})).unwrap(),
            status: serde_json::from_value(status).unwrap(),
            ..core::Pod::default()
        };
        let trouble = |status| {
            let observed = Observed {
                pods: vec![pod(status)],
                ..Observed::default()
            };
            observed.pod(1, Timestamp::now()).unwrap().trouble
        };
        let ended = |code: i32, reason: &str| {
            let message = "a\nerror: unknown key\n";
            let state = json!({"exitCode": code, "reason": reason, "message": message});
            trouble(json!({"containerStatuses": [{
                "name": "ottla", "image": "", "imageID": "", "ready": false, "restartCount": 1,
                "state": {"waiting": {"reason": "CrashLoopBackOff"}},
                "lastState": {"terminated": state},
            }]}))
            .unwrap()
        };
        assert_eq!(ended(2, "Error"), "it ended: error: unknown key");
        assert_eq!(ended(137, "Error"), "signal 9 killed it");
        assert!(ended(137, "OOMKilled").contains("memory"));
        let status = json!({"conditions": [
            {"type": "PodScheduled", "status": "False", "message": "0/3 nodes are available"},
        ]});
        assert_eq!(trouble(status).unwrap(), "0/3 nodes are available");
        assert_eq!(trouble(json!({})), None);
    }

    #[test]
    fn the_volumes_say_which_nodes_there_are() {
        let volume = json!({"metadata": {
            "labels": {NODE: "3", POOL: "n", CONTROLLER: "true", BROKER: "false"},
            "annotations": {RACK: "a", QUORUM: "1,2,3"},
        }});
        let observed = Observed {
            volumes: vec![serde_json::from_value(volume).unwrap()],
            ..Observed::default()
        };
        let (members, quorum) = observed.members();
        let member = Member {
            id: 3,
            pool: "n".to_owned(),
            controller: true,
            broker: false,
            rack: Some("a".to_owned()),
        };
        assert_eq!((members, quorum), (vec![member], vec![1, 2, 3]));
    }
}
