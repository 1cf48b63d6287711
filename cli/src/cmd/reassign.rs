//! `ottla partition reassign`: moves partitions between brokers.

pub mod limit;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use ottla_client::Client;
use ottla_client::v1::{
    OngoingReassignment, PlanReassignmentRequest, PlannedMove, Reassignment, TopicPartition,
};
use ottla_model::PartitionIndex;
use ottla_model::error::ApiError;
use ottla_model::units::show_bytes_about;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::args::RequestArgs;
use crate::exit::{CommandError, CommandResult, Several, exit_for_code};
use crate::output::{self, OutputFormat, Table, counted, joined, or_dash};
use crate::session;

use self::limit::Limit;

/// How often the cluster is asked how far it is.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The version of the format of Kafka's reassignment files.
const FILE_VERSION: u32 = 1;
/// How many partitions a message names.
const NAMED_MAX: usize = 10;

/// Commands under `ottla partition`.
#[derive(Debug, Subcommand)]
pub enum PartitionCommand {
    /// Move partitions between brokers
    #[command(subcommand)]
    Reassign(ReassignCommand),
}

/// Commands under `ottla partition reassign`.
#[derive(Debug, Subcommand)]
pub enum ReassignCommand {
    /// Show which moves would even replicas, bytes and leaders over the brokers
    ///
    /// With `--output json`, the plan is a file for `apply`, which Kafka's tools read, too
    Plan(PlanArgs),
    /// Move partitions as a file says
    Apply(ApplyArgs),
    /// Show the partitions that are moving, and how far they are
    Status(StatusArgs),
    /// Leave partitions where they were before they began to move
    Cancel(CancelArgs),
}

#[derive(Debug, Args)]
pub struct PlanArgs {
    /// A broker that is to have no replicas; may be given several times
    #[arg(long = "without", value_name = "BROKER")]
    without: Vec<i32>,
    /// Move no more partitions than this
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    most: u32,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// A plan in JSON, or `-` for standard input
    file: PathBuf,
    /// Let the balancer move these partitions later. By default it leaves them alone
    #[arg(long)]
    unpin: bool,
    /// Wait until all partitions have moved
    #[arg(long)]
    wait: bool,
    /// The throttle: how many bytes a second each broker sends at most to replicas that catch up,
    /// such as 50MiB or unlimited
    ///
    /// Holds for the whole cluster, as the setting leader.replication.throttled.rate. With --wait,
    /// it ends with the moves
    #[arg(long, value_name = "BYTES_PER_SECOND")]
    bandwidth: Option<String>,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Wait until no partition moves
    #[arg(long)]
    wait: bool,
    /// Once no partition moves, remove the limit that `apply --bandwidth` or Kafka's `--throttle`
    /// has set
    #[arg(long)]
    remove_limit: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("which").required(true).args(["partitions", "all"])))]
pub struct CancelArgs {
    /// The partitions, such as orders-3
    partitions: Vec<String>,
    /// All partitions that are moving
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    request: RequestArgs,
}

/// A plan as a file. The format is that of `kafka-reassign-partitions`, with additions.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    version: u32,
    partitions: Vec<Entry>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    topic: String,
    partition: i32,
    /// The first is the preferred leader.
    replicas: Vec<i32>,
    /// Where the replicas are now.
    #[serde(default)]
    from: Vec<i32>,
    /// What is copied.
    #[serde(default)]
    bytes: u64,
    /// Kafka's tool writes `any` for each replica, unless the user has chosen directories.
    #[serde(default, skip_serializing)]
    log_dirs: Vec<String>,
}

impl From<&PlannedMove> for Entry {
    fn from(planned: &PlannedMove) -> Entry {
        let partition = planned.partition.clone().unwrap_or_default();
        Entry {
            topic: partition.topic,
            partition: partition.partition,
            replicas: planned.to.clone(),
            from: planned.from.clone(),
            bytes: planned.bytes,
            log_dirs: Vec::new(),
        }
    }
}

/// A partition as people write it.
pub fn name(partition: &TopicPartition) -> String {
    format!("{}-{}", partition.topic, partition.partition)
}

/// Prints a plan: as a table, or as a file for `apply`.
pub fn print_plan(format: OutputFormat, moves: &[PlannedMove]) -> CommandResult {
    let file = File {
        version: FILE_VERSION,
        partitions: moves.iter().map(Entry::from).collect(),
    };
    Ok(output::print(format, &file, |_| table(moves))?)
}

