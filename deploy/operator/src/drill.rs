//! The CronJob of an OttlaDrill, and the result of its runs. Pure.

use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::Pod;
use kube::{Resource as _, ResourceExt as _};
use serde_json::{Value, json};

use crate::names::{DRILL, MANAGER};
use crate::objects::{Object, append, container_security_context, pod_security_context};
use crate::resources::{OttlaClusterSpec, OttlaDrill, OttlaDrillSpec};

/// A run that is later than this is left out: it would surprise those who chose the time.
const LATE_SECONDS: i32 = 300;
/// How long a round may take, with a silence of 15 minutes and 10 more to heal.
const ROUND_SECONDS: i32 = 30 * 60;
const KEPT_JOBS: i32 = 10;
/// The exit code of a drill that ran, and failed.
const FAILED: i32 = 3;

/// The cluster that is drilled.
pub struct Drilled<'a> {
    pub spec: &'a OttlaClusterSpec,
    pub image: String,
    pub bootstrap: &'a str,
    /// The Secret of the first user.
    pub admin: String,
}

pub fn cron_job_name(drill: &OttlaDrill) -> String {
    format!("{}-drill", drill.name_any())
}

pub fn cron_job(drill: &OttlaDrill, cluster: &Drilled<'_>) -> Object {
    let spec = &drill.spec;
    let labels = json!({"app.kubernetes.io/managed-by": MANAGER, DRILL: drill.name_any()});
    let mut value = json!({
        "metadata": {"labels": labels, "ownerReferences": [drill.controller_owner_ref(&())]},
        "spec": {
            "schedule": spec.schedule,
            "suspend": spec.suspend,
            "concurrencyPolicy": "Forbid",
            "startingDeadlineSeconds": LATE_SECONDS,
            "successfulJobsHistoryLimit": KEPT_JOBS,
            "failedJobsHistoryLimit": KEPT_JOBS,
            "jobTemplate": {
                "metadata": {"labels": labels},
                "spec": {
                    // A drill that has failed is not repeated.
                    "backoffLimit": 0,
                    "activeDeadlineSeconds": spec.times.saturating_mul(ROUND_SECONDS),
                    "template": {"metadata": {"labels": labels}, "spec": pod(spec, cluster)},
                },
            },
        },
    });
    if let Some(zone) = &spec.time_zone {
        value["spec"]["timeZone"] = json!(zone);
    }
    Object::new::<CronJob>(&cron_job_name(drill), value)
}

