//! Measures how slow this node's disks and its link are, and reports that to the controllers. The
//! active controller decides whether the node is degraded.

mod disks;
mod reports;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_broker::BrokerNode;
use ottla_controller::feed::Feed;
use ottla_metadata::MetadataImage;
use ottla_model::latency::{Latency, Measurement, Resource, ResourceKind};
use ottla_shell::metrics::Family;
use ottla_shell::tasks::Task;
use ottla_shell::{Clock, Dialer};
use parking_lot::Mutex;

use super::Node;
use crate::config::NodeConfig;
use disks::{Directory, DiskProbes};
use reports::Reporter;

const TICK: Duration = Duration::from_millis(250);
/// The pause between two reports while nothing is slow. Otherwise each tick has a report.
const REPORT_PAUSE: Duration = Duration::from_millis(900);

const DISK_WAIT: Family = Family::gauge(
    "ottla_disk_wait_seconds",
    "The longest that a probe or a log write has waited for this directory's disk in the last seconds, or still waits.",
    &["path"],
);

struct ControllerParts {
    feed: Arc<Feed>,
    path: PathBuf,
    oldest_write: Box<dyn Fn() -> Option<u64> + Send + Sync>,
}

struct Monitor {
    broker: Weak<BrokerNode>,
    controller: Option<ControllerParts>,
    probes: DiskProbes,
    reporter: Reporter,
    /// The latencies of the disks, for the metric.
    exported: Arc<Mutex<Vec<(Resource, Latency)>>>,
}

/// Starts the task, on the thread of the heartbeats.
pub fn start(node: &Node, config: &NodeConfig, dialer: &Dialer) {
    let clock = Clock::start();
    let monitor = Monitor {
        broker: node.broker.as_ref().map(Arc::downgrade).unwrap_or_default(),
        controller: node.controller.as_ref().map(|it| ControllerParts {
            feed: it.feed(),
            path: config.data_dir.join("controller"),
            oldest_write: it.oldest_write(),
        }),
        probes: DiskProbes::new(Arc::clone(&node.env.disk), clock),
        reporter: Reporter::new(config, dialer.clone(), clock),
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
        let Some(image) = self.image().filter(|it| it.detects_degraded_nodes()) else {
            *self.exported.lock() = self.probes.tick(Vec::new());
            return;
        };
        let mut latencies = self.probes.tick(self.directories());
        self.exported.lock().clone_from(&latencies);
        let (kind, path) = (ResourceKind::Link, String::new());
        latencies.extend(
            self.reporter
                .link_latency()
                .map(|it| (Resource { kind, path }, it)),
        );
        let (mut report, mut pause) = (Vec::new(), REPORT_PAUSE);
        for (resource, latency) in latencies {
            let limit = resource.kind.limit(image.cluster_config());
            if latency.peak >= limit {
                pause = Duration::ZERO;
            }
            let mut partitions = BTreeSet::new();
            if resource.kind == ResourceKind::LogDir
                && latency.sustained >= limit
                && let Some(broker) = self.broker.upgrade()
            {
                let dirs = broker.log_dirs().filter(|it| it.resource() == resource);
                partitions.extend(dirs.flat_map(|it| it.store.ids()));
            }
            report.push(Measurement {
                resource,
                latency,
                partitions,
            });
        }
        self.reporter.tick(&image, &report, pause);
    }

    /// The newer metadata of the two roles. A hung disk may hold up either.
    fn image(&self) -> Option<Arc<MetadataImage>> {
        let of_broker = self.broker.upgrade().and_then(|it| it.image());
        let of_controller = self.controller.iter().map(|it| it.feed.current().image);
        of_controller.chain(of_broker).max_by_key(|it| it.offset)
    }

    fn directories(&self) -> Vec<Directory> {
        let broker = self.broker.upgrade();
        let log_dirs = broker.iter().flat_map(|it| it.log_dirs());
        let log_dirs = log_dirs.map(|it| Directory {
            resource: it.resource(),
            path: it.store_path.clone(),
            oldest_write: it.store.pending_commit(),
        });
        let of_controller = self.controller.iter().map(|it| Directory {
            resource: Resource {
                kind: ResourceKind::ControllerDir,
                path: it.path.display().to_string(),
            },
            path: it.path.clone(),
            oldest_write: (it.oldest_write)(),
        });
        log_dirs.chain(of_controller).collect()
    }
}
