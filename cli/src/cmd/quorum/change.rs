//! `ottla quorum add|remove|step-down`: shows what will be done, has it decided, and waits until
//! the active controller has done it. Each may be repeated.

use std::time::Duration;

use clap::Args;
use ottla_client::v1::alter_quorum_request::Change;
use ottla_client::v1::{
    self, AddController, AlterQuorumRequest, AlterQuorumResponse, ClusterView,
    DescribeQuorumResponse, RemoveController, StepDown,
};
use ottla_client::{Admin, Client, ClientError};
use ottla_node::config::Endpoint;
use ottla_views::observe;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::args::RequestArgs;
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output;
use crate::session;

/// How often the quorum is looked at while it changes.
const INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub struct AddArgs {
    /// The node id of the controller
    id: i32,
    /// Its internal port (advertise.internal)
    #[arg(value_name = "HOST:PORT", value_parser = endpoint)]
    endpoint: v1::Endpoint,
    #[command(flatten)]
    how: HowArgs,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// The node id of the controller
    id: i32,
    /// Remove it even if the cluster could not lose another controller afterwards
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    how: HowArgs,
}

#[derive(Debug, Args)]
pub struct StepDownArgs {
    /// The node id of the successor; by default the controller with the longest log
    #[arg(long, value_name = "ID")]
    to: Option<i32>,
    #[command(flatten)]
    how: HowArgs,
}

#[derive(Debug, Args)]
struct HowArgs {
    /// Check the change and show its steps, without making it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    request: RequestArgs,
}

fn endpoint(text: &str) -> Result<v1::Endpoint, String> {
    let parsed = text.parse::<Endpoint>();
    let parsed = parsed.map_err(|error| error.to_string())?;
    Ok(v1::Endpoint {
        host: parsed.host().to_owned(),
        port: u32::from(parsed.port()),
    })
}

#[derive(Debug, Serialize)]
struct Changed {
    /// `add`, `remove` or `step-down`.
    change: &'static str,
    /// The controller that the change is about.
    node_id: i32,
    /// False for a dry run.
    changed: bool,
    /// What is done, in order. Empty if nothing was left to do.
    steps: Vec<String>,
    warnings: Vec<String>,
    /// The controllers that vote afterwards.
    voters: Vec<i32>,
    /// The active controller. Absent for a dry run.
    leader_id: Option<i32>,
}

/// Adds a controller, and waits until it votes.
pub async fn add(args: AddArgs) -> CommandResult {
    let AddArgs { id, endpoint, how } = args;
    let client = session::open(&how.request).await?;
    let add = AddController {
        node_id: id,
        endpoint: Some(endpoint),
    };
    change(&client, Change::Add(add), how).await
}

/// Removes a controller, and waits until it has left.
pub async fn remove(args: RemoveArgs) -> CommandResult {
    let RemoveArgs { id, force, how } = args;
    let client = session::open(&how.request).await?;
    let remove = RemoveController { node_id: id, force };
    change(&client, Change::Remove(remove), how).await
}

/// Has the active controller hand over, and waits until another one is active.
pub async fn step_down(args: StepDownArgs) -> CommandResult {
    let StepDownArgs { to, how } = args;
    let client = session::open(&how.request).await?;
    let quorum = client.admin().describe_quorum().await?;
    let Some(node_id) = quorum.leader_id else {
        return Err(CommandError::new(
            Exit::Condition,
            anyhow::anyhow!("no controller is active"),
        ));
    };
    if to == Some(node_id) {
        let done = Changed {
            change: "step-down",
            node_id,
            changed: true,
            steps: Vec::new(),
            warnings: Vec::new(),
            voters: quorum.voters.iter().map(|voter| voter.node_id).collect(),
            leader_id: Some(node_id),
        };
        return Ok(output::print(how.request.output.output, &done, text)?);
    }
    change(&client, Change::StepDown(StepDown { node_id, to }), how).await
}

async fn change(client: &Client, change: Change, how: HowArgs) -> CommandResult {
    let HowArgs { dry_run, request } = how;
    let deadline = Instant::now() + request.timeout;
    let plan = ask(client, &change, true).await?;
    for step in &plan.steps {
        output::note(format_args!("- {step}"));
    }
    for warning in &plan.warnings {
        output::note(format_args!("warning: {warning}"));
    }
    let (name, node_id) = subject(&change);
    let mut changed = Changed {
        change: name,
        node_id,
        changed: false,
        steps: plan.steps,
        warnings: plan.warnings,
        voters: plan.voters,
        leader_id: None,
    };
    if !dry_run {
        ask(client, &change, false).await?;
        let quorum = wait(&client.admin(), &change, deadline).await?;
        changed.changed = true;
        changed.voters = quorum.voters.iter().map(|it| it.node_id).collect();
        changed.leader_id = quorum.leader_id;
    }
    Ok(output::print(request.output.output, &changed, text)?)
}

async fn ask(
    client: &Client,
    change: &Change,
    validate_only: bool,
) -> CommandResult<AlterQuorumResponse> {
    let request = AlterQuorumRequest {
        change: Some(change.clone()),
        validate_only,
    };
    match client.admin().alter_quorum(request).await {
        Ok(plan) => Ok(plan),
        Err(error) => Err(session::refused(client, error).await),
    }
}

