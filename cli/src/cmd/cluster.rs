//! `ottla cluster`: describes the whole cluster and checks its health.

use std::time::Duration;

use clap::{Args, Subcommand};
use ottla_client::Client;
use ottla_client::v1::{ClusterView, ControllerView, DescribeQuorumResponse, DescribedConfig};
use ottla_model::config::typed_value;
use ottla_model::config::{Scope, shown_value};
use ottla_proto::convert::endpoint_text;
use ottla_views::health::{Unanswered, Verdict};
use ottla_views::observe::{self, Expected};
use serde::Serialize;
use tokio::time::Instant;

use crate::args::{KeyValue, RequestArgs, at_least_one, key_value};
use crate::cmd::backup::{self, BackupArgs, ClaimArgs, RestoreArgs};
use crate::cmd::broker::{self, ListedBroker};
use crate::cmd::erase::{self, EraseArgs};
use crate::cmd::topic::refused_in;
use crate::cmd::upgrade::{self, CanStopArgs, UpgradeArgs};
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, OutputFormat, Table, counted};
use crate::session;

/// How often `--watch` checks the cluster when it reports no change itself.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// Commands under `ottla cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Check whether the cluster is healthy and print what is wrong; exits with 3 if it is not
    Health(HealthArgs),
    /// Show the cluster's nodes, topics and changed settings
    Describe(DescribeArgs),
    /// Change settings of the whole cluster
    Alter(AlterArgs),
    /// Finish a rolling upgrade: raise the feature level, once every node runs the new version
    Upgrade(UpgradeArgs),
    /// Check whether a node can stop without making anything unavailable; exits with 3 if not
    CanStop(CanStopArgs),
    /// Show the restore points in the object store and which topics they cover, or make one
    ///
    /// Looks for every object of the newest point. Exits with 3 if a topic is not backed up
    Backup(BackupArgs),
    /// Fill a new cluster from a restore point; exits with 3 if a part is corrupt
    Restore(RestoreArgs),
    /// Take over an object store that was emptied, or that another cluster with this id has used
    ///
    /// Never run this on a clone that has the original's store: the clone would delete its objects
    ClaimStore(ClaimArgs),
    /// Erase removed records from the files of all brokers now; exits with 3 if some may remain
    ///
    /// These are the records that retention, compaction, trims and deletions have removed
    Erase(EraseArgs),
}

#[derive(Debug, Args)]
pub struct DescribeArgs {
    /// Also list the settings that have their defaults; JSON always has them
    #[arg(long)]
    defaults: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("change").required(true).multiple(true)
    .args(["configs", "delete_configs"])))]
pub struct AlterArgs {
    /// A setting to set, such as num.partitions=3; may be given several times
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = key_value)]
    configs: Vec<KeyValue>,
    /// A setting to return to its default; may be given several times
    #[arg(long = "delete-config", value_name = "KEY")]
    delete_configs: Vec<String>,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct HealthArgs {
    /// Keep checking, and print every change
    #[arg(short, long)]
    watch: bool,
    /// With --watch: exit as soon as the cluster is healthy, or when --timeout is over
    #[arg(short, long, requires = "watch")]
    exit_when_healthy: bool,
    /// The number of brokers that a healthy cluster has. By default, all brokers that ever
    /// registered
    #[arg(long, value_name = "N", value_parser = at_least_one::<usize>)]
    brokers: Option<usize>,
    #[command(flatten)]
    request: RequestArgs,
}

impl HealthArgs {
    fn expected(&self) -> Expected {
        Expected {
            brokers: self.brokers.unwrap_or_default(),
            ..Expected::default()
        }
    }
}

/// Runs a command under `ottla cluster`.
pub async fn run(command: ClusterCommand) -> CommandResult {
    match command {
        ClusterCommand::Health(args) if args.watch => output::while_read(watch(args)).await,
        ClusterCommand::Health(args) => health(args).await,
        ClusterCommand::Describe(request) => describe(request).await,
        ClusterCommand::Alter(args) => alter(args).await,
        ClusterCommand::Upgrade(args) => upgrade::upgrade(args).await,
        ClusterCommand::CanStop(args) => upgrade::can_stop(args).await,
        ClusterCommand::Backup(args) => backup::backup(args).await,
        ClusterCommand::ClaimStore(args) => backup::claim_store(args).await,
        ClusterCommand::Erase(args) => erase::run(args).await,
        ClusterCommand::Restore(args) => backup::restore(args).await,
    }
}

async fn health(args: HealthArgs) -> CommandResult {
    let format = args.request.output.output;
    let verdict = match look_once(&args).await {
        Ok(verdict) => verdict,
        Err(error) if error.exit == Exit::Usage => return Err(error),
        Err(error) => return Err(unanswered(error, format)?),
    };
    output::print(format, &verdict, Verdict::to_string)?;
    if verdict.healthy {
        Ok(())
    } else {
        Err(CommandError::condition_told("the cluster is unhealthy"))
    }
}

