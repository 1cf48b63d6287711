//! `ottla cluster backup`, `restore` and `claim-store`, and `ottla drill restore`.

use std::fmt::Write as _;
use std::path::{PathBuf, absolute};
use std::time::Duration;

use clap::Args;
use ottla_client::{ClientError, v1};
use ottla_lab::drill::restore::{self as drill, Report};
use ottla_model::ErrorCode;
use ottla_model::units::{show_bytes_about, show_duration, show_measured};
use ottla_node::config::TieredStorageSection;
use ottla_views::clock::now_ms;
use ottla_views::timestamp::{self, PointInTime};

use crate::args::{OutputArgs, RequestArgs, at_least_one};
use crate::confirm::confirm;
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, Table, counted};
use crate::{duration, session, signals};

#[derive(Debug, Args)]
pub struct BackupArgs {
    /// Make a restore point, and wait until it is in the object store
    #[arg(long)]
    now: bool,
    /// List every restore point, not only each cluster's oldest and newest
    #[arg(long, conflicts_with = "now")]
    all: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct PointArgs {
    /// The id of a restore point, or of a cluster for its newest; needed if the store has several
    /// clusters
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    from: Option<String>,
    /// Take the newest point up to this time, such as 2026-01-31T12:00:00Z or -1h
    #[arg(long, value_name = "TIME", value_parser = PointInTime::parse, allow_hyphen_values = true)]
    before: Option<PointInTime>,
}

impl PointArgs {
    pub fn request(self) -> v1::RestoreClusterRequest {
        v1::RestoreClusterRequest {
            from: self.from.unwrap_or_default(),
            before_ms: self.before.map(|it| it.millis(now_ms())),
            ..Default::default()
        }
    }
}

#[derive(Debug, Args)]
#[command(mut_arg("timeout", |it| it.default_value("10m")))]
pub struct RestoreArgs {
    #[command(flatten)]
    point: PointArgs,
    /// Give topics at most so many replicas, for a cluster with fewer brokers
    #[arg(long, value_name = "N", value_parser = at_least_one::<u32>)]
    max_replication_factor: Option<u32>,
    /// Only show what would be restored
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct DrillArgs {
    /// The brokers' tiered_storage.url, such as s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long, value_name = "URL")]
    store: String,
    /// A file with the store's endpoint and credentials, over the environment's
    #[arg(long, value_name = "FILE")]
    options_file: Option<PathBuf>,
    /// Allow credentials from the cloud's instance metadata service
    #[arg(long)]
    instance_metadata: bool,
    #[command(flatten)]
    point: PointArgs,
    /// Fail if the restore point is older, such as 30m; a bare number means seconds
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_age: Option<Duration>,
    /// Fail if reading a topic makes no progress for so long; a bare number means seconds
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = duration::parse)]
    read_timeout: Duration,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
pub struct ClaimArgs {
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    request: RequestArgs,
}

pub async fn claim_store(args: ClaimArgs) -> CommandResult {
    let operations = session::open(&args.request).await?.operations();
    if !args.yes {
        let consequence = "any other cluster with this cluster's id loses its objects in the store";
        confirm(
            &format!("Claim the object store? Note that {consequence}."),
            consequence,
        )?;
    }
    operations.claim_object_store().await?;
    let text = "claimed the object store; `ottla cluster backup --now` uploads what is missing\n";
    Ok(output::print(
        args.request.output.output,
        &serde_json::json!({"claimed": true}),
        |_| text.to_owned(),
    )?)
}

fn age(point: &v1::RestorePoint, now_ms: i64) -> Duration {
    Duration::from_secs(now_ms.saturating_sub(point.time_ms).max(0) as u64 / 1_000)
}

/// With milliseconds, so that `--before` with this time takes this point.
pub fn when(point: &v1::RestorePoint) -> String {
    let (time, age) = (
        timestamp::show(point.time_ms),
        show_duration(age(point, now_ms())),
    );
    format!(
        "{}.{:03}Z ({age} ago)",
        time.trim_end_matches('Z'),
        point.time_ms.rem_euclid(1_000)
    )
}

pub async fn backup(args: BackupArgs) -> CommandResult {
    let (operations, format) = (
        session::open(&args.request).await?.operations(),
        args.request.output.output,
    );
    if !args.now {
        let backup = operations.describe_backup().await?;
        output::print(format, &backup, |it| backup_text(it, args.all))?;
        return verdict(&backup.topics, &backup.problems);
    }
    let point = operations.create_restore_point().await?;
    output::print(format, &point, |it| {
        format!("made the restore point {} of {}\n", it.id, when(it))
    })?;
    let backup = operations.describe_backup().await?;
    warn_of_gaps(&backup.topics);
    for problem in &backup.problems {
        output::note(format_args!("warning: {problem}"));
    }
    verdict(&backup.topics, &backup.problems)
}

fn backup_text(backup: &v1::DescribeBackupResponse, lists_all: bool) -> String {
    let own = backup
        .points
        .iter()
        .filter(|it| it.cluster_id == backup.cluster_id)
        .count();
    let mut text = format!(
        "this cluster, {}, has {}\n",
        backup.cluster_id,
        counted(own, "restore point")
    );
    if let Some(source) = &backup.restored_from {
        let reason = match backup.inherited_partitions {
            _ if backup.is_restoring => "the restore is not complete".to_owned(),
            0 if own == 0 => "this cluster has no restore point yet".to_owned(),
            0 => "they are copied, but older restore points list them until they expire".to_owned(),
            count => format!("copying goes on in {}", counted(count, "partition")),
        };
        let _ = writeln!(text, "its source is the restore point {}", source.id);
        let _ = match backup.needs_source {
            true => writeln!(text, "keep the source's objects: {reason}"),
            false => writeln!(text, "it needs no object of its source any more"),
        };
    }
    let mut table = Table::new(["RESTORE POINT", "TIME"]);
    for point in &backup.points {
        let mut same = backup
            .points
            .iter()
            .filter(|it| it.cluster_id == point.cluster_id);
        if lists_all || [same.next(), same.next_back()].contains(&Some(point)) {
            table.row([point.id.clone(), when(point)]);
        }
    }
    if !backup.points.is_empty() {
        text = text + "\n" + &table.render();
    }
    text += &topics_text(&backup.topics);
    text.extend(backup.problems.iter().map(|it| format!("problem: {it}\n")));
    text
}

fn is_unprotected(topic: &v1::BackupTopic) -> bool {
    !topic.incomplete.is_empty() && !topic.is_excluded
}

fn verdict(topics: &[v1::BackupTopic], problems: &[String]) -> CommandResult {
    match problems.is_empty() && !topics.iter().any(is_unprotected) {
        true => Ok(()),
        false => Err(CommandError::condition_told("the backup has problems")),
    }
}

fn topics_text(topics: &[v1::BackupTopic]) -> String {
    if topics.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["TOPIC", "PARTITIONS", "OFFSETS IN STORE", "BACKED UP"]);
    for topic in topics {
        let offsets: i64 = topic
            .partitions
            .iter()
            .map(|it| it.end_offset - it.start_offset)
            .sum();
        let state = match &*topic.incomplete {
            "" if topic.awaits_point => "not before the next point".to_owned(),
            "" => "yes".to_owned(),
            reason if topic.is_excluded => format!("excluded: {reason}"),
            reason => format!("no: {reason}"),
        };
        table.row([
            topic.name.clone(),
            topic.partitions.len().to_string(),
            offsets.to_string(),
            state,
        ]);
    }
    format!("\n{}", table.render())
}

