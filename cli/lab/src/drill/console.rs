//! Drills for the console: reads their journals, and starts one as a process of its own, which
//! survives the broker that was asked for it.

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use ottla_node::Drills;
use ottla_views::drills::{Drill, Target};

use super::{journal, kill};
use crate::dev::{Manifest, drills_home, ending};

/// How long a drill may take to begin.
const START_PATIENCE: Duration = Duration::from_secs(15);
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// The drills of the cluster in a directory.
pub fn of_cluster(directory: &Path) -> Arc<dyn Drills> {
    // Messages and the cluster's description name it.
    let resolved = fs::canonicalize(directory);
    Arc::new(OfCluster {
        directory: resolved.unwrap_or_else(|_| directory.to_owned()),
    })
}

struct OfCluster {
    directory: PathBuf,
}

impl Drills for OfCluster {
    fn list(&self) -> Result<Vec<Drill>, String> {
        let drills = journal::drills(&self.directory);
        drills.map_err(|error| {
            let home = drills_home(&self.directory);
            format!("cannot read {}: {error}", home.display())
        })
    }

    fn obstacle(&self) -> Option<String> {
        match Manifest::load(&self.directory) {
            Ok(Some(manifest)) => kill::obstacle_now(&self.directory, &manifest),
            Ok(None) => Some(format!(
                "there is no cluster of `ottla dev` in {} (console.drills)",
                self.directory.display()
            )),
            Err(error) => Some(format!("{error:#}")),
        }
    }

    fn start(&self, target: Target, times: u32) -> Result<u64, String> {
        self.spawn(target, times)
            .map_err(|error| format!("{error:#}"))
    }
}

impl OfCluster {
    /// Starts a drill, waits until it has its journal, and returns its number.
    fn spawn(&self, target: Target, times: u32) -> anyhow::Result<u64> {
        let home = drills_home(&self.directory);
        let log = home.join("output.log");
        let mut options = File::options();
        let output = fs::create_dir_all(&home)
            .and_then(|()| options.create(true).append(true).open(&log))
            .and_then(|output| output.set_len(0).map(|()| output));
        let output = output.with_context(|| format!("cannot write {}", log.display()))?;
        let program = std::env::current_exe().context("cannot find this program's own file")?;
        let mut child = Command::new(program)
            .args(["drill", target.name(), "--times", &times.to_string()])
            .arg("--data-dir")
            .arg(&self.directory)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(output)
            .process_group(0)
            .spawn()
            .context("cannot start a drill")?;
        let began = self.wait_begun(&mut child, &log);
        if began.is_err() {
            let _ = child.kill();
        }
        // Somebody must wait for the process, or its entry stays in the kernel's table.
        std::thread::spawn(move || child.wait());
        began
    }

    fn wait_begun(&self, child: &mut Child, log: &Path) -> anyhow::Result<u64> {
        let deadline = Instant::now() + START_PATIENCE;
        loop {
            if let Some(id) = journal::begun_by(&self.directory, child.id()) {
                return Ok(id);
            }
            if let Some(status) = child.try_wait().context("cannot wait for the drill")? {
                bail!("{}", ending(status, log).trim_start_matches("error: "));
            }
            if Instant::now() >= deadline {
                bail!("the drill did not begin in time; see {}", log.display());
            }
            std::thread::sleep(LOOK_INTERVAL);
        }
    }
}
