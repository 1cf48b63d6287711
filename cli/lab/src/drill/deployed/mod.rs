//! A drill on a deployed cluster, whose nodes inflict the faults on themselves: its plan, its lease
//! and its report.

mod choice;
mod rounds;

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ottla_client::v1::{ClusterView, InjectFaultRequest, InjectFaultResponse};
use ottla_client::{Client, ClientConfig, Drill, ErrorCode, NewTopic, NodeId};
use ottla_model::drill::{DELAY, LEASE, named, topic_name};
use ottla_model::units::show_duration;
use ottla_proto::convert::endpoint_text;
use ottla_proto::drill::millis;
use ottla_views::clock::now_ms;
use ottla_views::drills::Target;
use ottla_views::observe;
use ottla_views::text::{counted, error_line};
use serde::Serialize;

use super::impact::{CLIENT_ID, Impact};
use super::load::Load;
use super::report::{Deployment, Report};
use super::workload::{Workload, delete};
use crate::Progress;
use crate::error::usage;
pub use choice::Choice;
use rounds::Rounds;

#[derive(Debug, Clone)]
pub struct DeployedOptions {
    pub target: Target,
    pub times: u32,
    pub slo: Option<Duration>,
    pub rate: u32,
    /// What fails in every round, if the rounds are not to choose.
    pub named: Option<Choice>,
    /// Of a fault other than a crash.
    pub duration: Option<Duration>,
    /// How long the cluster may take to be healthy after a fault.
    pub healthy_timeout: Duration,
    pub progress: Progress,
}

impl DeployedOptions {
    fn request(&self, choice: &Choice) -> InjectFaultRequest {
        // 0 would ask for the default.
        let duration_ms = self.duration.map_or(0, |it| millis(it).max(1));
        choice.request(self.target, duration_ms)
    }

    fn candidates(&self, view: &ClusterView) -> anyhow::Result<Vec<Choice>> {
        choice::candidates(self.target, self.named.as_ref(), view)
    }
}

/// What a drill is going to do.
#[derive(Debug, Clone, Serialize)]
pub struct DrillPlan {
    pub cluster_id: String,
    pub target: Target,
    pub times: u32,
    /// The nodes that fail in the first round.
    pub first_victims: Vec<i32>,
    /// All nodes that may fail in some round.
    pub possible_victims: Vec<i32>,
    /// Of a fault other than a crash.
    pub duration_ms: Option<u32>,
    pub topic: String,
    pub partitions: usize,
    pub rate: u32,
}

impl DrillPlan {
    /// What happens in each round.
    pub fn fault(&self) -> String {
        let lasts = Duration::from_millis(self.duration_ms.unwrap_or(0).into());
        let (lasts, delay) = (show_duration(lasts), show_duration(DELAY));
        match self.target {
            Target::Pause => format!("a broker is silent towards nodes and clients for {lasts}"),
            Target::Isolate => format!("a broker is cut off from the other nodes for {lasts}"),
            Target::SlowDisk => format!("each sync of a broker takes {delay} longer for {lasts}"),
            Target::HungDisk => format!("no sync of a broker returns for {lasts}"),
            Target::SlowLink => format!("a broker hears the other nodes {delay} late for {lasts}"),
            Target::Controller => "the active controller exits; its supervisor restarts it".into(),
            Target::Rack => "all nodes of a rack exit; their supervisors restart them".into(),
            _ => "a broker exits; its supervisor restarts it".into(),
        }
    }

    pub fn text(&self) -> String {
        let nodes = |ids: &[i32]| named(&Vec::from_iter(ids.iter().copied().map(NodeId)));
        let fault = self.fault();
        let later = match self.possible_victims == self.first_victims {
            true => String::new(),
            false => format!(" first, then any of {}", nodes(&self.possible_victims)),
        };
        format!(
            "plan for the cluster {}:\n  fault:   {fault}\n  victims: {}{later}\n  rounds:  {}, \
             each once the cluster is healthy\n  load:    {} records/s over gRPC and Kafka's \
             protocol, in the new topic {} ({})\n  checked: the quorum and min.insync.replicas \
             hold\n",
            self.cluster_id,
            nodes(&self.first_victims),
            self.times,
            self.rate,
            self.topic,
            counted(self.partitions, "partition"),
        )
    }
}

/// A drill that the cluster would accept. Nothing has changed yet.
pub struct DeployedDrill {
    pub plan: DrillPlan,
    options: DeployedOptions,
    client: Client,
    id: u64,
    topic: NewTopic,
    view: ClusterView,
    checked: InjectFaultResponse,
}