fn table(moves: &[PlannedMove]) -> String {
    if moves.is_empty() {
        return "nothing has to move\n".to_owned();
    }
    let mut table = Table::new(["PARTITION", "FROM", "TO", "COPIED"]);
    for planned in moves {
        table.row([
            or_dash(planned.partition.as_ref().map(name)),
            joined(&planned.from),
            joined(&planned.to),
            show_bytes_about(planned.bytes),
        ]);
    }
    table.render()
}

/// Runs a command under `ottla partition`.
pub async fn run(command: PartitionCommand) -> CommandResult {
    let PartitionCommand::Reassign(command) = command;
    match command {
        ReassignCommand::Plan(args) => plan(args).await,
        ReassignCommand::Apply(args) => apply(args).await,
        ReassignCommand::Status(args) => status(args).await,
        ReassignCommand::Cancel(args) => cancel(args).await,
    }
}

async fn plan(args: PlanArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let request = PlanReassignmentRequest {
        without_brokers: args.without,
        only_leaving: false,
        most: args.most,
    };
    let planned = client.operations().plan_reassignment(request).await?;
    let format = args.request.output.output;
    if !planned.stuck.is_empty() {
        output::note(about_stuck(&planned.stuck));
        if planned.moves.is_empty() && format == OutputFormat::Table {
            return Ok(());
        }
    }
    print_plan(format, &planned.moves)
}

/// Which partitions cannot leave their brokers.
fn about_stuck(stuck: &[TopicPartition]) -> String {
    let named: Vec<String> = stuck.iter().take(NAMED_MAX).map(name).collect();
    let named = named.join(", ");
    let others = match stuck.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        others => format!(" and {}", counted(others, "other partition")),
    };
    format!(
        "{named}{others} must stay: every other broker has a replica already, is drained or degraded, or is \
         down"
    )
}

fn read(path: &Path) -> CommandResult<File> {
    let refused = |reason: String| {
        CommandError::usage(format_args!("cannot read {}: {reason}", path.display()))
    };
    let text = ottla_text::read_file_or_stdin(path).map_err(|error| refused(error.to_string()))?;
    let file: File = serde_json::from_str(&text).map_err(|error| {
        let advice = "`ottla partition reassign plan -o json` prints a plan";
        refused(format!("it is no plan: {error}")).advised(advice)
    })?;
    if file.version != FILE_VERSION {
        return Err(refused(format!(
            "it has version {}, not {FILE_VERSION}",
            file.version
        )));
    }
    if let Some(empty) = file.partitions.iter().find(|it| it.replicas.is_empty()) {
        let Entry {
            topic, partition, ..
        } = empty;
        return Err(refused(format!("{topic}-{partition} has no replicas")));
    }
    let mut log_dirs = file.partitions.iter().flat_map(|entry| &entry.log_dirs);
    if let Some(dir) = log_dirs.find(|dir| *dir != "any") {
        let advice = "apply such a plan with `ottla kafka-reassign-partitions --execute`";
        return Err(refused(format!("it names the log directory {dir}")).advised(advice));
    }
    Ok(file)
}

async fn apply(args: ApplyArgs) -> CommandResult {
    let rate = args.bandwidth.as_deref().map(limit::parse).transpose()?;
    let file = read(&args.file)?;
    let client = session::open(&args.request).await?;
    let limit = match rate {
        Some(rate) => Some(Limit::set(&client, rate, args.wait).await?),
        None => None,
    };
    let started = start(&client, file, args.unpin, args.request.output.output).await;
    if args.wait && matches!(&started, Ok((1.., _))) {
        wait(&client).await?;
    }
    let settled = match limit {
        Some(limit) => limit.settle(&client).await,
        None => Ok(()),
    };
    let (_, several) = started?;
    several.outcome().and(settled)
}

/// Begins the moves of a plan. Returns how many partitions were not refused.
async fn start(
    client: &Client,
    file: File,
    unpin: bool,
    format: OutputFormat,
) -> CommandResult<(usize, Several)> {
    let already_there = already_there(client, &file).await?;
    let wanted = file.partitions.into_iter().map(|entry| Reassignment {
        partition: Some(TopicPartition {
            topic: entry.topic,
            topic_id: Default::default(),
            partition: entry.partition,
        }),
        replicas: entry.replicas,
    });
    let (partitions, several) = alter(client, wanted.collect(), unpin).await?;
    let applied = Applied {
        partitions,
        already_there,
    };
    output::print(format, &applied, applied_text)?;
    Ok((partitions, several))
}