fn pod(spec: &OttlaDrillSpec, cluster: &Drilled<'_>) -> Value {
    let secret = spec.user.as_ref().unwrap_or(&cluster.admin);
    let mut pod = json!({
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "securityContext": pod_security_context(cluster.spec),
        "containers": [{
            "name": "drill",
            "image": cluster.image,
            "args": arguments(spec, cluster.bootstrap),
            "env": [{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": container_security_context(),
            "volumeMounts": [{"name": "user", "mountPath": "/etc/ottla-user", "readOnly": true}],
        }],
        "volumes": [{"name": "user", "secret": {"secretName": secret, "defaultMode": 0o440}}],
    });
    if let Some(claim) = &spec.reports_claim {
        let volume = json!({"name": "reports", "persistentVolumeClaim": {"claimName": claim}});
        append(&mut pod["volumes"], &[volume]);
        let mount = json!({"name": "reports", "mountPath": "/reports"});
        append(&mut pod["containers"][0]["volumeMounts"], &[mount]);
    }
    if let Some(account) = &cluster.spec.service_account_name {
        pod["serviceAccountName"] = json!(account);
    }
    if !cluster.spec.image_pull_secrets.is_empty() {
        pod["imagePullSecrets"] = json!(cluster.spec.image_pull_secrets);
    }
    pod
}

fn arguments(spec: &OttlaDrillSpec, bootstrap: &str) -> Value {
    let mut arguments = json!([
        "drill",
        spec.drill,
        "--yes",
        format!("--bootstrap={bootstrap}"),
        "--client-config=/etc/ottla-user/client.toml",
        format!("--times={}", spec.times),
    ]);
    let report = |kind| {
        spec.reports_claim
            .as_ref()
            .map(|_| format!("--report=/reports/$(POD).{kind}"))
    };
    let optional = [
        spec.slo_ms.map(|it| format!("--slo-ms={it}")),
        spec.node.map(|it| format!("--node={it}")),
        spec.rack.as_ref().map(|it| format!("--rack={it}")),
        spec.duration_seconds.map(|it| format!("--duration={it}s")),
        report("html"),
        report("json"),
    ];
    append(
        &mut arguments,
        &Vec::from_iter(optional.into_iter().flatten()),
    );
    arguments
}

/// A run that has ended.
#[derive(Debug, PartialEq, Eq)]
pub struct Run {
    pub job: String,
    pub began: Option<String>,
    pub has_passed: bool,
    pub reason: &'static str,
    pub message: String,
}

pub fn last_run(jobs: &[Job], pods: &[Pod]) -> Option<Run> {
    let ended = jobs.iter().filter_map(|job| {
        let mut conditions = job.status.as_ref()?.conditions.iter().flatten();
        let end = conditions
            .find(|it| it.status == "True" && ["Complete", "Failed"].contains(&&*it.type_));
        Some((job, end?))
    });
    let (job, end) = ended.max_by_key(|(job, _)| job.creation_timestamp())?;
    let name = job.name_any();
    let is_own = |pod: &&Pod| pod.owner_references().iter().any(|it| it.name == name);
    let exit = pods.iter().filter(is_own).find_map(|pod| {
        let container = pod.status.as_ref()?.container_statuses.as_ref()?.first()?;
        container.state.as_ref()?.terminated.as_ref()
    });
    let log = exit
        .and_then(|it| it.message.as_deref())
        .unwrap_or_default();
    let has_passed = end.type_ == "Complete";
    let (reason, message) = match exit.map(|it| it.exit_code) {
        _ if has_passed => ("Passed", "no acknowledged record was lost".to_owned()),
        Some(FAILED) => {
            let verdict = log.lines().skip_while(|it| !it.starts_with("audit: "));
            ("Failed", verdict.collect::<Vec<_>>().join("; "))
        }
        _ => {
            let last = log.lines().last().filter(|it| it.starts_with("error: "));
            let reason = last.or(end.message.as_deref());
            ("Error", reason.unwrap_or_default().to_owned())
        }
    };
    Some(Run {
        began: job.creation_timestamp().map(|it| it.0.to_string()),
        job: name,
        has_passed,
        reason,
        message,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::CLUSTER;

    fn parsed<T: serde::de::DeserializeOwned>(value: Value) -> T {
        serde_json::from_value(value).expect("a valid object")
    }

    #[test]
    fn the_pod_of_a_drill_is_no_node_and_runs_once() {
        let spec = json!({
            "cluster": "demo", "drill": "slow-disk", "schedule": "@daily", "node": 2,
            "durationSeconds": 9, "reportsClaim": "audit",
        });
        let cluster = Drilled {
            spec: &parsed(json!({"version": "1", "pools": []})),
            image: "ottla:1".to_owned(),
            bootstrap: "b:9092",
            admin: "demo-admin".to_owned(),
        };
        let object = cron_job(&OttlaDrill::new("weekly", parsed(spec)), &cluster);
        let job = &object.value["spec"]["jobTemplate"]["spec"];
        assert_eq!(job["backoffLimit"], 0);
        assert!(job["template"]["metadata"]["labels"][CLUSTER].is_null());
        let arguments: Vec<String> =
            parsed(job["template"]["spec"]["containers"][0]["args"].clone());
        assert_eq!(
            arguments.join(" "),
            "drill slow-disk --yes --bootstrap=b:9092 --client-config=/etc/ottla-user/client.toml \
             --times=1 --node=2 --duration=9s --report=/reports/$(POD).html \
             --report=/reports/$(POD).json"
        );
    }

    #[test]
    fn the_latest_run_that_has_ended_tells_why_it_did_not_pass() {
        let job = |day: u8, end: &str| -> Job {
            parsed(json!({
                "metadata": {"name": day.to_string(), "creationTimestamp": format!("2026-01-0{day}T00:00:00Z")},
                "status": {"conditions": [{"type": end, "status": "True", "message": "evicted"}]},
            }))
        };
        let pod = |code: i32, log: &str| -> Pod {
            let owner = json!({"apiVersion": "", "kind": "Job", "name": "2", "uid": ""});
            let container = json!({
                "name": "", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                "state": {"terminated": {"exitCode": code, "message": log}},
            });
            parsed(json!({
                "metadata": {"ownerReferences": [owner]},
                "status": {"containerStatuses": [container]},
            }))
        };
        let jobs = [job(2, "Failed"), job(1, "Complete"), job(3, "Suspended")];
        let told = |jobs: &[Job], pods: &[Pod]| {
            last_run(jobs, pods).map(|it| format!("{} {}: {}", it.job, it.reason, it.message))
        };
        for (pods, expected) in [
            (
                vec![pod(3, "table\naudit: 1 lost\nFAILED\n")],
                "2 Failed: audit: 1 lost; FAILED",
            ),
            (
                vec![pod(1, "plan\nerror: degraded\n")],
                "2 Error: error: degraded",
            ),
            (vec![], "2 Error: evicted"),
        ] {
            assert_eq!(told(&jobs, &pods).as_deref(), Some(expected));
        }
        assert!(last_run(&jobs[1..], &[]).is_some_and(|it| it.has_passed));
        assert_eq!(last_run(&jobs[2..], &[]), None);
    }
}
