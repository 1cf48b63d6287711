//! `ottla log`: reads a broker's files, and never changes them.

mod committed;
mod export;

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use ottla_log::RealDisk;
use ottla_log::dump::{DumpedBatch, SegmentSummary, dump_segment, is_segment as is_named_segment};
use ottla_log::verify::{self, Finding, verify_dir};
use ottla_model::batch::decode_records;
use ottla_model::limits::BATCH_BYTES_MAX;
use ottla_node::directory;
use ottla_views::record::RecordView;
use serde::Serialize;

use self::committed::CommittedTransactions;
use crate::args::OutputArgs;
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, OutputFormat, counted, stdout_error};

/// The most bytes that the records of one batch may decompress to.
const UNPACKED_MAX: usize = 2 * BATCH_BYTES_MAX;

/// Commands under `ottla log`.
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// List the batches of segment files; exits with 3 if one is corrupt
    Dump(DumpArgs),
    /// Check a broker's segments, journal and checkpoint; exits with 3 if one is corrupt
    Verify(VerifyArgs),
    /// Produce the records of a folder that a broker has set aside; exits with 3 if some are
    /// corrupt
    ///
    /// Keys, values, headers and timestamps stay as they are. Transactions that the folder does not
    /// show as committed are left out
    Export(Box<export::ExportArgs>),
}

#[derive(Debug, Args)]
pub struct DumpArgs {
    /// Segment files (`*.log`)
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Also list the records in each batch
    #[arg(long)]
    records: bool,
    /// Leave out transactions that the files do not show as committed. Give one partition's files,
    /// in order
    #[arg(long)]
    read_committed: bool,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// A broker's data directory, or the folder in it that holds `partitions`
    directory: PathBuf,
    #[command(flatten)]
    output: OutputArgs,
}

/// Runs a command under `ottla log`.
pub async fn run(command: &LogCommand) -> CommandResult {
    match command {
        LogCommand::Dump(args) => dump(args),
        LogCommand::Verify(args) => verify(args),
        LogCommand::Export(args) => export::run(args).await,
    }
}

#[derive(Debug, Serialize)]
struct BatchLine<'a> {
    file: &'a Path,
    position: u64,
    size: usize,
    base_offset: i64,
    last_offset: i64,
    records: i32,
    leader_epoch: i32,
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
    compression: &'static str,
    max_timestamp_ms: i64,
    crc: u32,
    /// Absent if the batch is intact.
    damage: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    record_list: Option<Vec<serde_json::Value>>,
}

