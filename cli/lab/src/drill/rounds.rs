//! The rounds of a drill: in each, something fails while records are written and read. It ends when
//! the cluster is healthy again.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context as _;
use ottla_client::Client;
use ottla_model::ErrorCode;
use ottla_model::units::show_measured as show;
use ottla_views::drills::{Round, Target};
use ottla_views::observe::{self, Expected};
use ottla_views::text::{counted, joined, or_dash};
use tokio::time::{Instant, sleep, sleep_until};

use super::direct::DirectWriters;
use super::journal::Journal;
use super::kill::{HEALTHY_PATIENCE, Victims};
use super::load::Load;
use super::measure::RoundWatch;
use super::plan::{Nodes, Plan};
use super::readback::read_all;
use super::run::DrillOptions;
use super::scene::Scene;
use crate::error::timed_out;

/// How often a condition is checked. Events carry their own times, so this does not affect the
/// measurements.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);
/// The pause before each failure.
pub const SETTLE: Duration = Duration::from_millis(500);
/// How much longer than its session a node is paused or cut off.
const BEYOND_SESSION: Duration = Duration::from_secs(2);
/// How long a disk stays full after everything was read.
const FULL_FOR: Duration = Duration::from_secs(2);

/// The rounds of a drill, while records are written and read.
pub struct Rounds<'a> {
    pub options: &'a DrillOptions,
    pub victims: &'a mut Victims,
    pub journal: &'a mut Journal,
    pub client: &'a Client,
    pub load: &'a Load,
    pub scene: &'a Scene,
}

impl Rounds<'_> {
    pub async fn run(&mut self) -> anyhow::Result<Vec<Round>> {
        let mut rounds = Vec::new();
        for number in 1..=self.options.times {
            let round = self.round(number).await;
            let round = round.map_err(|error| error.context(format!("round {number}")))?;
            (self.options.callbacks.progress)(&round_line(self.options.target, &round, self.scene));
            rounds.push(round);
        }
        Ok(rounds)
    }

    async fn round(&mut self, number: u32) -> anyhow::Result<Round> {
        let (scene, target) = (self.scene, self.options.target);
        self.victims.wait_healthy().await?;
        sleep(SETTLE).await;
        let look = observe::look(self.client, Expected::default()).await?;
        let plan = Plan::new(target, &look.view, &self.load.topic, &self.victims.ids());
        let plan = plan.context(
            "there is no node to choose: no controller is active, or no partition has a leader",
        )?;
        let direct = self.direct_writers(&plan).await?;
        let (victims, affected) = (Vec::from_iter(plan.victim()), plan.affected.clone());
        scene.begin_round(RoundWatch::new(target, victims, scene.now(), affected));
        match plan.nodes {
            Nodes::One(victim) => self.fail(victim, number).await?,
            Nodes::All(order) if target == Target::Rolling => self.restart_each(&order).await?,
            Nodes::All(order) => self.kill_all(&order, number).await?,
        }
        self.victims.wait_healthy().await?;
        if let Some(direct) = direct {
            direct.stop().await;
        }
        let round = scene
            .end_round(number)
            .context("the round was never begun")?;
        self.journal.round(Some(round.clone()));
        Ok(round)
    }

    /// Starts writers that keep to the victim, if it goes on while others count it as failed.
    async fn direct_writers(&self, plan: &Plan) -> anyhow::Result<Option<DirectWriters>> {
        let goes_on = matches!(
            self.options.target,
            Target::Pause | Target::Isolate | Target::FullDisk
        );
        let manifest = self.victims.manifest();
        let victim = plan.victim().filter(|_| goes_on);
        let victim = victim.and_then(|id| manifest.node(id)?.client.as_ref());
        let Some(address) = victim.map(ToString::to_string) else {
            return Ok(None);
        };
        let partitions: BTreeSet<usize> = plan.affected.clone();
        let config = self.victims.client()?;
        let started = DirectWriters::start(config, address, self.load, partitions, self.scene);
        Ok(Some(started.await?))
    }

    /// Has one node fail, and ends the failure even if the cluster did not recover from it.
    async fn fail(&mut self, victim: i32, number: u32) -> anyhow::Result<()> {
        let target = self.options.target;
        let recovered = match target {
            Target::Pause | Target::Isolate => {
                let timeout = self.victims.session_timeout(victim)?;
                let until = Instant::now() + timeout + BEYOND_SESSION;
                let mut paused = None;
                match target {
                    Target::Pause => paused = Some(self.victims.pause(victim)?),
                    _ => self.victims.cut_off(victim)?,
                }
                self.scene.victim_failed();
                let recovered = self.recovered(number).await;
                sleep_until(until).await;
                match target {
                    Target::Pause => drop(paused),
                    _ => self.victims.reconnect()?,
                }
                self.scene.victim_returned();
                recovered
            }
            Target::FullDisk => {
                self.victims.fill_disk(victim)?;
                let read = self.read_from_full_disk().await;
                self.victims.empty_disk(victim)?;
                self.scene.victim_returned();
                read?;
                self.recovered(number).await
            }
            _ => {
                self.victims.kill(victim).await?;
                self.scene.victim_failed();
                let recovered = self.recovered(number).await;
                let restarted = self.restart(&[victim]).await;
                recovered.and(restarted)
            }
        };
        recovered.map_err(|error| match self.scene.round_misses() {
            Some(missing) => {
                let what = happened(target);
                error.context(format!("node {victim} was {what}, and {missing}"))
            }
            None => error,
        })
    }

    /// Waits until writes are refused because the disk is full, and then reads everything.
    async fn read_from_full_disk(&self) -> anyhow::Result<()> {
        let scene = self.scene;
        let refused = || scene.was_refused_with(ErrorCode::DiskFull.name());
        let refused = wait_until(HEALTHY_PATIENCE, refused).await;
        refused.map_err(|error| error.context("no write was refused although the disk is full"))?;
        let read = read_all(self.client, self.load).await;
        read.context("reads do not go on while the disk is full")?;
        sleep(FULL_FOR).await;
        Ok(())
    }

    /// Restarts the nodes one by one, each when all others are healthy.
    async fn restart_each(&mut self, order: &[i32]) -> anyhow::Result<()> {
        for id in order {
            self.victims.wait_healthy().await?;
            self.victims.stop(*id).await?;
            self.restart(&[*id]).await?;
        }
        self.scene.victim_failed();
        Ok(())
    }

    async fn kill_all(&mut self, order: &[i32], number: u32) -> anyhow::Result<()> {
        self.victims.kill_all().await?;
        self.scene.victim_failed();
        self.restart(order).await?;
        self.recovered(number).await.map_err(|error| {
            let missing = self.scene.round_misses().unwrap_or_default();
            error.context(format!("all nodes were killed, and {missing}"))
        })
    }

    /// Starts nodes again, and waits until those that are controllers vote.
    async fn restart(&mut self, nodes: &[i32]) -> anyhow::Result<()> {
        let since = Instant::now();
        for id in nodes {
            self.victims.restart(*id).await?;
        }
        for id in nodes {
            self.victims.wait_voting(self.client, *id, since).await?;
        }
        Ok(())
    }

    /// Waits until the round has only the cluster's health left to wait for.
    async fn recovered(&mut self, number: u32) -> anyhow::Result<()> {
        let (scene, journal) = (self.scene, &mut *self.journal);
        wait_until(HEALTHY_PATIENCE, || {
            let is_complete = scene.round_misses().is_none();
            journal.round(scene.round_so_far(number));
            is_complete
        })
        .await
    }
}

