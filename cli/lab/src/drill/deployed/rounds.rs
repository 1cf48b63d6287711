//! The rounds of a drill on a deployed cluster. They stop as soon as anything else fails.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use ottla_client::v1::{ClusterView, DrillNode, InjectFaultRequest};
use ottla_client::{Drill, PartitionIndex};
use ottla_model::units::show_duration;
use ottla_views::drills::Round;
use ottla_views::observe;
use ottla_views::text::error_line;
use tokio::time::{Instant, sleep, timeout};

use super::{DeployedOptions, addresses, health_check, healthy_view, victims};
use crate::drill::direct::DirectWriters;
use crate::drill::impact::Impact;
use crate::drill::measure::RoundWatch;
use crate::drill::plan::led_by;
use crate::drill::rounds::{SETTLE, round_line};
use crate::drill::workload::Workload;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the cluster may seem degraded before a round, as it does while leaders move.
const READY_TIMEOUT: Duration = Duration::from_secs(10);
/// A controller that the active one has not heard for this long has failed.
const CONTROLLER_TIMEOUT_MS: i64 = 3_000;

pub struct Rounds<'a> {
    pub options: &'a DeployedOptions,
    pub drill: &'a Drill,
    pub is_interrupted: &'a AtomicBool,
    pub workload: &'a Workload,
    pub impact: &'a mut Impact,
    /// All nodes, as they were when the cluster was last healthy.
    pub processes: Vec<DrillNode>,
    pub done: Vec<Round>,
}

/// A fault that the cluster would accept now.
struct Ready {
    request: InjectFaultRequest,
    view: ClusterView,
    victims: Vec<i32>,
    nodes: Vec<DrillNode>,
}

