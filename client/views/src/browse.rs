//! Reads a page of records, forwards or backwards, and keeps those that match a search. A call has
//! a bounded cost, and returns the offsets at which the next call continues.

mod backward;
mod expression;
mod forward;
mod reader;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::{Client, ClientError, ConsumeError, ConsumedRecord, ErrorCode};
use ottla_model::error::ApiError;
use ottla_model::{Offset, PartitionIndex};
use ottla_schema::worker::Workers;
use tokio::time::{Instant, timeout_at};

use self::backward::BackwardScan;
pub use self::expression::Expression;
use self::forward::ForwardScan;
use self::reader::Reader;
use crate::place::places_in;
use crate::position::Position;
use crate::schemas::{Decoder, FieldFilter};

/// The most bytes of records that are kept while they are sorted.
const KEPT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// How long a call reads at most.
const READ_TIMEOUT: Duration = Duration::from_secs(6);

/// Where to start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum From {
    /// With the last records of the topic.
    Newest,
    Position(Position),
    /// Where an earlier call ended: see [`Found::next`].
    Offsets(BTreeMap<i32, i64>),
    /// With the last records below these offsets: see [`Found::previous`].
    Before(BTreeMap<i32, i64>),
}

/// A record must meet all parts that are present.
#[derive(Debug, Clone, Default)]
pub struct Criteria {
    /// In the key, the value or the headers, also when decoded.
    pub text: Option<String>,
    pub field: Option<FieldFilter>,
    pub expression: Option<Expression>,
}

impl Criteria {
    pub fn is_empty(&self) -> bool {
        self.text.is_none() && self.field.is_none() && self.expression.is_none()
    }
}

/// What to read.
#[derive(Debug, Clone)]
pub struct Wanted {
    pub topic: String,
    /// `None`: all partitions.
    pub partition: Option<i32>,
    pub from: From,
    /// The most records to return.
    pub limit: usize,
    pub criteria: Criteria,
    /// Whether to wait for a record if there is none yet.
    pub waits: bool,
    /// Whether partitions without a leader are left out. Otherwise they fail the call.
    pub skips_offline: bool,
    /// After this time, the call finishes the reads that it has begun and returns.
    pub time_slice: Duration,
}

/// What was read.
#[derive(Debug, Default)]
pub struct Found {
    /// The oldest first.
    pub records: Vec<ConsumedRecord>,
    /// The next offset of each partition.
    pub next: BTreeMap<i32, i64>,
    /// The offsets below which older records are; `None` if there are none.
    pub previous: Option<BTreeMap<i32, i64>>,
    /// How many records were looked at.
    pub examined: u64,
    /// How many offsets are left in the direction of reading.
    pub remaining: i64,
    /// Whether the ends of the partitions were reached.
    pub is_complete: bool,
    /// Whether the time was over while there were records to read.
    pub has_timed_out: bool,
    /// Why some records were searched only as bytes.
    pub undecoded: Option<String>,
    /// The partitions that were left out.
    pub offline: Vec<i32>,
}

