//! Reads a few records for people to look at: from a position, in the order of their timestamps,
//! and only those that contain a text or have a field with a value.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::time::Duration;

use ottla_client::{Client, ConsumeError, ConsumedRecord, Consumer, ConsumerConfig};
use ottla_model::{Offset, PartitionIndex};
use ottla_schema::decoding::{Matches, Search};
use ottla_schema::worker::Workers;
use tokio::time::{Instant, timeout_at};

use crate::place::{Place, places};
use crate::position::{Extent, Position};
use crate::schemas::{Decoder, FieldFilter};

/// The most bytes of records that are kept while they are sorted.
const KEPT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// How long after the timeout the records of the last poll may still be searched.
const SEARCH_GRACE: Duration = Duration::from_secs(1);
const BUFFER_BYTES: usize = 2 * 1024 * 1024;
const PARTITION_BYTES: u32 = 256 * 1024;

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

impl From {
    /// Whether the last records are wanted.
    fn is_backwards(&self) -> bool {
        matches!(self, From::Newest | From::Before(_))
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
    /// Only records whose key, value or headers contain this text, also when decoded.
    pub filter: Option<Vec<u8>>,
    pub field: Option<FieldFilter>,
    /// Whether to wait for a record if there is none yet.
    pub waits: bool,
    /// How long reading may take.
    pub patience: Duration,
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
    /// Whether the ends of the partitions were reached.
    pub is_complete: bool,
    /// Whether the time was over while there were records to read.
    pub has_timed_out: bool,
    /// Why some records were searched only as bytes.
    pub undecoded: Option<String>,
}

/// Reads records.
///
/// # Errors
/// If the topic does not exist, or nothing of it can be read.
pub async fn browse(
    client: &Client,
    wanted: &Wanted,
    decoder: &mut Decoder,
    workers: &dyn Workers,
) -> Result<Found, ConsumeError> {
    let position = match &wanted.from {
        From::Position(position) => *position,
        From::Newest | From::Offsets(_) | From::Before(_) => Position::Latest,
    };
    let places = places(client, &wanted.topic, position).await?;
    let is_meant = |partition: &i32| wanted.partition.is_none_or(|only| only == *partition);
    let mut reading = Reading::default();
    for (partition, place) in places.iter().filter(|(partition, _)| is_meant(partition)) {
        let (at, end) = range(wanted, *partition, place);
        reading.examined_to.insert(*partition, at.0);
        reading.starts.insert(*partition, at.0);
        reading.has_older |= at > place.extent.first;
        reading.is_cut |= end < place.extent.end;
        if at < end {
            reading.open.insert(*partition, end);
        } else if wanted.waits {
            reading.open.insert(*partition, end.next());
        }
    }
    let mut consumer = client.consumer(ConsumerConfig {
        buffer_bytes: BUFFER_BYTES,
        partition_max_bytes: PARTITION_BYTES,
        ..ConsumerConfig::default()
    });
    let starts = reading.open.keys().map(|partition| {
        let at = reading.examined_to.get(partition).copied();
        (PartitionIndex(*partition), Offset(at.unwrap_or_default()))
    });
    consumer.resume(&wanted.topic, starts.collect()).await?;
    reading
        .read(&mut consumer, wanted, decoder, workers)
        .await?;
    Ok(reading.found(wanted))
}

/// The offsets to read of a partition.
fn range(wanted: &Wanted, partition: i32, place: &Place) -> (Offset, Offset) {
    let Extent { first, end } = place.extent;
    let within = |offset: i64| Offset(offset).clamp(first, end);
    let limit = i64::try_from(wanted.limit).unwrap_or(i64::MAX);
    let last_below = |end: Offset| (within(end.0.saturating_sub(limit)), end);
    match &wanted.from {
        From::Position(_) => (place.at, end),
        From::Offsets(offsets) => (offsets.get(&partition).map_or(first, |it| within(*it)), end),
        From::Newest => last_below(end),
        From::Before(offsets) => last_below(offsets.get(&partition).map_or(end, |it| within(*it))),
    }
}

/// The records that were found so far.
#[derive(Debug, Default)]
struct Reading {
    /// The partitions that are still read, with the offsets at which they end.
    open: BTreeMap<i32, Offset>,
    /// The offset behind the last record that was looked at.
    examined_to: BTreeMap<i32, i64>,
    /// The records to return, by partition.
    matching: BTreeMap<i32, VecDeque<ConsumedRecord>>,
    kept_bytes: usize,
    examined: u64,
    /// Where reading began.
    starts: BTreeMap<i32, i64>,
    /// Whether there are records below.
    has_older: bool,
    /// Whether records were left out.
    is_cut: bool,
    undecoded: Option<String>,
    has_timed_out: bool,
}

impl Reading {
    async fn read(
        &mut self,
        consumer: &mut Consumer,
        wanted: &Wanted,
        decoder: &mut Decoder,
        workers: &dyn Workers,
    ) -> Result<(), ConsumeError> {
        let deadline = Instant::now() + wanted.patience;
        while !self.open.is_empty() && self.kept_bytes < KEPT_BYTES_MAX {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || (wanted.waits && !self.matching.is_empty()) {
                break;
            }
            match consumer.poll(left).await {
                Ok(records) => {
                    let found = search(wanted, decoder, workers, &records, deadline).await;
                    let found = found.map_err(|reason| self.undecoded = Some(reason));
                    let mut found = found.into_iter().flatten();
                    for record in records {
                        self.take(record, wanted, found.next().unwrap_or_default());
                    }
                }
                // What was read until then is of use.
                Err(_) if !self.matching.is_empty() => break,
                Err(error) => return Err(error),
            }
            self.close_finished(consumer, wanted);
        }
        let is_unfinished = !self.open.is_empty() && !wanted.waits;
        self.is_cut |= is_unfinished;
        self.has_timed_out = is_unfinished && Instant::now() >= deadline;
        Ok(())
    }

