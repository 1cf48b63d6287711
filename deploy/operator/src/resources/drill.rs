//! `OttlaDrill`: a drill that runs on a schedule.

// The columns that `kubectl get` prints have equal parts.
#![allow(clippy::duplicated_attributes)]

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::condition::Condition;

/// A drill that runs on a schedule. The cluster needs `config.drills.enabled: true`.
#[derive(CustomResource, KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ottla.io",
    version = "v1alpha1",
    kind = "OttlaDrill",
    namespaced,
    annotation("helm.sh/resource-policy", "keep"),
    status = "OttlaDrillStatus",
    shortname = "ottlad",
    category = "ottla",
    doc = "A scheduled failover drill on an Ottla cluster",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Drill", type_ = "string", json_path = ".spec.drill"),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].status"
    ),
    printcolumn(
        name = "Result",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Passed')].reason"
    ),
    printcolumn(name = "Last-Run", type_ = "date", json_path = ".status.lastRunTime")
)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[x_kube(
    validation = Rule::new("!has(self.rack) || self.drill == 'rack'")
        .message("rack applies only to the drill rack"),
    validation = Rule::new("!has(self.node) || !(self.drill in ['controller', 'rack'])")
        .message("node does not apply to the drills controller and rack"),
    validation = Rule::new("!has(self.durationSeconds) || !(self.drill in ['controller', 'broker', 'rack'])")
        .message("durationSeconds does not apply to the drills controller, broker and rack")
)]
pub struct OttlaDrillSpec {
    /// The OttlaCluster, in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    pub cluster: String,
    /// What fails.
    pub drill: DrillKind,
    /// When it runs, as in a CronJob: `0 10 * * 2`.
    #[schemars(length(min = 1, max = 200))]
    pub schedule: String,
    /// The time zone of the schedule, as in a CronJob.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// Whether the schedule is ignored.
    #[serde(default)]
    pub suspend: bool,
    /// How many rounds each run has.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 100))]
    pub times: i32,
    /// The objective for the failover, in milliseconds. A slower one fails the drill.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub slo_ms: Option<i64>,
    /// The broker that fails, instead of the one that leads the most partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub node: Option<i32>,
    /// The rack that fails, instead of the one that leads the most partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// How long a fault lasts that is no crash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 900))]
    pub duration_seconds: Option<i32>,
    /// The OttlaUser that runs the drill, instead of `admin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// A PersistentVolumeClaim that gets the report of each run, as HTML and as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reports_claim: Option<String>,
}

/// The drills that run on a deployed cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DrillKind {
    Controller,
    Broker,
    Pause,
    Isolate,
    Rack,
    SlowDisk,
    HungDisk,
    SlowLink,
}

/// What is known of a drill.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct OttlaDrillStatus {
    /// Whether the drill is scheduled, and whether its last run has passed.
    pub conditions: Vec<Condition>,
    /// The Job of the last run that has ended. Its log has the report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_job: Option<String>,
    /// When that run began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_run_time: Option<String>,
}

fn one() -> i32 {
    1
}