/// The name of a change, and the controller that it is about.
fn subject(change: &Change) -> (&'static str, i32) {
    match change {
        Change::Add(add) => ("add", add.node_id),
        Change::Remove(remove) => ("remove", remove.node_id),
        Change::StepDown(step_down) => ("step-down", step_down.node_id),
    }
}

/// How far a change is. `Ok` once it is made.
fn progress(change: &Change, quorum: &DescribeQuorumResponse) -> Result<(), String> {
    let (_, id) = subject(change);
    let votes = quorum.voters.iter().any(|it| it.node_id == id);
    let observer = quorum.observers.iter().find(|it| it.node_id == id);
    match change {
        Change::Add(_) if votes => Ok(()),
        Change::Add(_) => Err(match observer.map(|it| it.lag) {
            Some(Some(lag)) if lag > 0 => {
                format!("controller {id} lacks {lag} entries of the metadata log")
            }
            Some(_) => format!("controller {id} is an observer"),
            None => format!("controller {id} is about to join"),
        }),
        Change::Remove(_) if votes => Err(format!("controller {id} still has its vote")),
        Change::Remove(_) if observer.is_some() => Err(format!("controller {id} has no vote")),
        Change::Remove(_) => Ok(()),
        Change::StepDown(_) => match quorum.leader_id {
            Some(leader) if leader != id => Ok(()),
            Some(_) => Err(format!("controller {id} is still active")),
            None => Err("no controller is active".to_owned()),
        },
    }
}

/// What the active controller says of the quorum, and what a broker knows of the cluster.
async fn look(admin: &Admin) -> Result<(DescribeQuorumResponse, ClusterView), ClientError> {
    Ok((
        admin.describe_quorum().await?,
        admin.describe_cluster().await?,
    ))
}

/// Waits until a change is made, and tells how far it is.
async fn wait(
    admin: &Admin,
    change: &Change,
    deadline: Instant,
) -> CommandResult<DescribeQuorumResponse> {
    let mut told = String::new();
    loop {
        let state = match look(admin).await {
            Ok((quorum, view)) => match progress(change, &quorum) {
                // Otherwise the next command could find no active controller.
                Ok(()) if observe::confirmed_leader(&view, &quorum).is_none() => {
                    "the brokers do not know the active controller yet".to_owned()
                }
                Ok(()) => return Ok(quorum),
                Err(state) => state,
            },
            Err(error) if error.is_retriable() => error.to_string(),
            Err(error) => return Err(error.into()),
        };
        if Instant::now() >= deadline {
            let late = CommandError::new(Exit::TimedOut, anyhow::anyhow!("{state}"));
            return Err(late.advised(
                "the active controller goes on; `ottla quorum status` shows how far it is",
            ));
        }
        if state != told {
            output::note(&state);
            told = state;
        }
        sleep(INTERVAL).await;
    }
}

fn text(changed: &Changed) -> String {
    let id = changed.node_id;
    let voters = output::joined(&changed.voters);
    let leader = changed.leader_id.map(|leader| leader.to_string());
    match (changed.change, changed.changed) {
        (_, false) => format!("the voters would be {voters}\n"),
        ("add", _) => format!("controller {id} votes; the voters are {voters}\n"),
        ("remove", _) => format!(
            "controller {id} has left the quorum and can be stopped; the voters are {voters}\n"
        ),
        _ => format!("controller {} is active\n", leader.unwrap_or_default()),
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::QuorumReplica;

    use super::*;

    fn quorum(leader_id: i32, voters: &[i32], observers: &[i32]) -> DescribeQuorumResponse {
        let replicas = |ids: &[i32]| {
            let replica = |id: &i32| QuorumReplica {
                node_id: *id,
                lag: Some(7),
                ..QuorumReplica::default()
            };
            ids.iter().map(replica).collect()
        };
        DescribeQuorumResponse {
            leader_id: Some(leader_id),
            voters: replicas(voters),
            observers: replicas(observers),
            ..DescribeQuorumResponse::default()
        }
    }

    #[test]
    fn a_change_is_made_once_the_quorum_says_so() {
        let (node_id, endpoint) = (4, None);
        let add = Change::Add(AddController { node_id, endpoint });
        let state = progress(&add, &quorum(1, &[1, 2, 3], &[4])).unwrap_err();
        assert!(state.contains("lacks 7 entries"), "{state}");
        assert!(progress(&add, &quorum(1, &[1, 2, 3], &[])).is_err());
        assert_eq!(progress(&add, &quorum(1, &[1, 2, 3, 4], &[])), Ok(()));
        let force = false;
        let remove = Change::Remove(RemoveController { node_id, force });
        assert!(progress(&remove, &quorum(1, &[1, 2, 3, 4], &[])).is_err());
        assert!(progress(&remove, &quorum(1, &[1, 2, 3], &[4])).is_err());
        assert_eq!(progress(&remove, &quorum(1, &[1, 2, 3], &[])), Ok(()));
        let step_down = Change::StepDown(StepDown { node_id, to: None });
        assert!(progress(&step_down, &quorum(4, &[1, 4], &[])).is_err());
        assert_eq!(progress(&step_down, &quorum(1, &[1, 4], &[])), Ok(()));
    }
}