/// Reads records.
///
/// # Errors
/// If the topic or the partition does not exist, or nothing of it can be read.
pub async fn browse(
    client: &Client,
    wanted: &Wanted,
    decoder: &mut Decoder,
    workers: &dyn Workers,
) -> Result<Found, ConsumeError> {
    let (position, cursor) = match &wanted.from {
        From::Position(position) => (*position, None),
        From::Newest => (Position::Latest, None),
        From::Offsets(offsets) => (Position::Earliest, Some(offsets)),
        From::Before(offsets) => (Position::Latest, Some(offsets)),
    };
    let (partitions, offline) = partitions(client, wanted).await?;
    let mut places = places_in(client, &wanted.topic, &partitions, position).await?;
    for (partition, place) in &mut places {
        if let Some(offset) = cursor.and_then(|it| it.get(partition)) {
            place.at = Offset(*offset).clamp(place.extent.first, place.extent.end);
        }
    }
    let is_empty = places.values().all(|it| it.extent.first == it.extent.end);
    let is_backwards =
        matches!(wanted.from, From::Newest | From::Before(_)) && !(wanted.waits && is_empty);
    let mut reader = Reader::new(client, wanted, decoder, workers);
    let now = Instant::now();
    let (slice_end, deadline) = (now + wanted.time_slice, now + READ_TIMEOUT);
    let (outcome, mut found) = if is_backwards {
        let mut scan = BackwardScan::new(&places, wanted.limit);
        let reading = read_backwards(&mut reader, &mut scan, slice_end);
        (timeout_at(deadline, reading).await, scan.found())
    } else {
        let mut scan = ForwardScan::new(places, wanted.limit, wanted.waits);
        let reading = read_forwards(&mut reader, &mut scan, slice_end);
        (timeout_at(deadline, reading).await, scan.found())
    };
    found.undecoded = reader.undecoded;
    // A partition that returns continues where it was.
    for offsets in found.previous.iter_mut().chain([&mut found.next]) {
        offsets.extend(offline.iter().filter_map(|it| cursor?.get_key_value(it)));
    }
    found.offline = offline;
    match outcome {
        // What was read before an error is of use.
        Ok(Err(error)) if found.records.is_empty() => Err(error),
        _ => Ok(found),
    }
}

/// The partitions to read, and the partitions that are left out.
async fn partitions(
    client: &Client,
    wanted: &Wanted,
) -> Result<(Vec<PartitionIndex>, Vec<i32>), ClientError> {
    let described = client.admin().describe_topic(&wanted.topic).await?;
    let mut all = described.topic.unwrap_or_default().partitions;
    if let Some(only) = wanted.partition {
        all.retain(|it| it.partition == only);
        if all.is_empty() {
            let message = format!("the topic '{}' has no partition {only}", wanted.topic);
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message).into());
        }
    }
    let skips = wanted.skips_offline && all.iter().any(|it| it.leader_id.is_some());
    let offline = all.extract_if(.., |it| skips && it.leader_id.is_none());
    let offline = offline.map(|it| it.partition).collect();
    Ok((
        all.iter().map(|it| PartitionIndex(it.partition)).collect(),
        offline,
    ))
}

/// Decides what is read next, and which records make the page.
trait Scan: Send {
    /// Whether the record is in a range that is being read.
    fn wants(&self, record: &ConsumedRecord) -> bool;
    fn on_record(&mut self, record: ConsumedRecord, is_match: bool);
    /// All records below `position` were delivered. Returns whether the partition's range is done.
    fn on_position(&mut self, partition: i32, position: Offset) -> bool;
}

async fn read_backwards(
    reader: &mut Reader<'_>,
    scan: &mut BackwardScan,
    slice_end: Instant,
) -> Result<(), ConsumeError> {
    while Instant::now() < slice_end && !scan.is_done() {
        reader.assign(scan.begin_round()).await?;
        while scan.is_in_round() {
            reader.poll(scan).await?;
        }
    }
    Ok(())
}

async fn read_forwards(
    reader: &mut Reader<'_>,
    scan: &mut ForwardScan,
    slice_end: Instant,
) -> Result<(), ConsumeError> {
    reader.assign(scan.starts()).await?;
    while !scan.is_done() && (Instant::now() < slice_end || scan.awaits_first_record()) {
        reader.poll(scan).await?;
    }
    Ok(())
}

/// A copy to keep. A slice would keep its whole batch in memory.
fn detached(mut record: ConsumedRecord) -> ConsumedRecord {
    let headers = record.headers.iter_mut().map(|it| &mut it.value);
    let parts = [&mut record.key, &mut record.value].into_iter();
    for part in parts.chain(headers).flatten() {
        *part = bytes::Bytes::copy_from_slice(part);
    }
    record
}
