//! `ottla cluster upgrade` and `can-stop`: changes of a running cluster's software.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use ottla_client::Client;
use ottla_client::v1::{CheckStopResponse, ClusterView, UpgradeClusterResponse};
use ottla_model::{ErrorCode, NodeId};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::args::RequestArgs;
use crate::confirm::confirm;
use crate::exit::{CommandError, CommandResult};
use crate::output;
use crate::session;

/// How often `--wait` asks.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// For how long a node may seem to run an earlier version.
const VERSIONS_PATIENCE: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub struct UpgradeArgs {
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct CanStopArgs {
    /// The node's id
    id: i32,
    /// Wait until it can, at most for --timeout
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Serialize)]
struct Upgraded {
    level_before: u32,
    level: u32,
    gains: Vec<String>,
    upgraded: bool,
}

/// Runs `ottla cluster upgrade`.
pub async fn upgrade(args: UpgradeArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let format = args.request.output.output;
    let planned = plan(&client).await?;
    let is_newest = planned.level == planned.level_before;
    if !is_newest {
        tell(&planned);
    } else if let Some(warning) = mixed_versions(&client.admin().describe_cluster().await?) {
        output::note(warning);
    }
    let upgrades = !is_newest && !args.dry_run;
    if upgrades && !args.yes {
        confirm("Upgrade the cluster?", "this cannot be undone")?;
    }
    if upgrades {
        client.operations().upgrade_cluster(false).await?;
    }
    let done = Upgraded {
        level_before: planned.level_before,
        level: planned.level,
        gains: planned.gains,
        upgraded: upgrades,
    };
    Ok(output::print(format, &done, |done| match done.upgraded {
        true => format!("the cluster is at feature level {}\n", done.level),
        false if is_newest => format!(
            "the cluster is at feature level {}, the newest that its controller knows\n",
            done.level
        ),
        false => format!("the cluster stays at feature level {}\n", done.level_before),
    })?)
}

/// What the upgrade would change. The version of a node that was restarted just now is known a
/// moment later.
async fn plan(client: &Client) -> CommandResult<UpgradeClusterResponse> {
    let until = Instant::now() + VERSIONS_PATIENCE;
    loop {
        match client.operations().upgrade_cluster(true).await {
            Err(error)
                if error.code() == Some(ErrorCode::UnsupportedVersion)
                    && Instant::now() < until =>
            {
                sleep(LOOK_INTERVAL).await;
            }
            planned => return Ok(planned?),
        }
    }
}

/// A controller of an earlier version knows of no higher level.
fn mixed_versions(view: &ClusterView) -> Option<String> {
    let versions: BTreeSet<&str> = view.brokers.iter().map(|it| it.version.as_str()).collect();
    (versions.len() > 1).then(|| {
        format!(
            "warning: a rolling upgrade is in progress: brokers run the versions {}; run this \
             command again once all nodes have the new one",
            Vec::from_iter(versions).join(" and ")
        )
    })
}

fn tell(planned: &UpgradeClusterResponse) {
    output::note(format_args!(
        "every node can run feature level {}. It makes possible:",
        planned.level
    ));
    for gain in &planned.gains {
        output::note(format_args!("  - {gain}"));
    }
    output::note(
        "This cannot be undone: afterwards, no node can go back to an earlier version of Ottla.",
    );
}

#[derive(Debug, Serialize)]
struct CanStop {
    id: i32,
    can_stop: bool,
    reasons: Vec<String>,
    active_controller: bool,
}

/// Runs `ottla cluster can-stop`.
pub async fn can_stop(args: CanStopArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let until = Instant::now() + args.request.timeout;
    let checked = loop {
        let checked = client.operations().check_stop(NodeId(args.id)).await?;
        let is_over = Instant::now() >= until;
        if checked.reasons.is_empty() || !args.wait || is_over {
            break checked;
        }
        sleep(LOOK_INTERVAL).await;
    };
    let CheckStopResponse {
        reasons,
        is_active_controller,
    } = checked;
    let told = CanStop {
        id: args.id,
        can_stop: reasons.is_empty(),
        reasons,
        active_controller: is_active_controller,
    };
    output::print(args.request.output.output, &told, text)?;
    if let Ok(cluster) = client.admin().describe_cluster().await
        && let Some(warning) = unavoidable_outage(&cluster, args.id)
    {
        output::note(warning);
    }
    match told.can_stop {
        true => Ok(()),
        false => Err(CommandError::condition_told("the node cannot stop now")),
    }
}

/// Warns of partitions that need all of their replicas. Waiting does not help them.
fn unavoidable_outage(cluster: &ClusterView, node: i32) -> Option<String> {
    let mut topics = cluster.topics.iter().filter(|topic| {
        let mut stored = topic
            .partitions
            .iter()
            .filter(|it| it.replicas.contains(&node));
        stored.any(|it| usize::try_from(it.min_insync_replicas) == Ok(it.replicas.len()))
    });
    let example = &topics.next()?.name;
    let others = match topics.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!(
        "warning: writes fail while node {node} is down where min.insync.replicas equals the \
         replication factor: topic {example}{others}"
    ))
}

fn text(told: &CanStop) -> String {
    let mut text = match told.can_stop {
        true => format!("node {} can stop\n", told.id),
        false => format!("node {} should not stop now:\n", told.id),
    };
    for reason in &told.reasons {
        text.push_str(&format!("  {reason}\n"));
    }
    if told.active_controller {
        text.push_str("it is the active controller: restart it after the others\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_of_two_versions_are_an_upgrade_in_progress() {
        let warning = |versions: [&str; 2]| {
            let broker = |version: &str| ottla_client::v1::BrokerView {
                version: version.to_owned(),
                ..Default::default()
            };
            let brokers = versions.map(broker).into();
            mixed_versions(&ClusterView {
                brokers,
                ..Default::default()
            })
        };
        assert_eq!(warning(["0.3.0", "0.3.0"]), None);
        assert!(warning(["0.3.0", "0.2.0"]).is_some_and(|it| it.contains("0.2.0 and 0.3.0")));
    }
}