/// How many partitions of a plan have the wanted replicas, and do not move.
async fn already_there(client: &Client, file: &File) -> CommandResult<usize> {
    let moving = client.operations().reassignments().await?.into_iter();
    let moving = moving.filter_map(|it| it.partition);
    let moving: BTreeSet<_> = moving.map(|it| (it.topic, it.partition)).collect();
    let cluster = client.cluster();
    let is_there = |entry: &&Entry| {
        let topic = cluster.topic(&entry.topic);
        let partition = topic.and_then(|it| it.partition(PartitionIndex(entry.partition)));
        let now = partition.map(|it| it.replicas.iter().map(|node| node.0));
        now.is_some_and(|now| now.eq(entry.replicas.iter().copied()))
            && !moving.contains(&(entry.topic.clone(), entry.partition))
    };
    Ok(file.partitions.iter().filter(is_there).count())
}

#[derive(Debug, Serialize)]
struct Applied {
    /// All that were not refused.
    partitions: usize,
    /// Those of them that have the wanted replicas already.
    already_there: usize,
}

fn applied_text(applied: &Applied) -> String {
    let there = applied.already_there;
    let are_there = match there {
        1 => "1 is already where the plan wants it".to_owned(),
        _ => format!("{there} are already where the plan wants them"),
    };
    let moving = applied.partitions.saturating_sub(there);
    match (moving, there) {
        (0, 0) => "no partition moves\n".to_owned(),
        (0, _) => format!("nothing has to move: {are_there}\n"),
        (_, 0) => format!("moving {}\n", counted(moving, "partition")),
        _ => format!("moving {}; {are_there}\n", counted(moving, "partition")),
    }
}

/// Changes reassignments, and reports each partition that was refused. Returns how many were not.
async fn alter(
    client: &Client,
    wanted: Vec<Reassignment>,
    unpin: bool,
) -> CommandResult<(usize, Several)> {
    let names = wanted.iter().map(|it| it.partition.as_ref().map(name));
    let names: Vec<String> = names.map(Option::unwrap_or_default).collect();
    let results = client
        .operations()
        .alter_reassignments_with(wanted, unpin)
        .await?;
    let mut several = Several::default();
    let mut altered = 0;
    for (name, result) in names.into_iter().zip(results) {
        let outcome = match result.error.as_ref().map(ApiError::from) {
            None => Ok(()),
            Some(error) => Err(CommandError::new(
                exit_for_code(error.code),
                anyhow::anyhow!("{name}: {error}"),
            )),
        };
        altered += usize::from(several.take(outcome).is_some());
    }
    Ok((altered, several))
}

async fn wait(client: &Client) -> CommandResult {
    while !client.operations().reassignments().await?.is_empty() {
        sleep(LOOK_INTERVAL).await;
    }
    Ok(())
}

#[derive(Debug, Serialize)]
struct Moving {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
    /// Absent if a broker does not tell.
    bytes: Option<u64>,
    bytes_copied: Option<u64>,
}

impl From<OngoingReassignment> for Moving {
    fn from(ongoing: OngoingReassignment) -> Moving {
        let partition = ongoing.partition.unwrap_or_default();
        Moving {
            topic: partition.topic,
            partition: partition.partition,
            replicas: ongoing.replicas,
            adding: ongoing.adding,
            removing: ongoing.removing,
            bytes: ongoing.bytes,
            bytes_copied: ongoing.bytes_copied,
        }
    }
}

async fn status(args: StatusArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    if args.wait {
        wait(&client).await?;
    }
    let moving = client.operations().reassignments().await?.into_iter();
    let moving: Vec<Moving> = moving.map(Moving::from).collect();
    let format = args.request.output.output;
    output::print(format, &moving, |moving| status_text(moving))?;
    if moving.is_empty() {
        return limit::finish(&client, args.remove_limit).await;
    }
    if args.remove_limit {
        output::note("the limit stays while partitions move; --wait waits for that");
    }
    Ok(())
}

fn status_text(moving: &[Moving]) -> String {
    if moving.is_empty() {
        return "no partition is moving\n".to_owned();
    }
    let mut table = Table::new([
        "PARTITION",
        "REPLICAS",
        "ADDING",
        "REMOVING",
        "COPIED",
        "OF",
    ]);
    let size = |bytes: Option<u64>| or_dash(bytes.map(show_bytes_about));
    for it in moving {
        table.row([
            format!("{}-{}", it.topic, it.partition),
            joined(&it.replicas),
            joined(&it.adding),
            joined(&it.removing),
            size(it.bytes_copied),
            size(it.bytes),
        ]);
    }
    table.render()
}

