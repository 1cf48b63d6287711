//! Measures how slow this node's disks and its link are, and reports that to the controllers. The
//! active controller decides whether the node is degraded.

mod disks;
mod reports;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::TopicIdPartition;
use ottla_model::latency::{CommitTotals, Latency, Measurement, Resource, ResourceKind};
use ottla_shell::Clock;
use ottla_shell::metrics::Family;
use ottla_shell::tasks::Task;
use parking_lot::Mutex;

use super::security::Security;
use super::{Inspector, Node};
use crate::config::NodeConfig;
use disks::{Directory, DiskProbes};
use reports::Reporter;

const TICK: Duration = Duration::from_millis(250);

const DISK_WAIT: Family = Family::gauge(
    "ottla_disk_wait_seconds",
    "The longest that a probe or a log write has waited for this directory's disk in the last seconds, or still waits.",
    &["path"],
);

struct ControllerParts {
    path: PathBuf,
    oldest_write: Box<dyn Fn() -> Option<u64> + Send + Sync>,
}

struct Monitor {
    node: Inspector,
    controller: Option<ControllerParts>,
    probes: DiskProbes,
    reporter: Reporter,
    /// The latencies of the disks, for the metric.
    exported: Arc<Mutex<Vec<(Resource, Latency)>>>,
}

/// Starts the task, on the thread of the heartbeats.
pub fn start(node: &Node, config: &NodeConfig, security: &Security) {
    let clock = Clock::start();
    let monitor = Monitor {
        node: node.inspector(),
        controller: node.controller.as_ref().map(|it| ControllerParts {
            path: config.data_dir.join("controller"),
            oldest_write: it.oldest_write(),
        }),
        probes: DiskProbes::new(Arc::clone(&node.env.disk), clock),
        reporter: Reporter::new(config, security, node.quorum.known.clone(), clock),
        exported: Arc::default(),
    };
    let exported = Arc::clone(&monitor.exported);
    node.metrics.gather(move |sheet| {
        let section = sheet.open(&DISK_WAIT);
        for (resource, latency) in exported.lock().iter() {
            section.put(&[&resource.path], latency.peak.as_secs_f64());
        }
    });
    Task::lasting("latency-monitor", monitor.run()).start_on(&node.threads.internal);
}

impl Monitor {
    async fn run(mut self) {
        loop {
            self.tick();
            let running = futures::future::join(self.probes.run(), self.reporter.run());
            let _ = tokio::time::timeout(TICK, running).await;
        }
    }

    fn tick(&mut self) {
        let Some(image) = self.node.image() else {
            return;
        };
        if !image.detects_degraded_nodes() {
            *self.exported.lock() = self.probes.tick(Vec::new());
            // The report still has the node's certificates.
            return self.reporter.tick(&image, &[]);
        }
        let mut latencies = self.probes.tick(self.directories());
        self.exported.lock().clone_from(&latencies);
        let (kind, path) = (ResourceKind::Link, String::new());
        latencies.extend(
            self.reporter
                .link_latency()
                .map(|it| (Resource { kind, path }, it)),
        );
        let measure = |(resource, latency)| {
            Measurement::new(resource, latency, image.cluster_config(), |it| {
                self.partitions_in(it)
            })
        };
        let report = Vec::from_iter(latencies.into_iter().map(measure));
        self.reporter.tick(&image, &report);
    }

    fn partitions_in(&self, resource: &Resource) -> BTreeSet<TopicIdPartition> {
        let broker = self.node.broker();
        let dirs = broker.iter().flat_map(|it| it.log_dirs());
        let dirs = dirs.filter(|it| it.resource() == *resource);
        dirs.flat_map(|it| it.store.ids()).collect()
    }

    fn directories(&self) -> Vec<Directory> {
        let broker = self.node.broker();
        let log_dirs = broker.iter().flat_map(|it| it.log_dirs());
        let log_dirs = log_dirs.map(|it| Directory {
            resource: it.resource(),
            path: it.store_path.clone(),
            oldest_write: it.store.pending_commit(),
            commits: it.store.commit_totals(),
        });
        let of_controller = self.controller.iter().map(|it| Directory {
            resource: Resource {
                kind: ResourceKind::ControllerDir,
                path: it.path.display().to_string(),
            },
            path: it.path.clone(),
            oldest_write: (it.oldest_write)(),
            commits: CommitTotals::default(),
        });
        log_dirs.chain(of_controller).collect()
    }
}