/// What happened to the nodes that failed.
fn happened(target: Target) -> &'static str {
    match target {
        Target::Controller | Target::Broker | Target::AllNodes | Target::Rack => "killed",
        Target::Pause => "paused",
        Target::Isolate => "cut off",
        Target::SlowDisk => "slow disk",
        Target::HungDisk => "hung disk",
        Target::SlowLink => "slow link",
        Target::FullDisk => "out of disk space",
        Target::Rolling => "restarted",
    }
}

/// The progress message after a round.
pub fn round_line(target: Target, round: &Round, scene: &Scene) -> String {
    let what = happened(target);
    let failed = match &round.victims[..] {
        [] => format!("{what}: all nodes"),
        [id] if target.kills_one() => format!("{what} {} {id}", target.name()),
        [id] => format!("{what}: node {id}"),
        ids => format!("{what}: nodes {}", joined(ids)),
    };
    let shown = |duration: Option<Duration>| or_dash(duration.map(show));
    format!(
        "round {}: {failed}, failover after {}, longest write pause {}, healthy after {}; {} \
         acknowledged so far",
        round.round,
        shown(round.objective()),
        shown(round.write_pause),
        shown(round.healthy),
        counted(scene.acknowledged_records(), "record"),
    )
}

pub async fn wait_until(at_most: Duration, mut holds: impl FnMut() -> bool) -> anyhow::Result<()> {
    let deadline = Instant::now() + at_most;
    while !holds() {
        if Instant::now() >= deadline {
            return Err(timed_out(format_args!("timed out after {}", show(at_most))));
        }
        sleep(LOOK_INTERVAL).await;
    }
    Ok(())
}
