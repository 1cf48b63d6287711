//! The faults. Each begins at a random time, may overlap with others, and ends by itself.

mod storage;

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;

use ottla_log::disk::{self, Call};
use tokio::task::spawn_local;

use crate::plan::{CLIENT_HOSTS, LOG_DIRS, Workload};
use crate::run::Run;
use crate::world::dice::{self, Delay, pick};
use crate::world::net::{Host, Impairment};
use crate::world::{os, sleep_ms, trace};

const DAY_MS: i64 = 86_400_000;
/// All absences together stay below the longest expiration that can be set.
const DAYS_MAX: i64 = 20;
/// Below `message.timestamp.after.max.ms`, beyond which a broker rightly refuses records.
pub const SKEW_MS_MAX: i64 = 1_800_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Fault {
    Kill,
    Restart,
    RestartOfAll,
    PowerLoss,
    PowerLossOfAll,
    LostDisk,
    CorruptDisk,
    /// A broker's file of any kind is deleted, truncated, overwritten with that of another node, or
    /// exchanged with one of its kind.
    LostFile,
    /// The broker's files go back to a snapshot, often during a power failure of all machines.
    RolledBackDisk,
    /// A batch on any machine. No two machines lose the same batch.
    CorruptBatch,
    /// During a power failure, every broker loses the lists of extents of one partition.
    LostExtentLists,
    FullDisk,
    FailedSync,
    /// One of three disks fails, and is back after a restart.
    FailedLogDir,
    SlowDisk,
    Isolation,
    OneWayPartition,
    SlowLink,
    ConnectionResets,
    Pause,
    ClockJump,
    AwayForDays,
}

impl Fault {
    pub const ALL: [Fault; 22] = [
        Fault::Kill,
        Fault::Restart,
        Fault::RestartOfAll,
        Fault::PowerLoss,
        Fault::PowerLossOfAll,
        Fault::LostDisk,
        Fault::CorruptDisk,
        Fault::LostFile,
        Fault::RolledBackDisk,
        Fault::CorruptBatch,
        Fault::LostExtentLists,
        Fault::FullDisk,
        Fault::FailedSync,
        Fault::FailedLogDir,
        Fault::SlowDisk,
        Fault::Isolation,
        Fault::OneWayPartition,
        Fault::SlowLink,
        Fault::ConnectionResets,
        Fault::Pause,
        Fault::ClockJump,
        Fault::AwayForDays,
    ];

    pub fn loses_data(self) -> bool {
        matches!(
            self,
            Fault::LostDisk
                | Fault::CorruptDisk
                | Fault::LostFile
                | Fault::RolledBackDisk
                | Fault::FailedLogDir
        )
    }
}

/// Injects the plan's faults while the workloads run, and returns when all have ended.
pub async fn inject(run: Rc<Run>) {
    let mut begun = Vec::new();
    while !run.plan.faults.is_empty() {
        sleep_ms(dice::range(0..run.plan.fault_interval_ms)).await;
        if run.is_over() {
            break;
        }
        let fault = pick(&run.plan.faults);
        // The guards against these came with a feature level (docs/upgrades.md).
        let needs_upgrade = matches!(
            fault,
            Fault::CorruptBatch | Fault::LostExtentLists | Fault::RolledBackDisk
        );
        if needs_upgrade && run.plan.has(Workload::Upgrade) && !run.is_upgraded.get() {
            continue;
        }
        // A partition with fewer replicas may have its only copy on that disk.
        if run.is_replicated.get() || !(fault.loses_data() || fault == Fault::CorruptBatch) {
            begun.push(spawn_local(one(Rc::clone(&run), fault)));
        }
    }
    futures::future::join_all(begun).await;
    // Forward, so that nothing waits for a time that a clock has shown already.
    let latest = run.latest_clock.get();
    for machine in &run.world.machines {
        machine.borrow().clock.0.store(latest, Relaxed);
    }
    run.clock.0.store(latest, Relaxed);
}

async fn one(run: Rc<Run>, fault: Fault) {
    let host = if fault.loses_data() {
        run.plan.unreliable
    } else {
        pick(&run.plan.machines())
    };
    let lasts = dice::range(0..pick(&[300, 3_000, 15_000]));
    trace::count(&format!("fault: {fault:?}"));
    trace::note(format_args!("{fault:?} of node {host} for {lasts} ms"));
    run.disturb();
    let machine = || run.world.machine(host);
    match fault {
        Fault::Kill => {
            keep_down(&run, host, lasts);
            machine().kill();
        }
        Fault::Restart => {
            keep_down(&run, host, lasts);
            machine().process.iter().for_each(|it| it.terminate());
        }
        Fault::RestartOfAll => restart_all(&run, lasts).await,
        Fault::PowerLoss => lose_power(&run, &[host], lasts).await,
        Fault::PowerLossOfAll => lose_power(&run, &run.plan.machines(), lasts).await,
        Fault::LostDisk => {
            keep_down(&run, host, lasts);
            machine().replace_disk();
        }
        Fault::CorruptDisk => storage::flip_any_bit(&run, host),
        Fault::CorruptBatch => storage::corrupt_batches(&run),
        Fault::LostExtentLists => storage::lose_extent_lists(&run, lasts),
        Fault::LostFile => storage::lose_file(&run, host),
        Fault::RolledBackDisk => return storage::roll_back(&run, host, lasts).await,
        Fault::FullDisk => return storage::fill(&run, host, lasts).await,
        Fault::FailedSync | Fault::FailedLogDir => {
            return fail_disk(&run, fault, host, lasts).await;
        }
        Fault::SlowDisk => {
            let usual = pick(&[50, 500, 3_000]);
            machine().slow_down_disk(Some(Delay {
                usual,
                rare: 2 * usual,
            }));
        }
        Fault::Isolation | Fault::OneWayPartition | Fault::SlowLink => {
            return impair(&run, fault, host, lasts).await;
        }
        Fault::ConnectionResets => run.world.net.lock().reset_some(host),
        Fault::Pause => machine().paused_until = os::now() + lasts,
        Fault::ClockJump => {
            let most = pick(&[2_000, 60_000, SKEW_MS_MAX]);
            set_clock(
                &run,
                host,
                run.clock.0.load(Relaxed) + dice::range(-most..most),
            );
        }
        Fault::AwayForDays => return be_away(&run, host, lasts).await,
    }
    sleep_ms(lasts).await;
    if fault == Fault::SlowDisk {
        machine().slow_down_disk(None);
    }
}