    fn take(&mut self, mut record: ConsumedRecord, wanted: &Wanted, decoded: Matches) {
        let partition = record.partition.0;
        if let From::Before(offsets) = &wanted.from
            && offsets
                .get(&partition)
                .is_some_and(|end| record.offset.0 >= *end)
        {
            return;
        }
        if self.is_full(partition, wanted) {
            self.is_cut = true;
            return;
        }
        self.examined += 1;
        self.examined_to.insert(partition, record.offset.next().0);
        if wanted
            .filter
            .as_ref()
            .is_none_or(|text| contains(&record, text) || decoded.text)
            && (wanted.field.is_none() || decoded.field)
        {
            self.kept_bytes += record.size();
            // A slice would keep its whole batch in memory.
            let headers = record.headers.iter_mut().map(|it| &mut it.value);
            for part in [&mut record.key, &mut record.value]
                .into_iter()
                .chain(headers)
                .flatten()
            {
                *part = bytes::Bytes::copy_from_slice(part);
            }
            self.matching
                .entry(partition)
                .or_default()
                .push_back(record);
        }
    }

    fn is_full(&self, partition: i32, wanted: &Wanted) -> bool {
        let matching = self.matching.get(&partition);
        matching.is_some_and(|it| it.len() >= wanted.limit)
    }

    fn close_finished(&mut self, consumer: &mut Consumer, wanted: &Wanted) {
        let finished = self.open.iter().filter(|(partition, end)| {
            let position = consumer.position(&wanted.topic, PartitionIndex(**partition));
            self.is_full(**partition, wanted) || position.is_none_or(|at| at >= **end)
        });
        let finished: BTreeSet<i32> = finished.map(|(partition, _)| *partition).collect();
        for partition in finished {
            let end = self.open.remove(&partition);
            let position = consumer.position(&wanted.topic, PartitionIndex(partition));
            let is_full = self.is_full(partition, wanted);
            self.is_cut |= is_full && position < end;
            if let Some(at) = position.filter(|_| !is_full) {
                // Offsets at the end may have no record.
                self.examined_to.insert(partition, at.0);
            }
            consumer.unassign_partition(&wanted.topic, PartitionIndex(partition));
        }
    }