async fn look_once(args: &HealthArgs) -> CommandResult<Verdict> {
    let client = session::open(&args.request).await?;
    Ok(observe::look(&client, args.expected()).await?.verdict)
}

/// The outcome if no broker answered: a JSON document for programs, or an error.
fn unanswered(error: CommandError, format: OutputFormat) -> CommandResult<CommandError> {
    let told = format == OutputFormat::Json;
    if told {
        output::print(format, &Unanswered::new(&error.to_string()), |_| {
            String::new()
        })?;
    }
    Ok(CommandError {
        exit: Exit::Condition,
        told,
        ..error.context("unhealthy")
    })
}

/// What `-w` last printed.
#[derive(Debug, PartialEq, Eq)]
enum Last {
    Nothing,
    Verdict(Box<Verdict>),
    Unreachable(String),
}

async fn watch(args: HealthArgs) -> CommandResult {
    let deadline = args
        .exit_when_healthy
        .then(|| Instant::now() + args.request.timeout);
    let mut client: Option<Client> = None;
    let mut last = Last::Nothing;
    loop {
        let now = match look(&mut client, &args).await {
            Ok(verdict) => Last::Verdict(Box::new(verdict)),
            Err(error) if error.exit == Exit::Usage => return Err(error),
            Err(error) => Last::Unreachable(error.to_string()),
        };
        if now != last {
            tell(&now, args.request.output.output)?;
            last = now;
        }
        if args.exit_when_healthy && matches!(&last, Last::Verdict(verdict) if verdict.healthy) {
            return Ok(());
        }
        let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        if left.is_some_and(|left| left.is_zero()) {
            let waited = crate::duration::show(args.request.timeout);
            let reason = anyhow::anyhow!("the cluster did not become healthy within {waited}");
            return Err(CommandError::new(Exit::TimedOut, reason));
        }
        let pause = left.map_or(LOOK_INTERVAL, |left| left.min(LOOK_INTERVAL));
        match &client {
            Some(client) => observe::wait_for_change(client, pause).await,
            None => tokio::time::sleep(pause).await,
        }
    }
}

async fn look(client: &mut Option<Client>, args: &HealthArgs) -> CommandResult<Verdict> {
    if client.is_none() {
        let connect = &args.request.connect;
        *client = Some(session::connect(connect, Duration::from_secs(2)).await?);
    }
    match client {
        Some(client) => Ok(observe::look(client, args.expected()).await?.verdict),
        None => Err(CommandError::usage("no client")),
    }
}

fn tell(now: &Last, format: OutputFormat) -> anyhow::Result<()> {
    match now {
        Last::Verdict(verdict) => {
            output::print_line(format, verdict, |verdict| format!("{verdict}\n"))
        }
        Last::Unreachable(reason) if format == OutputFormat::Json => {
            output::print_line(format, &Unanswered::new(reason), |_| String::new())
        }
        Last::Unreachable(reason) => {
            output::note(format_args!("unreachable: {reason}"));
            Ok(())
        }
        Last::Nothing => Ok(()),
    }
}

#[derive(Debug, Serialize)]
struct Altered {
    set: Vec<String>,
    unset: Vec<String>,
}

async fn alter(args: AlterArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    // The cluster says what is wrong with a value.
    let set = args.configs.into_iter().map(|KeyValue { key, value }| {
        let value = typed_value(&key, &value).unwrap_or(value);
        (key, value)
    });
    let set: Vec<_> = set.collect();
    let altered = Altered {
        set: set.iter().map(|(name, _)| name.clone()).collect(),
        unset: args.delete_configs.clone(),
    };
    let admin = client.admin();
    if let Err(error) = admin.alter_cluster(set, args.delete_configs).await {
        let settings = [altered.set, altered.unset].concat();
        return Err(refused_in(Scope::Cluster, &client, error, &settings).await);
    }
    Ok(output::print(args.request.output.output, &altered, |_| {
        "cluster altered\n".to_owned()
    })?)
}

#[derive(Debug, Serialize)]
struct DescribedSetting {
    name: String,
    value: String,
    is_set: bool,
}

#[derive(Debug, Serialize)]
struct Described {
    cluster_id: String,
    active_controller: Option<i32>,
    metadata_offset: i64,
    answered_by: i32,
    controllers: Vec<DescribedController>,
    brokers: Vec<ListedBroker>,
    topics: usize,
    partitions: usize,
    /// Empty if the broker that answered has no settings of the cluster yet.
    configs: Vec<DescribedSetting>,
}

#[derive(Debug, Serialize)]
struct DescribedController {
    id: i32,
    internal: String,
    active: bool,
    role: &'static str,
}

