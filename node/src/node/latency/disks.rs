//! Probes the disks of a node.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use ottla_log::Disk;
use ottla_log::disk::{DiskFile, OpenMode};
use ottla_model::latency::{CommitTotals, DiskLatency, Latency, Resource};
use ottla_shell::{Clock, tasks};

/// Unlinked as soon as it is open.
const PROBE_FILE: &str = "disk-probe";
const BLOCK: [u8; 4096] = [1; 4096];

/// A directory that is in use now.
pub struct Directory {
    pub resource: Resource,
    pub path: PathBuf,
    /// Identifies the write that its log waits for.
    pub oldest_write: Option<u64>,
    pub commits: CommitTotals,
}

type ProbeFile = Option<Arc<dyn DiskFile>>;

/// One probe runs at a time on each disk, however long it takes.
pub struct DiskProbes {
    disk: Arc<dyn Disk>,
    clock: Clock,
    disks: BTreeMap<Resource, (DiskLatency, ProbeFile)>,
    running: FuturesUnordered<BoxFuture<'static, (Resource, ProbeFile)>>,
}

impl DiskProbes {
    pub fn new(disk: Arc<dyn Disk>, clock: Clock) -> DiskProbes {
        DiskProbes {
            disk,
            clock,
            disks: BTreeMap::new(),
            running: FuturesUnordered::new(),
        }
    }

    /// Begins the probes that are due, and returns the latency of each directory.
    pub fn tick(&mut self, directories: Vec<Directory>) -> Vec<(Resource, Latency)> {
        (self.disks).retain(|known, _| directories.iter().any(|it| it.resource == *known));
        for directory in directories {
            let (latency, file) = self.disks.entry(directory.resource.clone()).or_default();
            if latency.on_tick(self.clock.now(), directory.oldest_write) {
                let (disk, file) = (Arc::clone(&self.disk), file.take());
                // A disk that fails or is full is not slow. The logs notice that themselves.
                let probed = tasks::blocking(move || probe(&*disk, &directory.path, file).ok());
                let ended = probed.map(|file| (directory.resource, file.flatten()));
                self.running.push(ended.boxed());
            }
            latency.on_commit_totals(directory.commits);
        }
        let disks = self.disks.iter();
        Vec::from_iter(disks.map(|(resource, (it, _))| (resource.clone(), it.latency())))
    }

    /// Notes the end of each probe. Never returns, and may be cancelled.
    pub async fn run(&mut self) {
        while let Some((resource, kept)) = self.running.next().await {
            if let Some((latency, file)) = self.disks.get_mut(&resource) {
                latency.on_probe_ended(self.clock.now());
                *file = kept;
            }
        }
        std::future::pending().await
    }
}

fn probe(disk: &dyn Disk, directory: &Path, file: ProbeFile) -> io::Result<Arc<dyn DiskFile>> {
    let open = || {
        let path = directory.join(PROBE_FILE);
        let file = disk.open(&path, OpenMode::Create)?;
        disk.unlink(&path).map(|()| file)
    };
    let file = file.map_or_else(open, Ok)?;
    file.write_at(&[IoSlice::new(&BLOCK)], 0)?;
    file.sync_data().map(|()| file)
}