    /// Selects records, and tells where to go on.
    fn found(mut self, wanted: &Wanted) -> Found {
        let is_newest = wanted.from.is_backwards();
        let total: usize = self.matching.values().map(VecDeque::len).sum();
        let excess = total.saturating_sub(wanted.limit);
        let mut records = merged(
            &mut self.matching,
            if is_newest { total } else { wanted.limit },
        );
        let mut previous = self.starts;
        if is_newest {
            for left_out in records.drain(..excess) {
                previous.insert(left_out.partition.0, left_out.offset.next().0);
                self.has_older = true;
            }
        }
        let mut next = self.examined_to;
        if let From::Before(offsets) = &wanted.from {
            // There may be no record right below.
            next.extend(offsets);
        }
        for (partition, left) in self.matching {
            if let Some(first) = left.front() {
                next.insert(partition, first.offset.0);
            }
        }
        Found {
            records,
            next,
            previous: self.has_older.then_some(previous),
            examined: self.examined,
            has_timed_out: self.has_timed_out,
            undecoded: self.undecoded,
            is_complete: !self.is_cut && (excess == 0 || is_newest),
        }
    }
}

/// Takes the first records of all partitions: the oldest first, and those of a partition in the
/// order of their offsets.
fn merged(
    partitions: &mut BTreeMap<i32, VecDeque<ConsumedRecord>>,
    limit: usize,
) -> Vec<ConsumedRecord> {
    let first = |(partition, records): (&i32, &VecDeque<ConsumedRecord>)| {
        records
            .front()
            .map(|it| Reverse((it.timestamp, *partition)))
    };
    let mut heads: BinaryHeap<_> = partitions.iter().filter_map(first).collect();
    let mut taken = Vec::new();
    while taken.len() < limit
        && let Some(Reverse((_, partition))) = heads.pop()
        && let Some(records) = partitions.get_mut(&partition)
    {
        taken.extend(records.pop_front());
        heads.extend(first((&partition, records)));
    }
    taken
}

/// Searches the decoded records. The list is empty if nothing is searched for.
async fn search(
    wanted: &Wanted,
    decoder: &mut Decoder,
    workers: &dyn Workers,
    records: &[ConsumedRecord],
    deadline: Instant,
) -> Result<Vec<Matches>, String> {
    if records.is_empty() || wanted.filter.is_none() && wanted.field.is_none() {
        return Ok(Vec::new());
    }
    // Without the registry, records are searched as bytes.
    let _ = timeout_at(deadline, decoder.learn(&mut records.iter())).await;
    let search = Search {
        text: wanted
            .filter
            .as_ref()
            .map(|it| String::from_utf8_lossy(it).into_owned()),
        field: wanted.field.clone(),
    };
    match timeout_at(
        deadline + SEARCH_GRACE,
        decoder.search(workers, search, records),
    )
    .await
    {
        Ok(found) => found.map_err(|it| it.message),
        Err(_) => Err("decoding them timed out".to_owned()),
    }
}

fn contains(record: &ConsumedRecord, text: &[u8]) -> bool {
    let is_in = |bytes: &[u8]| bytes.windows(text.len().max(1)).any(|it| it == text);
    let headers = record.headers.iter();
    let mut headers = headers.flat_map(|it| [Some(it.key.as_bytes()), it.value.as_deref()]);
    text.is_empty()
        || record.key.as_deref().is_some_and(is_in)
        || record.value.as_deref().is_some_and(is_in)
        || headers.any(|part| part.is_some_and(is_in))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_model::TimestampMs;

    use super::*;

    fn record(partition: i32, offset: i64, timestamp: i64) -> ConsumedRecord {
        ConsumedRecord {
            topic: Arc::from("t"),
            partition: PartitionIndex(partition),
            offset: Offset(offset),
            timestamp: TimestampMs(timestamp),
            key: None,
            value: Some(format!("{partition}-{offset}").into()),
            headers: Vec::new(),
        }
    }

    fn wanted(from: From, limit: usize) -> Wanted {
        Wanted {
            topic: "t".to_owned(),
            partition: None,
            from,
            limit,
            filter: None,
            field: None,
            waits: false,
            patience: Duration::ZERO,
        }
    }

    fn offsets(found: &Found) -> Vec<(i32, i64)> {
        let records = found.records.iter();
        records.map(|it| (it.partition.0, it.offset.0)).collect()
    }

    #[test]
    fn pages_are_in_order_of_time_and_leave_nothing_out() {
        let all = [
            record(0, 0, 10),
            record(0, 1, 40),
            record(1, 0, 20),
            record(1, 1, 30),
        ];
        let wanted = wanted(From::Position(Position::Earliest), 2);
        let mut reading = Reading::default();
        all.iter()
            .for_each(|it| reading.take(it.clone(), &wanted, Matches::default()));
        let found = reading.found(&wanted);
        assert_eq!(offsets(&found), [(0, 0), (1, 0)]);
        assert_eq!(found.next, BTreeMap::from([(0, 1), (1, 1)]));
        assert!(!found.is_complete);
    }

    #[test]
    fn timestamps_that_run_back_change_no_order_of_offsets() {
        let wanted = wanted(From::Position(Position::Earliest), 2);
        let mut reading = Reading::default();
        for it in [record(0, 0, 50), record(0, 1, 10), record(1, 0, 60)] {
            reading.take(it, &wanted, Matches::default());
        }
        let found = reading.found(&wanted);
        assert_eq!(offsets(&found), [(0, 0), (0, 1)]);
        assert_eq!(found.next, BTreeMap::from([(0, 2), (1, 0)]));
    }

    #[test]
    fn the_newest_are_the_last() {
        let wanted = wanted(From::Newest, 2);
        let mut reading = Reading::default();
        for it in [
            record(0, 5, 10),
            record(0, 6, 40),
            record(1, 7, 20),
            record(1, 8, 30),
        ] {
            reading.take(it, &wanted, Matches::default());
        }
        let found = reading.found(&wanted);
        assert_eq!(offsets(&found), [(1, 8), (0, 6)]);
        assert_eq!(found.next, BTreeMap::from([(0, 7), (1, 9)]));
        assert!(found.is_complete);
        let previous = BTreeMap::from([(0, 6), (1, 8)]);
        assert_eq!(found.previous, Some(previous));
    }

    /// Reads a log of two partitions back from its end, page by page.
    #[test]
    fn older_pages_reach_the_first_record_and_leave_nothing_out() {
        let all = (0..23).map(|n| record(n % 2, i64::from(n / 2), i64::from(n * 7 % 5)));
        let all: Vec<_> = all.collect();
        let extent = |partition| Extent {
            first: Offset(0),
            end: Offset(if partition == 0 { 12 } else { 11 }),
        };
        let (mut from, mut read, mut pages) = (From::Newest, Vec::new(), 0);
        loop {
            let wanted = wanted(from, 5);
            let mut reading = Reading::default();
            for partition in [0, 1] {
                let extent = extent(partition);
                let place = Place {
                    extent,
                    at: extent.end,
                };
                let (at, end) = range(&wanted, partition, &place);
                reading.starts.insert(partition, at.0);
                reading.has_older |= at > extent.first;
                let here = all.iter().filter(|it| it.partition.0 == partition);
                // The last poll returns more than what is wanted.
                let polled = here.filter(|it| it.offset >= at && it.offset.0 < end.0 + 2);
                polled.for_each(|it| reading.take(it.clone(), &wanted, Matches::default()));
            }
            let found = reading.found(&wanted);
            read.extend(offsets(&found));
            pages += 1;
            match found.previous {
                Some(previous) => from = From::Before(previous),
                None => break,
            }
        }
        assert_eq!((read.len(), pages), (23, 5));
        read.sort_unstable();
        read.dedup();
        assert_eq!(read.len(), 23);
    }

    #[test]
    fn a_filter_looks_at_keys_values_and_headers() {
        let record = record(0, 17, 0);
        assert!(contains(&record, b"-17") && contains(&record, b""));
        assert!(!contains(&record, b"-18"));
    }
}