impl<'a> BatchLine<'a> {
    fn new(file: &'a Path, batch: &DumpedBatch) -> BatchLine<'a> {
        let header = &batch.header;
        BatchLine {
            file,
            position: batch.position,
            size: header.size,
            base_offset: header.base_offset.0,
            last_offset: header.last_offset().0,
            records: header.record_count,
            leader_epoch: header.leader_epoch.0,
            producer_id: header.producer_id.0,
            producer_epoch: header.producer_epoch.0,
            base_sequence: header.base_sequence,
            compression: header
                .attributes
                .compression()
                .map_or("unknown", |codec| codec.name()),
            max_timestamp_ms: header.max_timestamp.0,
            crc: header.crc,
            damage: batch.validity.as_ref().err().map(ToString::to_string),
            record_list: None,
        }
    }

    /// One line of the table. Column widths are fixed, because lines are printed while the file is
    /// read.
    fn text(&self) -> String {
        let state = self.damage.as_deref().unwrap_or("ok");
        format!(
            "{:>12} {:>12} {:>8} {:>6} {:>8} {:>6} {:>10} {:>7} {:08x} {:>9} {:>12}  {state}",
            self.base_offset,
            self.last_offset,
            self.records,
            self.leader_epoch,
            self.producer_id,
            self.producer_epoch,
            self.base_sequence,
            self.compression,
            self.crc,
            self.size,
            self.position,
        )
    }
}

fn heading() -> String {
    format!(
        "{:>12} {:>12} {:>8} {:>6} {:>8} {:>6} {:>10} {:>7} {:>8} {:>9} {:>12}  {}",
        "BASE",
        "LAST",
        "COUNT",
        "EPOCH",
        "PID",
        "PEPOCH",
        "SEQ",
        "CODEC",
        "CRC",
        "SIZE",
        "POS",
        "STATE"
    )
}

fn committed_in(files: &[PathBuf]) -> CommandResult<CommittedTransactions> {
    let mut found = CommittedTransactions::default();
    for path in files {
        check_readable(path)?;
        let mut end = 0;
        let summary = dump_segment(&RealDisk, path, &mut |it| {
            if it.follows_unreadable {
                found.skip_unreadable();
            }
            end = it.position + it.bytes.len() as u64;
            found.observe(&it.header, it.validity.is_ok());
        })?;
        if summary.trailing_bytes > 0 || summary.unreadable.iter().any(|it| it.bytes.end > end) {
            found.skip_unreadable();
        }
    }
    if found.undecided() > 0 {
        output::note(format_args!(
            "warning: left out {} without a known outcome",
            counted(found.undecided(), "transaction")
        ));
    }
    Ok(found)
}

fn dump(args: &DumpArgs) -> CommandResult {
    let committed = args
        .read_committed
        .then(|| committed_in(&args.files))
        .transpose()?;
    let mut damaged = false;
    for path in &args.files {
        let summary = dump_file(args, path, committed.as_ref())?;
        damaged |= summary.invalid > 0 || !is_segment(path, &summary);
        for range in &summary.unreadable {
            damaged = true;
            output::note(format_args!("{}: {range}", path.display()));
        }
        output::note(format_args!(
            "{}: {}",
            path.display(),
            verdict(path, &summary)
        ));
    }
    if damaged {
        return Err(CommandError::condition_told("a batch is corrupt"));
    }
    Ok(())
}

/// Whether a file can be a segment: it begins with a batch, or it is empty and has the name of a
/// segment, as before the first write.
fn is_segment(path: &Path, summary: &SegmentSummary) -> bool {
    summary.batches > 0 || (summary.trailing_bytes == 0 && is_named_segment(path))
}

/// The summary of a file.
fn verdict(path: &Path, summary: &SegmentSummary) -> String {
    if !is_segment(path, summary) {
        return format!(
            "not a segment file (*.log), or a corrupt one: its {} do not begin with a complete \
             record batch",
            counted(summary.trailing_bytes, "byte")
        );
    }
    format!(
        "{} in {}, {} of them corrupt, {} after the last one",
        counted(summary.batches, "batch"),
        counted(summary.bytes, "byte"),
        summary.invalid,
        counted(summary.trailing_bytes, "byte")
    )
}

fn dump_file(
    args: &DumpArgs,
    path: &Path,
    committed: Option<&CommittedTransactions>,
) -> CommandResult<SegmentSummary> {
    check_readable(path)?;
    let json = args.output.output == OutputFormat::Json;
    let mut out = output::stdout();
    if !json {
        writeln!(out, "{}", heading()).map_err(stdout_error)?;
    }
    // The visitor cannot return an error: the first one is kept, and later batches are skipped.
    let mut failure: Option<anyhow::Error> = None;
    let summary = dump_segment(&RealDisk, path, &mut |batch| {
        let is_shown =
            batch.validity.is_err() || committed.is_none_or(|it| it.contains(&batch.header));
        if failure.is_none() && is_shown {
            failure = write_batch(args, path, batch, &mut out).err();
        }
    })?;
    match failure {
        Some(error) => Err(error.into()),
        None => {
            out.flush().map_err(stdout_error)?;
            Ok(summary)
        }
    }
}

pub fn check_readable(path: &Path) -> CommandResult {
    if path.is_dir() {
        let reason = format!(
            "{} is a directory; give its segment files, or check it with `ottla log verify`",
            path.display()
        );
        return Err(CommandError::usage(reason));
    }
    File::open(path).map(drop).map_err(|error| {
        let exit = match error.kind() {
            std::io::ErrorKind::NotFound => Exit::NotFound,
            _ => Exit::Failure,
        };
        CommandError::new(exit, error).context(format!("cannot open {}", path.display()))
    })
}

fn write_batch(
    args: &DumpArgs,
    path: &Path,
    batch: &DumpedBatch,
    out: &mut impl std::io::Write,
) -> anyhow::Result<()> {
    let mut line = BatchLine::new(path, batch);
    if args.records && batch.validity.is_ok() {
        let records = records(batch);
        let records = records.with_context(|| format!("cannot dump {}", path.display()))?;
        line.record_list = Some(records);
    }
    if args.output.output == OutputFormat::Json {
        serde_json::to_writer(&mut *out, &line).map_err(|error| stdout_error(error.into()))?;
        return writeln!(out).map_err(stdout_error);
    }
    writeln!(out, "{}", line.text()).map_err(stdout_error)?;
    for record in line.record_list.iter().flatten() {
        writeln!(out, "    {record}").map_err(stdout_error)?;
    }
    Ok(())
}

/// The records of an intact batch.
pub fn read_records(batch: &DumpedBatch) -> anyhow::Result<Vec<ottla_model::batch::Record>> {
    decode_records(&batch.bytes, UNPACKED_MAX)
        .with_context(|| format!("cannot decode the batch at byte {}", batch.position))
}

fn records(batch: &DumpedBatch) -> anyhow::Result<Vec<serde_json::Value>> {
    let records = read_records(batch)?;
    let json = |record: &ottla_model::batch::Record| {
        let view = RecordView {
            topic: "",
            partition: -1,
            offset: record.offset.0,
            timestamp_ms: record.timestamp.0,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
            delivery_count: None,
        };
        let mut json = view.to_json();
        if let Some(object) = json.as_object_mut() {
            // A segment file does not contain the name of its topic.
            object.remove("topic");
            object.remove("partition");
        }
        json
    };
    Ok(records.iter().map(json).collect())
}

#[derive(Debug, Serialize)]
struct Verified {
    directory: PathBuf,
    /// Without a checkpoint, the expected end of the segments is unknown.
    has_checkpoint: bool,
    /// The partitions that the checkpoint and the journal list or, without them, those on disk.
    partitions: u64,
    segments: u64,
    bytes: u64,
    findings: Vec<Damage>,
    /// Files that the running node removed or replaced during the check.
    skipped: Vec<PathBuf>,
}

#[derive(Debug, Serialize)]
struct Damage {
    path: PathBuf,
    what: String,
}

impl From<Finding> for Damage {
    fn from(Finding { path, what }: Finding) -> Damage {
        Damage { path, what }
    }
}

/// The broker's log for a given directory: the directory itself, or the log in a data directory. A
/// directory without a log is an error, so that it does not look as if it had been checked.
fn log_directory(named: &Path) -> Result<PathBuf, CommandError> {
    let candidates = ["", "log", "broker/log", "data/broker/log"].map(|below| named.join(below));
    for dir in &candidates {
        // A directory without read permission must not be reported as missing.
        if let Err(error) = std::fs::metadata(dir.join("partitions"))
            && error.kind() == std::io::ErrorKind::PermissionDenied
        {
            let what = format!(
                "cannot read {}; run this command as the node's user",
                dir.display()
            );
            return Err(CommandError::from(error).context(what));
        }
    }
    let found = candidates
        .into_iter()
        .find(|dir| dir.join("partitions").is_dir());
    found.ok_or_else(|| {
        let way_out = if let Some(log) = log_around(named) {
            format!("it is part of one: use {}", log.display())
        } else if is_of_a_controller(named) {
            "it has only a controller's files, which the controller checks at every start"
                .to_owned()
        } else {
            "use a node's data directory, or the directory in it that contains partitions/"
                .to_owned()
        };
        let named = named.display();
        let reason = anyhow::anyhow!("there is no broker log in {named}; {way_out}");
        CommandError::new(Exit::NotFound, reason)
    })
}

/// The broker's log that contains a directory, such as `partitions` or the directory of a
/// partition.
fn log_around(named: &Path) -> Option<PathBuf> {
    let named = named.canonicalize().ok()?;
    let mut around = named.ancestors().skip(1).take(2);
    let log = around.find(|dir| dir.join("partitions").is_dir());
    log.map(Path::to_owned)
}

/// Whether a directory is, or contains, a controller's directory.
fn is_of_a_controller(named: &Path) -> bool {
    let candidates = ["", "controller", "data/controller"].map(|below| named.join(below));
    candidates
        .iter()
        .any(|dir| dir.join("meta.json").is_file() && dir.join("snapshots").is_dir())
}

/// The process of the node that owns a broker's log, if it is running. The lock file is in the data
/// directory, at most two levels up.
fn running(log: &Path) -> Option<u32> {
    let log = log.canonicalize().ok()?;
    log.ancestors().take(3).find_map(directory::holder)
}

/// Checks the batches of every segment file on disk.
fn verify_segments(log: &Path) -> anyhow::Result<verify::Verified> {
    let mut seen = verify::Verified::default();
    for partition in entries(&log.join("partitions"))? {
        if !partition.is_dir() {
            continue;
        }
        seen.partitions += 1;
        for path in entries(&partition)? {
            if !is_named_segment(&path) {
                continue;
            }
            let mut first_at = None;
            let dumped = dump_segment(&RealDisk, &path, &mut |batch| {
                if batch.validity.is_err() {
                    first_at.get_or_insert(batch.position);
                }
            });
            let what = match dumped {
                Ok(summary) => {
                    seen.segments += 1;
                    seen.bytes += summary.bytes;
                    match (summary.unreadable.first(), first_at) {
                        (Some(range), _) => range.to_string(),
                        (None, Some(at)) => verify::damaged_batches(summary.invalid, at),
                        (None, None) => continue,
                    }
                }
                Err(_) if !path.exists() => "the file is missing".to_owned(),
                Err(error) => return Err(error.into()),
            };
            seen.findings.push(Finding { path, what });
        }
    }
    Ok(seen)
}

/// The entries of a directory; none if it does not exist, as after the deletion of a topic.
fn entries(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let read = || -> std::io::Result<Vec<PathBuf>> {
        let entries = std::fs::read_dir(directory)?;
        entries.map(|entry| Ok(entry?.path())).collect()
    };
    let mut paths = match read() {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        listed => listed.with_context(|| format!("cannot list {}", directory.display()))?,
    };
    paths.sort_unstable();
    Ok(paths)
}

/// Checks a broker's log. Without a checkpoint, or with one so damaged that it lists no segment,
/// every segment on disk is checked on its own.
fn look(directory: &Path, has_checkpoint: bool) -> anyhow::Result<verify::Verified> {
    let seen = verify_dir(&RealDisk, directory)?;
    let tells_nothing = seen.segments == 0 && !seen.findings.is_empty();
    if has_checkpoint && !tells_nothing {
        return Ok(seen);
    }
    let alone = verify_segments(directory)?;
    Ok(verify::Verified {
        // A partition has no directory while all its records are in the journal.
        partitions: seen.partitions.max(alone.partitions),
        findings: seen.findings.into_iter().chain(alone.findings).collect(),
        ..alone
    })
}

/// A finding with the identity of its file: a running node replaces files, and the new one may show
/// the same finding.
#[derive(Debug, Clone, PartialEq)]
struct Sighting {
    finding: Finding,
    file: Option<(u64, Option<SystemTime>)>,
}

fn sightings(findings: Vec<Finding>) -> Vec<Sighting> {
    let of = |finding: Finding| {
        let file = std::fs::metadata(&finding.path).ok();
        let file = file.map(|file| (file.ino(), file.created().ok()));
        Sighting { finding, file }
    };
    findings.into_iter().map(of).collect()
}

/// Splits findings into those that a second check confirms and those that it does not: a running
/// node deletes and compacts files, which is not damage.
fn lasting(found: Vec<Sighting>, again: &[Sighting]) -> (Vec<Finding>, Vec<Finding>) {
    let (stays, goes): (Vec<_>, Vec<_>) = found.into_iter().partition(|seen| again.contains(seen));
    let finding = |seen: Sighting| seen.finding;
    (
        stays.into_iter().map(finding).collect(),
        goes.into_iter().map(finding).collect(),
    )
}

fn verify(args: &VerifyArgs) -> CommandResult {
    if !args.directory.is_dir() {
        let reason = anyhow::anyhow!("there is no directory {}", args.directory.display());
        return Err(CommandError::new(Exit::NotFound, reason));
    }
    let directory = log_directory(&args.directory)?;
    let process = running(&directory);
    if let Some(process) = process {
        output::note(format_args!(
            "the node is running as process {process}; files that it is writing may look incomplete"
        ));
    }
    let checkpoints = ["checkpoint", "checkpoint.copy"].map(|name| directory.join(name));
    let has_checkpoint = checkpoints.iter().any(|path| path.is_file());
    let seen = look(&directory, has_checkpoint)?;
    if !has_checkpoint {
        output::note(format_args!(
            "{} has no checkpoint yet: the batches are checked, but missing ones at the end \
             cannot be detected",
            directory.display()
        ));
    }
    let runs = process.is_some() || running(&directory).is_some();
    let (findings, skipped) = match runs && !seen.findings.is_empty() {
        true => {
            let found = sightings(seen.findings);
            let again = look(&directory, has_checkpoint)?.findings;
            lasting(found, &sightings(again))
        }
        false => (seen.findings, Vec::new()),
    };
    if !skipped.is_empty() {
        output::note(format_args!(
            "skipped {} that the running node removed or replaced",
            counted(skipped.len(), "file")
        ));
    }
    let verified = Verified {
        has_checkpoint,
        partitions: seen.partitions,
        segments: seen.segments,
        bytes: seen.bytes,
        directory,
        findings: findings.into_iter().map(Damage::from).collect(),
        skipped: skipped.into_iter().map(|finding| finding.path).collect(),
    };
    output::print(args.output.output, &verified, |verified| {
        if verified.findings.is_empty() {
            return format!(
                "{}: no corruption found in {} with {} of {}\n",
                verified.directory.display(),
                counted(verified.partitions, "partition"),
                counted(verified.segments, "segment"),
                counted(verified.bytes, "byte"),
            );
        }
        let line = |damage: &Damage| format!("{}: {}\n", damage.path.display(), damage.what);
        verified.findings.iter().map(line).collect()
    })?;
    if verified.findings.is_empty() {
        Ok(())
    } else {
        Err(CommandError::condition_told("corruption was found"))
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::{BatchBuilder, NewRecord};
    use ottla_model::compression::Compression;

    use super::*;

    fn dumped(bytes: &[u8]) -> CommandResult {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("00000000000000000000.log");
        std::fs::write(&file, bytes).unwrap();
        dump(&DumpArgs {
            read_committed: false,
            files: vec![file],
            records: false,
            output: OutputArgs {
                output: OutputFormat::Json,
            },
        })
    }

    /// A pipe whose reader leaves after a few bytes.
    struct Leaving(usize);

    impl std::io::Write for Leaving {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            if self.0 == 0 {
                return Err(std::io::ErrorKind::BrokenPipe.into());
            }
            let taken = bytes.len().min(self.0);
            self.0 -= taken;
            Ok(taken)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn batch() -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(&NewRecord::default()).unwrap();
        builder.build().unwrap().to_vec()
    }

    #[test]
    fn a_reader_that_leaves_ends_a_dump_quietly_in_either_form() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("00000000000000000000.log");
        std::fs::write(&path, batch()).unwrap();
        for output in [OutputFormat::Json, OutputFormat::Table] {
            let args = DumpArgs {
                read_committed: false,
                files: Vec::new(),
                records: false,
                output: OutputArgs { output },
            };
            let mut left = Vec::new();
            dump_segment(&RealDisk, &path, &mut |batch| {
                left.push(write_batch(&args, &path, batch, &mut Leaving(9)));
            })
            .unwrap();
            let error = CommandError::from(left.remove(0).unwrap_err());
            assert!(error.is_stdout_closed(), "{output:?}: {error}");
        }
    }

    #[test]
    fn a_checksum_is_shown_with_all_its_digits() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("00000000000000000000.log");
        std::fs::write(&path, batch()).unwrap();
        let mut shown = Vec::new();
        dump_segment(&RealDisk, &path, &mut |batch| {
            let mut line = BatchLine::new(&path, batch);
            line.crc = 0xab;
            shown.push(line.text());
        })
        .unwrap();
        assert!(shown[0].contains(" 000000ab "), "{shown:?}");
    }