impl Described {
    fn new(view: &ClusterView, quorum: Option<&DescribeQuorumResponse>) -> Described {
        let silent = quorum.map(|quorum| observe::silent_voters(view, quorum));
        let led = quorum.and_then(|quorum| observe::answering_leader(view, quorum));
        let voteless = quorum.map(|quorum| observe::voteless(view, quorum));
        let joins = |id| voteless.as_ref().is_some_and(|ids| ids.contains(&id));
        let role = |id| match &silent {
            _ if joins(id) => "joining",
            _ if view.active_controller_id == Some(id) => "active",
            Some(silent) if silent.contains(&id) => "silent",
            Some(_) if led.is_some() => "standby",
            _ => "unknown",
        };
        let controller = |controller: &ControllerView| DescribedController {
            id: controller.node_id,
            internal: controller
                .internal_endpoint
                .as_ref()
                .map(endpoint_text)
                .unwrap_or_default(),
            active: view.active_controller_id == Some(controller.node_id),
            role: role(controller.node_id),
        };
        Described {
            cluster_id: view.cluster_id.clone(),
            active_controller: view.active_controller_id,
            metadata_offset: view.metadata_offset,
            answered_by: view.answered_by,
            controllers: view.controllers.iter().map(controller).collect(),
            brokers: broker::listed(view),
            topics: view.topics.len(),
            partitions: view.topics.iter().map(|topic| topic.partitions.len()).sum(),
            configs: Vec::new(),
        }
    }
}

async fn describe(DescribeArgs { defaults, request }: DescribeArgs) -> CommandResult {
    let client = session::open(&request).await?;
    let view = observe::view(&client).await?;
    let mut described = Described::new(&view, observe::quorum(&client).await.as_ref());
    let configs = client.admin().cluster_configs().await.unwrap_or_default();
    let setting = |config: DescribedConfig| DescribedSetting {
        name: config.name,
        value: config.value,
        is_set: config.is_set,
    };
    described.configs = configs.into_iter().map(setting).collect();
    Ok(output::print(
        request.output.output,
        &described,
        |cluster| {
            let mut controllers = Table::new(["ID", "ROLE", "INTERNAL"]);
            for controller in &cluster.controllers {
                controllers.row([
                    controller.id.to_string(),
                    controller.role.to_owned(),
                    controller.internal.clone(),
                ]);
            }
            let mut settings = Table::new(["SETTING", "VALUE", "SOURCE"]);
            for setting in &cluster.configs {
                let key = Scope::Cluster.key(&setting.name).ok();
                // `ottla topic describe` shows the built-in defaults of topics.
                if !setting.is_set && (!defaults || key.is_some_and(|it| it.default_of.is_some())) {
                    continue;
                }
                settings.row([
                    setting.name.clone(),
                    match setting.value.as_str() {
                        "" => key.map_or("", |it| it.default_in_words).to_owned(),
                        value => shown_value(&setting.name, value),
                    },
                    match setting.is_set {
                        true => "cluster".to_owned(),
                        false => "default".to_owned(),
                    },
                ]);
            }
            format!(
                "cluster {}\nmetadata offset {}, as of broker {}\n{} with {}\n\n\
             controllers\n{}\nbrokers\n{}\nsettings\n{}",
                cluster.cluster_id,
                cluster.metadata_offset,
                cluster.answered_by,
                counted(cluster.topics, "topic"),
                counted(cluster.partitions, "partition"),
                controllers.render(),
                broker::table(&cluster.brokers),
                settings.render()
                    + if defaults {
                        ""
                    } else {
                        "(--defaults lists the other settings)\n"
                    },
            )
        },
    )?)
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::QuorumReplica;

    use super::*;

    #[test]
    fn a_controller_that_the_active_one_does_not_hear_is_no_standby() {
        let mut view = ClusterView {
            active_controller_id: Some(1),
            controllers: [1, 2, 3]
                .map(|node_id| ControllerView {
                    node_id,
                    internal_endpoint: None,
                })
                .to_vec(),
            ..ClusterView::default()
        };
        let voter = |node_id, last_contact_ms| QuorumReplica {
            node_id,
            last_contact_ms,
            ..QuorumReplica::default()
        };
        let quorum = DescribeQuorumResponse {
            leader_id: Some(1),
            voters: vec![voter(1, None), voter(2, Some(40)), voter(3, Some(9_000))],
            ..DescribeQuorumResponse::default()
        };
        let roles = |view: &ClusterView, quorum| {
            let described = Described::new(view, quorum);
            let roles = described.controllers.iter().map(|it| it.role);
            roles.collect::<Vec<_>>()
        };
        assert_eq!(roles(&view, Some(&quorum)), ["active", "standby", "silent"]);
        assert_eq!(roles(&view, None), ["active", "unknown", "unknown"]);
        let smaller = DescribeQuorumResponse {
            voters: vec![voter(1, None), voter(3, Some(40))],
            ..quorum.clone()
        };
        let found = roles(&view, Some(&smaller));
        assert_eq!(found, ["active", "joining", "standby"]);
        view.active_controller_id = None;
        assert_eq!(roles(&view, Some(&quorum)), ["unknown"; 3]);
    }
}
