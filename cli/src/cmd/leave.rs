//! `ottla broker drain`, `undrain` and `decommission`: brokers that are emptied.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use ottla_client::Client;
use ottla_client::v1::{PlanReassignmentRequest, PlanReassignmentResponse};
use ottla_model::NodeId;
use ottla_model::units::show_bytes_about;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::args::RequestArgs;
use crate::cmd::reassign::{name, print_plan};
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, counted};
use crate::session;

/// How often the cluster is asked how far it is.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How often progress is printed.
const TELL_INTERVAL: Duration = Duration::from_secs(5);
/// How long an empty broker may keep running before the command gives up.
const STOP_PATIENCE: Duration = Duration::from_secs(3600);

#[derive(Debug, Args)]
pub struct LeaveArgs {
    /// The broker's node id
    id: i32,
    /// Only show which partitions would move
    #[arg(long)]
    dry_run: bool,
    /// Do not wait until the broker is empty
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct DecommissionArgs {
    /// The broker's node id
    id: i32,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct StayArgs {
    /// The broker's node id
    id: i32,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Serialize)]
struct State {
    id: i32,
    draining: bool,
    /// The replicas that the broker still has.
    replicas: usize,
}

/// Runs `ottla broker drain`.
pub async fn drain(args: LeaveArgs) -> CommandResult {
    let LeaveArgs {
        id,
        dry_run,
        no_wait,
        request,
    } = args;
    let client = session::open(&request).await?;
    let plan = plan(&client, id).await?;
    if dry_run {
        return print_plan(request.output.output, &plan.0.moves);
    }
    plan.tell(id);
    client.admin().drain_broker(NodeId(id), false).await?;
    if !no_wait {
        empty(&client, id).await?;
    }
    let replicas = look(&client, id).await?.replicas;
    let state = State {
        id,
        draining: true,
        replicas,
    };
    Ok(output::print(
        request.output.output,
        &state,
        |state| match state.replicas {
            0 => format!("broker {id} is empty\n"),
            left => format!("leaving broker {id}: {}\n", counted(left, "replica")),
        },
    )?)
}

/// Runs `ottla broker undrain`.
pub async fn undrain(args: StayArgs) -> CommandResult {
    let StayArgs { id, request } = args;
    let client = session::open(&request).await?;
    client.admin().drain_broker(NodeId(id), true).await?;
    let replicas = look(&client, id).await?.replicas;
    let state = State {
        id,
        draining: false,
        replicas,
    };
    Ok(output::print(request.output.output, &state, |_| {
        format!("broker {id} can have replicas\n")
    })?)
}

#[derive(Debug, Serialize)]
struct Decommissioned {
    id: i32,
    unregistered: bool,
}

/// Runs `ottla broker decommission`.
pub async fn decommission(args: DecommissionArgs) -> CommandResult {
    let DecommissionArgs { id, request } = args;
    let client = session::open(&request).await?;
    let plan = plan(&client, id).await?;
    check_vote(&client, id).await?;
    plan.tell(id);
    client.admin().drain_broker(NodeId(id), false).await?;
    match remove_empty(&client, id).await {
        // A call whose answer was lost had removed it.
        Err(error) if error.exit == Exit::NotFound => {}
        removed => removed?,
    }
    let done = Decommissioned {
        id,
        unregistered: true,
    };
    Ok(output::print(request.output.output, &done, |_| {
        format!("broker {id} is removed from the cluster\n")
    })?)
}

/// Waits until the broker is empty and stopped, and removes it.
async fn remove_empty(client: &Client, id: i32) -> CommandResult {
    empty(client, id).await?;
    if !look(client, id).await?.is_down {
        output::note(format_args!(
            "broker {id} is empty. Stop its process now, and do not start it again; then it is removed \
             from the cluster"
        ));
    }
    let deadline = Instant::now() + STOP_PATIENCE;
    while !look(client, id).await?.is_down {
        if Instant::now() >= deadline {
            let late = anyhow::anyhow!("broker {id} is empty, and still runs");
            let late = CommandError::new(Exit::TimedOut, late);
            return Err(late.advised("stop it, and repeat the command"));
        }
        sleep(LOOK_INTERVAL).await;
    }
    Ok(client.admin().unregister_broker(NodeId(id), false).await?)
}

/// A node that is stopped for good must not keep a vote: the other controllers would count on it.
async fn check_vote(client: &Client, id: i32) -> CommandResult {
    let quorum = client.admin().describe_quorum().await?;
    if quorum.voters.iter().all(|it| it.node_id != id) {
        return Ok(());
    }
    let reason = anyhow::anyhow!("node {id} is a controller, too, and has a vote");
    let error = CommandError::new(Exit::Condition, reason);
    Err(error.advised(format!(
        "remove it from the quorum first: ottla quorum remove {id}"
    )))
}

struct Plan(PlanReassignmentResponse);

/// What has to move. An error if the broker cannot be emptied.
async fn plan(client: &Client, id: i32) -> CommandResult<Plan> {
    look(client, id).await?;
    let request = PlanReassignmentRequest {
        without_brokers: vec![id],
        only_leaving: true,
        most: 0,
    };
    let plan = client.operations().plan_reassignment(request).await?;
    if let Some(first) = plan.stuck.first() {
        let reason = anyhow::anyhow!(
            "{} cannot leave broker {id}, such as {}: every other broker has a replica already, is \
             drained or degraded, or is down",
            counted(plan.stuck.len(), "partition"),
            name(first)
        );
        let error = CommandError::new(Exit::Condition, reason);
        return Err(error.advised("add a broker first, or undrain one"));
    }
    Ok(Plan(plan))
}

impl Plan {
    /// Prints what the plan comes to.
    fn tell(&self, id: i32) {
        let moves = &self.0.moves;
        let mut targets: BTreeMap<i32, usize> = BTreeMap::new();
        for planned in moves {
            for node in planned.to.iter().filter(|it| !planned.from.contains(it)) {
                *targets.entry(*node).or_default() += 1;
            }
        }
        let targets = targets.iter();
        let targets = targets.map(|(node, count)| format!("{count} to broker {node}"));
        let mut targets: Vec<String> = targets.collect();
        if targets.is_empty() {
            targets.push("no other broker gets them".to_owned());
        }
        let bytes = moves.iter().map(|it| it.bytes).sum();
        output::note(match moves.len() {
            0 => format!("no replica has to leave broker {id}"),
            count => format!(
                "leaving broker {id}: {} with {} ({})",
                counted(count, "replica"),
                show_bytes_about(bytes),
                targets.join(", ")
            ),
        });
    }
}

struct Seen {
    replicas: usize,
    is_draining: bool,
    is_down: bool,
}

async fn look(client: &Client, id: i32) -> CommandResult<Seen> {
    let view = client.admin().describe_cluster().await?;
    let broker = view.brokers.iter().find(|broker| broker.node_id == id);
    let broker = broker.ok_or_else(|| {
        CommandError::new(Exit::NotFound, anyhow::anyhow!("there is no broker {id}"))
    })?;
    let partitions = view.topics.iter().flat_map(|topic| &topic.partitions);
    Ok(Seen {
        replicas: partitions.filter(|it| it.replicas.contains(&id)).count(),
        is_draining: broker.draining,
        is_down: broker.fenced,
    })
}

/// Waits until the broker has no replicas, and prints how far that is.
async fn empty(client: &Client, id: i32) -> CommandResult {
    let mut told = Instant::now();
    // Another broker may learn a moment later that this one is drained.
    let mut was_draining = false;
    loop {
        let seen = look(client, id).await?;
        let left = seen.replicas;
        if left == 0 {
            return Ok(());
        }
        if was_draining && !seen.is_draining {
            let reason = anyhow::anyhow!("somebody has undrained broker {id} meanwhile");
            return Err(CommandError::new(Exit::Condition, reason));
        }
        was_draining |= seen.is_draining;
        if told.elapsed() >= TELL_INTERVAL {
            told = Instant::now();
            let moving = client.operations().reassignments().await?;
            let sum = |part: fn(&_) -> Option<u64>| moving.iter().filter_map(part).sum::<u64>();
            let (all, copied) = (sum(|it| it.bytes), sum(|it| it.bytes_copied));
            output::note(format_args!(
                "{} left; moving now: {}, {} of {} copied",
                counted(left, "replica"),
                counted(moving.len(), "partition"),
                show_bytes_about(copied),
                show_bytes_about(all)
            ));
        }
        sleep(LOOK_INTERVAL).await;
    }
}