async fn cancel(args: CancelArgs) -> CommandResult {
    let named = args.partitions.iter().map(|text| {
        let parts = text.rsplit_once('-');
        let parts = parts.and_then(|(topic, number)| Some((topic, number.parse().ok()?)));
        let (topic, partition) = parts.ok_or_else(|| {
            CommandError::usage(format_args!(
                "'{text}' is not a partition, such as orders-3"
            ))
        })?;
        Ok(TopicPartition {
            topic: topic.to_owned(),
            topic_id: Default::default(),
            partition,
        })
    });
    let mut partitions = named.collect::<CommandResult<Vec<_>>>()?;
    let client = session::open(&args.request).await?;
    if args.all {
        let moving = client.operations().reassignments().await?.into_iter();
        partitions = moving.filter_map(|it| it.partition).collect();
    }
    let cancelled = partitions.into_iter().map(|partition| Reassignment {
        partition: Some(partition),
        replicas: Vec::new(),
    });
    let (partitions, several) = alter(&client, cancelled.collect(), false).await?;
    let cancelled = Cancelled { partitions };
    output::print(args.request.output.output, &cancelled, cancelled_text)?;
    several.outcome()?;
    match client.operations().reassignments().await?.is_empty() {
        true => limit::finish(&client, false).await,
        false => Ok(()),
    }
}

#[derive(Debug, Serialize)]
struct Cancelled {
    partitions: usize,
}

fn cancelled_text(cancelled: &Cancelled) -> String {
    match cancelled.partitions {
        0 => "no move was cancelled\n".to_owned(),
        count => format!("cancelled the move of {}\n", counted(count, "partition")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_that_are_there_already_are_not_said_to_move() {
        for (partitions, already_there, text) in [
            (3, 0, "moving 3 partitions"),
            (
                3,
                2,
                "moving 1 partition; 2 are already where the plan wants them",
            ),
            (
                3,
                3,
                "nothing has to move: 3 are already where the plan wants them",
            ),
            (0, 0, "no partition moves"),
        ] {
            let applied = Applied {
                partitions,
                already_there,
            };
            assert_eq!(applied_text(&applied), format!("{text}\n"));
        }
    }

    #[test]
    fn of_many_partitions_that_are_stuck_some_are_named() {
        let stuck = |count| {
            let partition = |partition| TopicPartition {
                topic: "t".to_owned(),
                partition,
                ..TopicPartition::default()
            };
            about_stuck(&(0..count).map(partition).collect::<Vec<_>>())
        };
        assert!(stuck(2).starts_with("t-0, t-1 must stay"), "{}", stuck(2));
        assert!(stuck(12).contains("t-9 and 2 other partitions must"));
    }

    #[test]
    fn a_file_of_kafkas_tools_is_read_and_a_bad_one_is_refused_with_its_fault() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("plan.json");
        let told = |text: &str| {
            std::fs::write(&path, text).unwrap();
            read(&path).map_err(|error| error.reason.to_string())
        };
        let file = told(
            "\u{feff}{\"version\":1,\"partitions\":[{\"topic\":\"t\",\"partition\":0,\
             \"replicas\":[1,2],\"log_dirs\":[\"any\",\"any\"]}]}\r\n",
        );
        assert_eq!(file.unwrap().partitions[0].replicas, [1, 2]);
        let refused = |text: &str, fault: &str| {
            let error = told(text).unwrap_err();
            assert!(error.contains(fault), "{error}");
        };
        let entry = |more: &str| {
            format!(
                r#"{{"version":1,"partitions":[{{"topic":"t","partition":0,"replicas":[1],{more}}}]}}"#
            )
        };
        refused(&entry(r#""log_dirs":["/fast"]"#), "log directory /fast");
        refused(&entry(r#""leader":1"#), "unknown field `leader`");
        refused("{\"version\":2,\"partitions\":[]}", "version 2");
        refused(
            "{\"version\":1,\"partitions\":[{\"topic\":\"t\"}]}",
            "partition",
        );
        refused(
            "{\"version\":1,\"partitions\":[{\"topic\":\"t\",\"partition\":3,\"replicas\":[]}]}",
            "t-3 has no replicas",
        );
    }
}