impl DeployedDrill {
    /// Has the cluster check every fault that a round may choose.
    pub async fn plan(
        config: ClientConfig,
        options: DeployedOptions,
    ) -> anyhow::Result<DeployedDrill> {
        let target = options.target;
        if !target.has_successor() {
            return Err(usage(format_args!(
                "the drill {} runs only on clusters of `ottla dev`; omit --bootstrap",
                target.name()
            )));
        }
        let client_id = CLIENT_ID.to_owned();
        let client = Client::connect(ClientConfig {
            client_id,
            ..config
        })
        .await?;
        let id = rand::random_range(1..1 << 48);
        let drill = client.drill(id);
        let checked = drill.validate(health_check()).await?;
        let view = healthy_view(&client).await?;
        let mut candidates = options.candidates(&view)?;
        if options.times == 1 {
            candidates.truncate(1);
        }
        let mut faults = Vec::new();
        for choice in &candidates {
            let fault = drill.validate(options.request(choice)).await;
            faults.push(match faults.is_empty() {
                true => fault?,
                false => fault.context("a later round may choose this fault")?,
            });
        }
        let topic = choice::topic(topic_name(id), &view);
        let validate_only = true;
        let creation = NewTopic {
            validate_only,
            ..topic.clone()
        };
        let created = client.admin().create_topic(creation).await;
        created.context("the drill needs a topic of its own")?;
        let mut possible_victims: Vec<i32> = faults.iter().flat_map(victims).collect();
        possible_victims.sort_unstable();
        let plan = DrillPlan {
            cluster_id: view.cluster_id.clone(),
            target,
            times: options.times,
            first_victims: victims(&faults[0]),
            possible_victims,
            duration_ms: Some(faults[0].duration_ms).filter(|it| *it > 0),
            topic: topic.name.clone(),
            partitions: usize::try_from(topic.partitions.unwrap_or(0))?,
            rate: options.rate,
        };
        Ok(DeployedDrill {
            plan,
            options,
            client,
            id,
            topic,
            view,
            checked,
        })
    }

    /// Runs the drill. Once `is_interrupted` is set, it injects no further fault. If it is
    /// dropped, the cluster ends the lease and deletes the topic.
    pub async fn run(self, is_interrupted: &AtomicBool) -> anyhow::Result<Report> {
        let drill = self.client.drill(self.id);
        drill.begin().await?;
        let report = tokio::select! {
            report = self.drill(&drill, is_interrupted) => report,
            error = keep_lease(&drill) => return Err(error),
        };
        if let Err(error) = drill.end().await {
            (self.options.progress)(&format!(
                "the drill's lease is left to expire, which deletes its topic: {error}"
            ));
        }
        report
    }

    async fn drill(&self, drill: &Drill, is_interrupted: &AtomicBool) -> anyhow::Result<Report> {
        let (client, options, started_ms) = (&self.client, &self.options, now_ms());
        client.admin().create_topic(self.topic.clone()).await?;
        let load = Load {
            run: self.id,
            topic: self.topic.name.clone(),
            partitions: self.plan.partitions,
            grpc_partitions: self.plan.partitions / 2,
            rate: options.rate,
        };
        let workload = Workload::start(client, load, addresses(&self.view)).await;
        if workload.is_err() {
            delete(client, &self.topic.name, options.progress).await;
        }
        let workload = workload?;
        let mut impact = Impact::begin(client).await;
        let mut rounds = Rounds {
            options,
            drill,
            is_interrupted,
            workload: &workload,
            impact: &mut impact,
            processes: self.checked.nodes.clone(),
            done: Vec::new(),
        };
        let stopped = rounds.run().await.err().map(|it| error_line(it.as_ref()));
        let rounds = rounds.done;
        if let Some(reason) = &stopped {
            (options.progress)(&format!("the drill stops: {reason}"));
        }
        let (clients, groups) = impact.end().await;
        let report = workload.audit(options.target, rounds, options.slo, options.progress);
        let report = report.await.with_context(|| {
            let topic = &self.topic.name;
            format!("the records could not be audited; the topic {topic} is kept")
        })?;
        let deployment = Deployment {
            cluster_id: self.plan.cluster_id.clone(),
            drill_id: format!("{:x}", self.id),
            user: Some(self.checked.principal.clone()).filter(|it| !it.is_empty()),
            started_ms,
            ended_ms: now_ms(),
            nodes: self.checked.nodes.iter().map(|it| it.node_id).collect(),
            plan: self.plan.clone(),
            stopped,
            clients,
            groups,
        };
        Ok(Report {
            deployment: Some(deployment),
            ..report
        })
    }
}

/// Ends when the lease has expired.
async fn keep_lease(drill: &Drill) -> anyhow::Error {
    loop {
        tokio::time::sleep(LEASE / 4).await;
        match drill.renew().await {
            Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => {
                return anyhow::anyhow!("the drill's lease has expired, and its topic is deleted");
            }
            Err(error) => tracing::debug!(%error, "the drill's lease was not renewed"),
            Ok(()) => {}
        }
    }
}

/// A fault of no node: valid if the cluster is healthy, and no other drill runs.
fn health_check() -> InjectFaultRequest {
    Choice::Rack(String::new()).request(Target::Broker, 0)
}

/// Adds what only clients can tell, such as an unreachable broker, to the controller's check.
async fn healthy_view(client: &Client) -> anyhow::Result<ClusterView> {
    let look = observe::look_without_warnings(client).await?;
    let findings: Vec<&str> = look.verdict.findings.iter().map(|it| &*it.text).collect();
    ensure!(
        look.verdict.healthy,
        "the cluster is degraded: {}; a drill needs a healthy cluster",
        findings.join("; ")
    );
    Ok(look.view)
}

fn victims(fault: &InjectFaultResponse) -> Vec<i32> {
    let failing = fault.nodes.iter().filter(|it| it.fails);
    failing.map(|it| it.node_id).collect()
}

/// The ids and addresses of the brokers.
fn addresses(view: &ClusterView) -> Vec<(i32, String)> {
    let brokers = view.brokers.iter();
    let address = |it: &ottla_client::v1::BrokerView| {
        Some((it.node_id, endpoint_text(it.client_endpoint.as_ref()?)))
    };
    brokers.filter_map(address).collect()
}
