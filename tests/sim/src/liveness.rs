//! Progress while a fault stays (I17). All machines get slow disks and links, and one machine fails
//! for good. The others must elect a controller, and take records and commits, within a bound.

use std::rc::Rc;

use futures::future::join_all;

use crate::check::Partition;
use crate::clients::commits::Committer;
use crate::clients::{Client, metadata};
use crate::heal::{self, Check};
use crate::run::Run;
use crate::world::dice::{self, pick};
use crate::world::net::{Host, Impairment};
use crate::world::trace::{self, require};
use crate::world::{os, sleep_ms};

/// How long the active controller must stay, on top of the time of the first writes.
const STABLE_MS: u64 = 5_000;
/// The most terms that a failover may take.
const TERMS_MAX: u64 = 3;
const POLL_MS: u64 = 100;
const SLOW_ROUND_TRIP_MS: u64 = 800;

/// What every machine has during this phase.
#[derive(Debug, Clone, Copy)]
struct Hardware {
    sync_ms: u64,
    round_trip_ms: u64,
}

impl Hardware {
    /// Up to syncs of a second and round trips of 300 ms, for the default settings. A seed with
    /// shorter timeouts gets hardware that is as much faster.
    fn draw(run: &Run) -> Hardware {
        let settings = &run.plan.settings;
        let sync_ms = pick(&[1, 30, 100, 300, 1_000]);
        let round_trip_ms = pick(&[0, 20, 100, 300]);
        Hardware {
            sync_ms: sync_ms.min(settings.replica_lag_ms / 10),
            round_trip_ms: round_trip_ms.min(settings.session_timeout_ms / 10),
        }
    }

    /// One sync, with the rare delays of the seed.
    fn worst_sync_ms(self, run: &Run) -> u64 {
        self.sync_ms + run.plan.timing.disk.rare + run.plan.timing.thread.rare
    }

