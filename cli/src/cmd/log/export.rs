//! `ottla log export`: produces the records of a folder that was set aside.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use clap::Args;
use ottla_client::{DeliveryFuture, Producer, ProducerConfig, ProducerRecord};
use ottla_log::dump::{dump_segment, is_segment};
use ottla_log::{Loss, RealDisk};
use ottla_model::batch::Record;
use ottla_model::{Offset, PartitionIndex, TopicIdPartition};
use serde::Serialize;
use tokio::sync::mpsc;

use super::{committed_in, entries, read_records};
use crate::args::RequestArgs;
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, counted};
use crate::session;

/// The most records that wait for their acknowledgement.
const OUTSTANDING_MAX: usize = 10_000;

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// A folder in `quarantine` or `stray`, in its place
    folder: PathBuf,
    /// The topic to write to
    #[arg(long)]
    topic: String,
    /// The partition to write to; by default the one with the folder's number
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Export all records, not only those that the folder reports as lost
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Default, Serialize)]
struct Exported {
    records: u64,
    /// Corrupt batches, and ranges that cannot be read.
    unreadable: u64,
}

pub async fn run(args: &ExportArgs) -> CommandResult {
    let mut files = entries(&args.folder)?;
    files.retain(|path| is_segment(path));
    if files.is_empty() {
        let (folder, logs) = (args.folder.display(), args.folder.join("partitions"));
        let reason = if logs.is_dir() {
            anyhow::anyhow!(
                "{folder} has several logs; give one of the folders in {}",
                logs.display()
            )
        } else if args.folder.is_dir() {
            anyhow::anyhow!("there is no segment file in {folder}")
        } else {
            anyhow::anyhow!("there is no directory {folder}")
        };
        return Err(CommandError::new(Exit::NotFound, reason));
    }
    let partition = (args.partition.map(PartitionIndex)).or_else(|| partition_of(&args.folder));
    let partition = partition.ok_or_else(|| {
        CommandError::usage("the folder's name does not tell its partition; give --partition")
    })?;
    let loss = Loss::read(&RealDisk, &args.folder).filter(|_| !args.all);
    let wanted = loss.map_or_else(|| vec![(Offset::ZERO, None)], |loss| loss.offsets);
    let client = session::open(&args.request).await?;
    let described = client.admin().describe_topic(&args.topic).await?;
    let count = described.topic.unwrap_or_default().partitions.len();
    if partition.0 as usize >= count {
        let (topic, count) = (&args.topic, counted(count, "partition"));
        let reason = anyhow::anyhow!(
            "{topic} has no partition {partition}; it has {count}, so give another --partition"
        );
        return Err(CommandError::new(Exit::NotFound, reason));
    }
    let producer = client.producer(ProducerConfig {
        delivery_timeout: args.request.timeout,
        ..ProducerConfig::default()
    });
    let template = ProducerRecord::new(args.topic.clone(), "").to_partition(partition);
    let (sender, batches) = mpsc::channel(1);
    let reader = tokio::task::spawn_blocking(move || read(&files, &wanted, &sender));
    let mut exported = Exported::default();
    let produced = produce(&producer, &template, batches, &mut exported.records).await;
    let done = counted(exported.records, "record");
    produced.map_err(|error| error.context(format!("the export failed after {done}")))?;
    exported.unreadable = reader.await.map_err(anyhow::Error::from)??;
    output::print(args.request.output.output, &exported, |_| {
        format!("{done} exported to {}-{partition}\n", args.topic)
    })?;
    if exported.unreadable == 0 {
        return Ok(());
    }
    output::note(format_args!(
        "left out {} that cannot be read; `ottla log dump` shows where",
        counted(exported.unreadable, "part")
    ));
    Err(CommandError::condition_told("a batch is corrupt"))
}

/// A folder that was set aside has the name of its log, with a number.
fn partition_of(folder: &Path) -> Option<PartitionIndex> {
    let folder = folder.canonicalize().ok()?;
    let id: TopicIdPartition = folder.file_stem()?.to_str()?.parse().ok()?;
    Some(id.partition)
}

/// Sends the committed records with the wanted offsets. Returns how many parts are unreadable.
fn read(
    files: &[PathBuf],
    wanted: &[(Offset, Option<Offset>)],
    batches: &mpsc::Sender<Vec<Record>>,
) -> CommandResult<u64> {
    let committed = committed_in(files)?;
    let is_wanted = |record: &Record| {
        let mut ranges = wanted.iter();
        ranges.any(|(from, to)| record.offset >= *from && to.is_none_or(|to| record.offset < to))
    };
    let mut unreadable = 0;
    for path in files {
        let summary = dump_segment(&RealDisk, path, &mut |batch| {
            let is_data = batch.validity.is_ok() && !batch.header.attributes.is_control();
            if batches.is_closed() || !is_data || !committed.contains(&batch.header) {
                return;
            }
            match read_records(batch) {
                Ok(mut records) => {
                    records.retain(is_wanted);
                    // The receiver reports why it has stopped.
                    let _ = batches.blocking_send(records);
                }
                Err(_) => unreadable += 1,
            }
        })?;
        unreadable += summary.invalid + summary.unreadable.len() as u64;
        unreadable += u64::from(summary.trailing_bytes > 0);
    }
    Ok(unreadable)
}

async fn produce(
    producer: &Producer,
    template: &ProducerRecord,
    mut batches: mpsc::Receiver<Vec<Record>>,
    acknowledged: &mut u64,
) -> CommandResult {
    let mut outstanding: VecDeque<DeliveryFuture> = VecDeque::new();
    loop {
        let batch = batches.recv().await;
        let kept = if batch.is_some() { OUTSTANDING_MAX } else { 0 };
        for delivery in outstanding.drain(..outstanding.len().saturating_sub(kept)) {
            delivery.await?;
            *acknowledged += 1;
        }
        let Some(records) = batch else {
            return Ok(());
        };
        for record in records {
            let sent = producer.send(ProducerRecord {
                key: record.key,
                value: record.value,
                headers: record.headers,
                timestamp: Some(record.timestamp),
                ..template.clone()
            });
            outstanding.push_back(sent.await?);
        }
    }
}