fn warn_of_gaps(topics: &[v1::BackupTopic]) {
    let incomplete = Vec::from_iter(topics.iter().filter(|it| is_unprotected(it)));
    if let Some(first) = incomplete.first() {
        let more = match incomplete.len() - 1 {
            0 => String::new(),
            count => format!("; and of {}", counted(count, "other topic")),
        };
        output::note(format_args!(
            "warning: the point lacks records of {}: {}{more}",
            first.name, first.incomplete
        ));
    }
}

fn restored_text(verb: &str, it: &v1::RestoreClusterResponse) -> String {
    let point = it.point.clone().unwrap_or_default();
    let counts = [
        counted(it.topics.len(), "topic"),
        counted(it.groups, "group"),
        counted(it.users, "user"),
        counted(it.acls, "ACL"),
    ];
    let mut text = format!(
        "{verb} the state of {}\nfrom the restore point {}\nwith {}\n",
        when(&point),
        point.id,
        counts.join(", ")
    );
    text += &topics_text(&it.topics);
    text.extend(it.notes.iter().map(|it| format!("note: {it}\n")));
    text.extend(it.problems.iter().map(|it| format!("problem: {it}\n")));
    text
}

fn outcome(restored: &v1::RestoreClusterResponse) -> CommandResult {
    warn_of_gaps(&restored.topics);
    verdict(&[], &restored.problems)
}