async fn fail_disk(run: &Run, fault: Fault, host: Host, lasts: u64) {
    let machine = || run.world.machine(host);
    if fault == Fault::FailedLogDir {
        let dir = pick(&LOG_DIRS);
        for call in [Call::Write, Call::Sync, Call::Open, Call::Rename] {
            let failure = disk::Fault::new(call).of(dir);
            machine().disk.inject(failure.sticky());
        }
    } else {
        let failure = disk::Fault::new(pick(&[Call::Sync, Call::Sync, Call::SyncDir, Call::Write]));
        let failure = failure.after(dice::range(0..5));
        let failure = failure.keeping_some(dice::range(0..u64::MAX));
        machine().disk.inject(failure);
    }
    machine().has_failing_disk = true;
    sleep_ms(lasts).await;
    machine().disk.clear_faults();
    // A directory that is offline comes back with a restart of the machine.
    if host == run.plan.unreliable && run.plan.has_log_dirs() {
        machine().cut_power();
    }
}

fn keep_down(run: &Run, host: Host, ms: u64) {
    let mut machine = run.world.machine(host);
    machine.down_until = machine.down_until.max(os::now() + ms);
}

/// A busy disk fails between two of its calls, in the middle of a step.
pub async fn lose_power(run: &Run, hosts: &[Host], down_ms: u64) {
    let waiting = sleep_ms(pick(&[0, 20, 500]));
    lose_power_during(run, hosts, (12, down_ms), waiting).await;
}

/// Each host loses power within so many calls of its disk, or else when `work` ends.
pub async fn lose_power_during<T>(
    run: &Run,
    hosts: &[Host],
    (calls, down_ms): (u64, u64),
    work: impl Future<Output = T>,
) -> T {
    let fail = |host: &Host| {
        keep_down(run, *host, dice::range(0..=down_ms));
        let disk = run.world.machine(*host).disk.clone();
        disk.lose_power_after(dice::range(0..calls));
        disk
    };
    let disks: Vec<_> = hosts.iter().map(fail).collect();
    let result = work.await;
    for (host, disk) in hosts.iter().zip(disks) {
        if !disk.is_without_power() {
            run.world.machine(*host).cut_power();
        }
    }
    result
}

/// The nodes stop, and start again, in any order.
async fn restart_all(run: &Run, down_ms: u64) {
    let mut hosts = run.plan.machines();
    while !hosts.is_empty() {
        let host = hosts.swap_remove(dice::range(0..hosts.len()));
        keep_down(run, host, dice::range(0..=down_ms));
        if dice::percent(30) {
            run.world.machine(host).kill();
        } else if let Some(process) = &run.world.machine(host).process {
            process.terminate();
        }
        sleep_ms(pick(&[0, 100, 1_000])).await;
    }
}

async fn impair(run: &Run, fault: Fault, host: Host, lasts: u64) {
    let mut others = run.plan.machines();
    others.extend(CLIENT_HOSTS.iter().filter(|_| dice::percent(30)));
    let share = pick(&[50, 100]);
    others.retain(|it| *it != host && dice::percent(share));
    let (out, back): (Vec<_>, Vec<_>) = others.iter().map(|it| ((host, *it), (*it, host))).unzip();
    let links = match fault {
        Fault::OneWayPartition => pick(&[out, back]),
        _ => [out, back].concat(),
    };
    let impairment = match fault {
        Fault::SlowLink => Impairment {
            is_cut: false,
            delay_ms: dice::range(0..pick(&[50, 700])),
            bytes_per_ms: pick(&[None, Some(5), Some(100)]),
        },
        _ => Impairment {
            is_cut: true,
            ..Impairment::default()
        },
    };
    trace::note(format_args!("{impairment:?} on {links:?}"));
    let number = run.world.net.lock().impair(links, impairment);
    sleep_ms(lasts).await;
    trace::note(format_args!("{fault:?} of node {host} ends"));
    run.world.net.lock().repair(number);
}

fn set_clock(run: &Run, host: Host, ahead_ms: i64) {
    run.world.machine(host).clock.0.store(ahead_ms, Relaxed);
    run.latest_clock.set(run.latest_clock.get().max(ahead_ms));
    run.clocks_jumped.set(true);
}

/// While the node is down, all clocks advance by days, twice: what the others mark for deletion
/// after the first jump, they delete after the second.
async fn be_away(run: &Run, host: Host, lasts: u64) {
    let third = 2_000 + lasts / 3;
    keep_down(run, host, 3 * third);
    run.world.machine(host).kill();
    for _ in 0..2 {
        sleep_ms(third).await;
        let jump = dice::range(DAY_MS..2 * DAY_MS);
        if run.latest_clock.get() + jump < DAYS_MAX * DAY_MS {
            run.clock.0.fetch_add(jump, Relaxed);
            for host in run.plan.machines() {
                let ahead = run.world.machine(host).clock.0.load(Relaxed);
                set_clock(run, host, ahead + jump);
            }
        }
    }
    sleep_ms(third).await;
}
