//! The simulated world: time, network, machines and their threads. It knows no workload.

pub mod dice;
pub mod machine;
pub mod net;
pub mod os;
pub mod process;
mod shard;
pub mod socket;
pub mod store;
mod thread;
pub mod trace;
mod units;

use std::cell::{RefCell, RefMut};
use std::future::Future;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_log::{Disk as _, SimDisk};
use tokio::task::LocalSet;

use machine::Machine;
use net::{Host, Net};
use thread::Thread;

/// In the trace, the hosts of a clone follow this number.
const CLONE_HOSTS: Host = 50;

pub struct World {
    pub net: Net,
    /// The machine with the host number 1 comes first.
    pub machines: Vec<RefCell<Machine>>,
    pub clone: RefCell<Option<ClusterClone>>,
}

/// Copies of machines, with the same addresses in a network of their own.
pub struct ClusterClone {
    pub net: Net,
    pub machines: Vec<Machine>,
}

impl World {
    pub fn machine(&self, host: Host) -> RefMut<'_, Machine> {
        self.machines[usize::from(host) - 1].borrow_mut()
    }

    /// Runs the machines until `scenario` ends, or there is a violation. Clients and faults are
    /// local tasks of the scenario.
    pub fn run(&self, scenario: impl Future<Output = ()> + 'static) {
        // Never dropped: the process ends with the run.
        let (thread, local) = &*Box::leak(Box::new((Thread::new(), LocalSet::new())));
        let scenario = local.spawn_local(scenario);
        while !scenario.is_finished() && !trace::has_violation() {
            os::tick();
            self.net.lock().deliver();
            for machine in &self.machines {
                let mut machine = machine.borrow_mut();
                trace::set_node(Some(machine.host));
                machine.run();
            }
            if let Some(clone) = &mut *self.clone.borrow_mut() {
                clone.net.lock().deliver();
                for machine in &mut clone.machines {
                    trace::set_node(Some(CLONE_HOSTS + machine.host));
                    machine.run();
                }
            }
            trace::set_node(None);
            thread.run_with(local);
        }
    }
}

pub async fn sleep_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

/// All files below a directory.
pub fn files(disk: &SimDisk, dir: &Path) -> Vec<PathBuf> {
    let entries = disk.list(dir).unwrap_or_default().into_iter();
    let below = entries.flat_map(|entry| match (entry.is_dir, dir.join(entry.name)) {
        (true, path) => files(disk, &path),
        (false, path) => vec![path],
    });
    below.collect()
}