pub async fn restore(args: RestoreArgs) -> CommandResult {
    let request = v1::RestoreClusterRequest {
        max_replication_factor: args.max_replication_factor.unwrap_or(0),
        validate_only: args.dry_run,
        ..args.point.request()
    };
    let restored = session::open(&args.request)
        .await?
        .operations()
        .restore_cluster(request)
        .await?;
    let verb = if restored.was_complete {
        "nothing was changed; an earlier command has restored"
    } else if args.dry_run {
        "would restore"
    } else {
        "restored"
    };
    output::print(args.request.output.output, &restored, |it| {
        restored_text(verb, it)
    })?;
    outcome(&restored)
}

pub async fn drill(args: DrillArgs) -> CommandResult {
    let mut store = TieredStorageSection {
        url: args.store,
        options_file: args
            .options_file
            .map(absolute)
            .transpose()
            .map_err(CommandError::usage)?,
        instance_metadata: args.instance_metadata,
        read_only: true,
    };
    if let Some(dir) = store.directory() {
        store.url = format!(
            "file://{}",
            absolute(dir).map_err(CommandError::usage)?.display()
        );
    }
    let options = drill::Options {
        store,
        request: args.point.request(),
        read_timeout: args.read_timeout,
        callbacks: super::LAB,
    };
    let (mut stop, began) = (signals::stop_or_quit()?, now_ms());
    let mut report = tokio::select! {
        report = Box::pin(drill::run(options)) => report.map_err(drill_error)?,
        signal = stop.wait() => return Err(anyhow::anyhow!("stopped by {signal}").into()),
    };
    if let Some((point, most)) = report.restored.point.as_ref().zip(args.max_age)
        && age(point, began) > most
    {
        report.restored.problems.push(format!(
            "the restore point is older than {}",
            show_duration(most)
        ));
    }
    let unprotected = report
        .restored
        .topics
        .iter()
        .filter(|it| is_unprotected(it))
        .count();
    if unprotected > 0 {
        report.restored.problems.push(format!(
            "the point lacks records of {}",
            counted(unprotected, "topic")
        ));
    }
    output::print(args.output.output, &report, drill_text)?;
    outcome(&report.restored)
}

/// A restore point that is missing or corrupt fails the drill.
fn drill_error(error: anyhow::Error) -> CommandError {
    match error.downcast_ref().and_then(ClientError::code) {
        Some(ErrorCode::PolicyViolation) => CommandError::new(Exit::Condition, error),
        _ => error.into(),
    }
}

fn drill_text(it: &Report) -> String {
    let [restore, read] = [it.restore_ms, it.read_ms]
        .map(Duration::from_millis)
        .map(show_measured);
    format!(
        "{}\n{}: restored in {restore}; read {} ({}) in {read}\n",
        restored_text("a scratch cluster got", &it.restored),
        if it.restored.problems.is_empty() {
            "PASSED"
        } else {
            "FAILED"
        },
        counted(it.records, "committed record"),
        show_bytes_about(it.bytes),
    )
}