    #[test]
    fn without_a_checkpoint_the_segments_are_still_checked() {
        let directory = tempfile::tempdir().unwrap();
        let partition = directory.path().join("broker/log/partitions/a-0");
        std::fs::create_dir_all(&partition).unwrap();
        let file = partition.join("00000000000000000000.log");
        let verified = || {
            verify(&VerifyArgs {
                directory: directory.path().to_owned(),
                output: OutputArgs {
                    output: OutputFormat::Json,
                },
            })
        };
        let mut builder = BatchBuilder::new(Compression::None);
        let record = NewRecord {
            value: Some(b"value"),
            ..NewRecord::default()
        };
        builder.push(&record).unwrap();
        let mut batch = builder.build().unwrap().to_vec();
        std::fs::write(&file, &batch).unwrap();
        assert!(verified().is_ok());
        let last = batch.len() - 1;
        batch[last] ^= 1;
        std::fs::write(&file, &batch).unwrap();
        assert_eq!(verified().unwrap_err().exit, Exit::Condition);
        let _lock = directory::DirectoryLock::take(directory.path()).unwrap();
        let log = directory.path().join("broker/log");
        assert_eq!(running(&log), Some(std::process::id()));
    }

    #[test]
    fn segments_that_the_checkpoint_does_not_list_are_counted_too() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path();
        let segment = batch();
        for partition in ["partitions/a-0", "partitions/a-1"] {
            std::fs::create_dir_all(log.join(partition)).unwrap();
            let file = log.join(partition).join("00000000000000000000.log");
            std::fs::write(file, &segment).unwrap();
        }
        let counted = |has_checkpoint| {
            let seen = look(log, has_checkpoint).unwrap();
            (
                seen.findings.len(),
                seen.partitions,
                seen.segments,
                seen.bytes,
            )
        };
        let bytes = 2 * segment.len() as u64;
        assert_eq!(counted(false), (0, 2, 2, bytes));
        std::fs::write(log.join("checkpoint"), "damaged").unwrap();
        assert_eq!(counted(true), (1, 2, 2, bytes));
    }

    #[test]
    fn a_directory_inside_the_log_is_answered_with_the_one_to_use() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().canonicalize().unwrap().join("broker/log");
        let partition = log.join("partitions/a-0");
        std::fs::create_dir_all(&partition).unwrap();
        for named in [log.join("partitions"), partition] {
            let told = log_directory(&named).unwrap_err();
            assert_eq!(told.exit, Exit::NotFound);
            let told = told.to_string();
            assert!(told.ends_with(&format!("use {}", log.display())), "{told}");
        }
    }

    #[test]
    fn files_that_a_running_node_removed_or_replaced_are_not_damage() {
        let directory = tempfile::tempdir().unwrap();
        let partition = directory.path().join("partitions/t-0");
        std::fs::create_dir_all(&partition).unwrap();
        let file = partition.join("00000000000000000000.log");
        let look = || sightings(look(directory.path(), false).unwrap().findings);
        let record = NewRecord {
            value: Some(b"value"),
            ..NewRecord::default()
        };
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(&record).unwrap();
        let whole = builder.build().unwrap().to_vec();
        let mut damaged = whole.clone();
        damaged[whole.len() - 1] ^= 1;
        std::fs::write(&file, &damaged).unwrap();
        let found = look();
        assert_eq!(found.len(), 1, "{found:?}");
        let told = vec![found[0].finding.clone()];
        assert_eq!(
            lasting(found.clone(), &look()),
            (told.clone(), vec![]),
            "it is damaged"
        );
        let replacement = directory.path().join("replacement");
        for bytes in [&damaged, &whole] {
            std::fs::write(&replacement, bytes).unwrap();
            std::fs::rename(&replacement, &file).unwrap();
            assert_eq!(
                lasting(found.clone(), &look()),
                (vec![], told.clone()),
                "another took its place"
            );
        }
        std::fs::remove_file(&file).unwrap();
        assert_eq!(lasting(found, &look()), (vec![], told), "it was removed");
    }

    #[test]
    fn a_file_that_is_not_a_segment_is_reported_as_such() {
        let error = dumped(b"[package]\nname = \"ottla\"\n").unwrap_err();
        assert_eq!(error.exit, Exit::Condition);
        assert!(dumped(b"").is_ok(), "a segment may still be empty");
        let summary = |trailing_bytes| SegmentSummary {
            trailing_bytes,
            ..SegmentSummary::default()
        };
        let said = |name: &str, bytes| verdict(Path::new(name), &summary(bytes));
        assert!(said("00000000000000000001.wal", 7).contains("not a segment file (*.log)"));
        assert!(said("00000000000000000000.index", 0).contains("not a segment file"));
        assert!(said("00000000000000000000.log", 0).starts_with("0 batches"));
    }

    #[test]
    fn a_controllers_directory_is_recognised() {
        let directory = tempfile::tempdir().unwrap();
        let refusal = || log_directory(directory.path()).unwrap_err().to_string();
        assert!(
            refusal().contains("use a node's data directory"),
            "{}",
            refusal()
        );
        let controller = directory.path().join("controller");
        std::fs::create_dir_all(controller.join("snapshots")).unwrap();
        std::fs::write(controller.join("meta.json"), "{}").unwrap();
        assert!(
            refusal().contains("only a controller's files"),
            "{}",
            refusal()
        );
    }
}