    /// One round trip and one sync, with the usual delays of the seed.
    fn step_ms(self, run: &Run) -> u64 {
        let (timing, latency) = (run.plan.timing, run.plan.latency);
        let usual = 2 * (latency.usual + timing.disk.usual + timing.thread.usual);
        self.sync_ms + self.round_trip_ms + usual
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LastingFault {
    Kill,
    PowerLoss,
    Pause,
    Isolation,
    SlowDisk,
    HungDisk,
    SlowLink,
}

impl LastingFault {
    pub const ALL: [LastingFault; 7] = [
        LastingFault::Kill,
        LastingFault::PowerLoss,
        LastingFault::Pause,
        LastingFault::Isolation,
        LastingFault::SlowDisk,
        LastingFault::HungDisk,
        LastingFault::SlowLink,
    ];

    fn degrades(self) -> bool {
        matches!(self, Self::SlowDisk | Self::HungDisk | Self::SlowLink)
    }

    /// A slow link must be far slower than the others, and still fit into the session timeout.
    fn draw(run: &Run, hardware: Hardware) -> LastingFault {
        let fits = hardware.round_trip_ms <= 20 && run.plan.settings.session_timeout_ms >= 3_000;
        let mut all = LastingFault::ALL.to_vec();
        all.retain(|it| *it != LastingFault::SlowLink || fits);
        pick(&all)
    }
}

/// Runs the phase in a healthy cluster. Its faults have ended when this returns.
pub async fn check(run: &Rc<Run>) {
    let hardware = Hardware::draw(run);
    trace::note(format_args!("all machines get {hardware:?}"));
    let nodes = run.plan.nodes();
    let before = await_active(run, &nodes, heal::TIMEOUT_MS).await;
    let delay = Impairment {
        delay_ms: hardware.round_trip_ms / 2,
        ..Impairment::default()
    };
    let links = links(&nodes, |_, _| true);
    let mut impairments = vec![run.world.net.lock().impair(links, delay)];
    for host in &nodes {
        run.world.machine(*host).set_sync_ms(hardware.sync_ms);
    }
    makes_progress(run, &nodes, hardware).await;
    sleep_ms(STABLE_MS).await;
    let after = await_active(run, &nodes, 0).await;
    require!(
        "I17",
        before == after,
        "on {hardware:?} the active controller and its term changed from {before:?} to {after:?}"
    );
    if let Some(victim) = choose_victim(run, after.0).await {
        let fault = LastingFault::draw(run, hardware);
        impairments.extend(inflict(run, hardware, fault, victim));
        let others: Vec<Host> = nodes.iter().copied().filter(|it| *it != victim).collect();
        if fault.degrades() {
            steps_aside(run, &others, hardware, victim).await;
        }
        fails_over(run, &others, hardware, fault, after.1).await;
        makes_progress(run, &others, hardware).await;
        let mut machine = run.world.machine(victim);
        (machine.down_until, machine.paused_until) = (0, 0);
        machine.set_disk_hung(false);
    }
    for number in impairments {
        run.world.net.lock().repair(number);
    }
    for host in nodes {
        run.world.machine(host).set_sync_ms(0);
    }
}

fn links(nodes: &[Host], accepts: impl Fn(Host, Host) -> bool) -> Vec<(Host, Host)> {
    let from = |from: Host| nodes.iter().map(move |to| (from, *to));
    let all = nodes.iter().copied().flat_map(from);
    all.filter(|(from, to)| from != to && accepts(*from, *to))
        .collect()
}

/// Mostly the active controller. `None` if the quorum needs every machine.
async fn choose_victim(run: &Rc<Run>, active: Host) -> Option<Host> {
    let mut client = Client::new(run);
    client.timeout_ms = heal::REQUEST_TIMEOUT_MS;
    let mut voters = Vec::new();
    heal::until("I17", async || {
        heal::is_healed(&mut client).await?;
        let quorum = metadata::quorum(&mut client).await;
        let quorum = quorum.map_err(|_| "no controller is active")?;
        voters = Vec::from_iter(quorum.current_voters.iter().map(|it| it.replica_id));
        Ok(())
    })
    .await;
    let mut nodes = run.plan.nodes();
    nodes.retain(|it| voters.len() >= 3 || !voters.contains(&i32::from(*it)));
    match nodes.contains(&active) && dice::percent(70) {
        true => Some(active),
        false => (!nodes.is_empty()).then(|| pick(&nodes)),
    }
}

/// Returns the number of the impairment, if the fault is one.
fn inflict(run: &Run, hardware: Hardware, fault: LastingFault, victim: Host) -> Option<u64> {
    trace::count(&format!("lasting fault: {fault:?}"));
    trace::note(format_args!("{fault:?} of node {victim}, for good"));
    let mut machine = run.world.machine(victim);
    match fault {
        LastingFault::Kill => machine.kill(),
        LastingFault::PowerLoss => machine.cut_power(),
        LastingFault::Pause => machine.paused_until = u64::MAX,
        LastingFault::SlowDisk => machine.set_sync_ms(500 + 10 * hardware.worst_sync_ms(run)),
        LastingFault::HungDisk => machine.set_disk_hung(true),
        LastingFault::Isolation | LastingFault::SlowLink => {
            let is_cut = fault == LastingFault::Isolation;
            let impairment = Impairment {
                is_cut,
                delay_ms: if is_cut { 0 } else { SLOW_ROUND_TRIP_MS / 2 },
                ..Impairment::default()
            };
            let links = links(&run.plan.nodes(), |from, to| from == victim || to == victim);
            return Some(run.world.net.lock().impair(links, impairment));
        }
    }
    machine.down_until = u64::MAX;
    None
}

/// A degraded node stops being the active controller, and leaves every ISR.
async fn steps_aside(run: &Rc<Run>, others: &[Host], hardware: Hardware, victim: Host) {
    let within_ms = 8_000 + 10 * (hardware.worst_sync_ms(run) + hardware.step_ms(run));
    let deadline = os::now() + within_ms;
    await_active(run, others, within_ms).await;
    let mut client = Client::new(run).through(others);
    loop {
        let broker = client.any_broker();
        let left = metadata::topics(&mut client, broker).await.map(|topics| {
            let mut partitions = topics.into_iter().flat_map(|it| it.partitions);
            partitions.find(|it| it.isr_nodes.contains(&victim.into()))
        });
        if matches!(left, Ok(None)) {
            return;
        }
        require!(
            "I17",
            os::now() < deadline,
            "node {victim} has not stepped aside after {within_ms} ms on {hardware:?}: {left:?}"
        );
        sleep_ms(2 * POLL_MS).await;
    }
}

/// A killed controller is replaced within a second plus ten round trips and ten syncs. A silent
/// one takes another second, for its lease.
async fn fails_over(run: &Run, hosts: &[Host], hardware: Hardware, fault: LastingFault, term: u64) {
    let base_ms = if fault == LastingFault::Kill {
        1_000
    } else {
        2_000
    };
    let (_, new_term) = await_active(run, hosts, base_ms + 10 * hardware.step_ms(run)).await;
    require!(
        "I17",
        new_term <= term + TERMS_MAX,
        "on {hardware:?} the failover went from term {term} to {new_term}"
    );
}

/// The active controller among these hosts, and its term.
async fn await_active(run: &Run, hosts: &[Host], within_ms: u64) -> (Host, u64) {
    let term_if_active = |host: &Host| {
        let metrics = run.world.machine(*host).process.as_ref()?.metrics()?;
        let value = |name| metrics.lines().find_map(|it| it.strip_prefix(name));
        let term = value("ottla_controller_epoch ")?.parse().ok()?;
        (value("ottla_controller_active ")? == "1").then_some((*host, term))
    };
    let deadline = os::now() + within_ms;
    loop {
        let active = hosts.iter().filter_map(term_if_active);
        if let Some(active) = active.max_by_key(|(_, term)| *term) {
            return active;
        }
        require!(
            "I17",
            os::now() < deadline,
            "none of the nodes {hosts:?} is the active controller after {within_ms} ms"
        );
        sleep_ms(POLL_MS).await;
    }
}

/// Every partition takes a record and a commit, through the brokers among these hosts.
async fn makes_progress(run: &Rc<Run>, hosts: &[Host], hardware: Hardware) {
    let step_ms = hardware.step_ms(run);
    // A silent broker is fenced after its session, which a new controller begins again.
    let within_ms = 15_000 + 2 * run.plan.settings.session_timeout_ms + 50 * step_ms;
    let deadline = os::now() + within_ms;
    let partitions = run.topics.borrow().live().to_vec();
    let each = partitions.into_iter().map(async |partition| {
        loop {
            let mut client = Client::new(run).through(hosts);
            client.timeout_ms = 2_000 + 10 * step_ms;
            let Err(why) = writes_and_commits(&mut client, partition).await else {
                return;
            };
            require!(
                "I17",
                os::now() < deadline,
                "{why}, for {within_ms} ms on {hardware:?} with the nodes {hosts:?}"
            );
            sleep_ms(2 * POLL_MS).await;
        }
    });
    join_all(each).await;
}

async fn writes_and_commits(client: &mut Client, partition: Partition) -> Check {
    heal::takes_records(client, partition).await?;
    let committed = Committer::new("liveness").commit(client, partition).await;
    committed.map_err(|failure| format!("no offset of {partition:?} is committed: {failure:?}"))
}