impl Rounds<'_> {
    pub async fn run(&mut self) -> anyhow::Result<()> {
        for number in 1..=self.options.times {
            let outcome = self.round(number).await;
            let scene = &self.workload.scene;
            let mut round = scene.end_round(number);
            if let Some(round) = &mut round {
                round.healthy = round.healthy.filter(|_| outcome.is_ok());
                (self.options.progress)(&round_line(self.options.target, round, scene));
                self.impact.after_round().await;
            }
            self.done.extend(round);
            outcome.with_context(|| format!("round {number}"))?;
        }
        Ok(())
    }

    async fn round(&mut self, number: u32) -> anyhow::Result<()> {
        let Workload {
            client,
            load,
            scene,
            ..
        } = self.workload;
        if number > 1 {
            // A broker that has failed leads nothing until the next election of preferred leaders.
            let indexes = (0..).take(load.partitions).map(PartitionIndex);
            let partitions = indexes.map(|index| (load.topic.clone(), index));
            client.admin().elect_leaders(partitions.collect()).await?;
        }
        sleep(SETTLE).await;
        let ready = retry(READY_TIMEOUT, || self.ready()).await?;
        self.check_processes(ready.nodes, &[])?;
        let led = |id: &i32| led_by(*id, &ready.view, &load.topic);
        let affected: BTreeSet<usize> = ready.victims.iter().flat_map(led).collect();
        let brokers = addresses(&ready.view).into_iter();
        let (failing, others): (Vec<_>, Vec<_>) =
            brokers.partition(|(id, _)| ready.victims.contains(id));
        let direct = self.direct_writers(failing.first(), &affected).await?;
        let (_, through) = others.first().context("the cluster has no other broker")?;
        if self.is_interrupted.load(Ordering::Relaxed) {
            bail!("it was interrupted before the fault");
        }
        let sent = scene.now();
        let fault = self.drill.inject(through.clone(), ready.request).await?;
        // The fault comes no earlier, so no time is reported shorter than it was.
        let begins = sent + Duration::from_micros(fault.begins_in_us.into());
        let duration = Duration::from_millis(fault.duration_ms.into());
        let victims = victims(&fault);
        let watch = RoundWatch::new(self.options.target, victims.clone(), begins, affected);
        scene.begin_round(watch.scheduled(Some(duration).filter(|it| !it.is_zero())));
        let recovering = async {
            sleep((begins + duration).since(scene.now())).await;
            retry(self.options.healthy_timeout, || self.recovered()).await
        };
        let nodes = tokio::select! {
            nodes = recovering => nodes.with_context(|| {
                format!("not healthy after {}", show_duration(self.options.healthy_timeout))
            })?,
            id = self.bystander(&victims) => bail!("node {id} has failed, and is no victim"),
        };
        if let Some(direct) = direct {
            direct.stop().await;
        }
        self.check_processes(nodes, if duration.is_zero() { &victims } else { &[] })
    }

    async fn ready(&self) -> anyhow::Result<Ready> {
        let view = healthy_view(&self.workload.client).await?;
        let request = self.options.request(&self.options.candidates(&view)?[0]);
        let fault = self.drill.validate(request.clone()).await?;
        Ok(Ready {
            request,
            view,
            victims: victims(&fault),
            nodes: fault.nodes,
        })
    }

    /// Writers that keep to a victim which goes on while the others replace it.
    async fn direct_writers(
        &self,
        victim: Option<&(i32, String)>,
        partitions: &BTreeSet<usize>,
    ) -> anyhow::Result<Option<DirectWriters>> {
        let goes_on = self.options.target.has_duration();
        let Some((_, address)) = victim.filter(|_| goes_on && !partitions.is_empty()) else {
            return Ok(None);
        };
        let (config, load) = (self.workload.client.config().clone(), &self.workload.load);
        let (address, partitions) = (address.clone(), partitions.clone());
        let started = DirectWriters::start(config, address, load, partitions, &self.workload.scene);
        Ok(Some(started.await?))
    }

    /// All nodes, once the failover is complete and the cluster is healthy.
    async fn recovered(&self) -> anyhow::Result<Vec<DrillNode>> {
        if let Some(missing) = self.workload.scene.round_misses() {
            bail!("{missing}");
        }
        healthy_view(&self.workload.client).await?;
        // Last, because each such call is in the audit log.
        Ok(self.drill.validate(health_check()).await?.nodes)
    }

    /// Ends when a node has failed that is no victim.
    async fn bystander(&self, victims: &[i32]) -> i32 {
        loop {
            sleep(5 * POLL_INTERVAL).await;
            let quorum = observe::quorum(&self.workload.client).await;
            let voters = quorum.into_iter().flat_map(|it| it.voters);
            let silent = voters.filter(|it| it.last_contact_ms >= Some(CONTROLLER_TIMEOUT_MS));
            let controller = silent.map(|it| it.node_id).find(|id| !victims.contains(id));
            if let Some(id) = self.workload.scene.bystander().or(controller) {
                return id;
            }
        }
    }

    /// Notices a node that was restarted too quickly for anything else to tell.
    fn check_processes(&mut self, now: Vec<DrillNode>, crashed: &[i32]) -> anyhow::Result<()> {
        let before = std::mem::replace(&mut self.processes, now);
        let runs = |node: &DrillNode| {
            self.processes
                .iter()
                .any(|it| it.process_id == node.process_id)
        };
        let mut others = before.iter().filter(|it| !crashed.contains(&it.node_id));
        match others.find(|it| !runs(it)) {
            Some(node) => bail!("node {} has restarted, but not by the drill", node.node_id),
            None => Ok(()),
        }
    }
}

/// Repeats a check until it passes. After `limit`, fails with its last reason.
async fn retry<T, F>(limit: Duration, check: impl Fn() -> F) -> anyhow::Result<T>
where
    F: Future<Output = anyhow::Result<T>>,
{
    let started = Instant::now();
    let mut reason = "the cluster does not respond".to_owned();
    loop {
        match timeout(limit.saturating_sub(started.elapsed()), check()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => reason = error_line(error.as_ref()),
            Err(_) => {}
        }
        if started.elapsed() >= limit {
            return Err(anyhow!(reason));
        }
        sleep(POLL_INTERVAL).await;
    }
}
