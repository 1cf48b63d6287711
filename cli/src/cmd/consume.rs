//! `ottla consume`: writes a topic's records to standard output.

mod decoding;
mod lookup;
pub mod member;
mod options;
mod printer;
mod reading;
mod search;
pub mod share;
mod unreadable;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use ottla_client::{Client, ClientError, ConsumerConfig, OffsetSpec, StartPosition};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TopicId};
use ottla_views::clock::now_ms;
use ottla_views::position::{Position, Span, Spans};
use tokio::time::Instant;

pub use self::options::ConsumeArgs;
pub use self::printer::Format;
pub use self::reading::Reading;

use self::lookup::Lookup;
use self::printer::{Printer, Printing};
use self::search::{Followed, Searches};
use self::unreadable::Unreadable;
use crate::exit::CommandResult;
use crate::output::{self, counted};
use crate::session;

/// The time limit for calls other than fetches.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for a leader's offsets before the partitions of other leaders are read without
/// it.
const LEADER_LIMIT: Duration = Duration::from_secs(2);
const LEADER_LIMIT_MIN: Duration = Duration::from_millis(500);

/// What to read of a topic.
#[derive(Debug)]
pub struct Wanted {
    pub topic: String,
    /// Only these partitions; if empty, all, with those that are added later.
    pub partitions: Vec<i32>,
    pub spans: Spans,
    /// Stop after this many records.
    pub max_messages: Option<u64>,
    /// Stop when no record has arrived for this long.
    pub timeout: Option<Duration>,
    /// Leave out the records of transactions that are not committed.
    pub read_committed: bool,
}

/// Runs the command.
pub async fn run(args: ConsumeArgs) -> CommandResult {
    args.check()?;
    if let Some(membership) = args.membership() {
        let client = session::connect(&args.connect, REQUEST_TIMEOUT).await?;
        session::check_topic(&client, &membership.topic).await?;
        return member::run(&client, membership, args.printing(&client))
            .await
            .1;
    }
    if let Some(worker) = args.worker() {
        let client = session::connect(&args.connect, REQUEST_TIMEOUT).await?;
        session::check_topic(&client, &worker.topic).await?;
        share::choose_start(&client, &worker, args.from_beginning).await?;
        return match share::run(&client, &worker, args.printing(&client))
            .await
            .1?
        {
            share::End::Idle(timeout) => member::idle(timeout, worker.max_messages),
            share::End::Enough | share::End::Signal(_) => Ok(()),
        };
    }
    let wanted = args.wanted()?;
    let client = session::connect(&args.connect, REQUEST_TIMEOUT).await?;
    let mut reading = open(&client, wanted, args.printing(&client)).await?;
    if args.reads_nothing() {
        output::note(
            "nothing to read: reading starts at the end of the topic, where --until-end stops; add \
             --from-beginning to read the records that are there",
        );
    }
    output::while_read(reading.run()).await?;
    if let Some(topic) = args.leaves_out_open_transactions() {
        tell_what_waits(&client, topic).await?;
    }
    Ok(())
}

/// Says that committed records were left out because they are behind an open transaction.
async fn tell_what_waits(client: &Client, topic: &str) -> CommandResult {
    let cluster = client.cluster();
    let Some(info) = cluster.topic(topic) else {
        return Ok(());
    };
    let mut ends = Vec::new();
    for spec in [OffsetSpec::LatestCommitted, OffsetSpec::Latest] {
        let asked = info.partitions.iter().map(|it| (it.partition, spec));
        let found = client.admin().list_offsets(topic, asked.collect()).await?;
        ends.push(found.iter().map(|it| it.offset).collect::<Vec<_>>());
    }
    if ends[0] != ends[1] {
        output::note(
            "the topic has further records, which wait for the end of an open transaction: see \
             `ottla txn list`",
        );
    }
    Ok(())
}

/// Assigns the partitions whose start is known, and starts looking up the others.
pub async fn open(client: &Client, wanted: Wanted, printing: Printing) -> CommandResult<Reading> {
    let (id, partitions) = partitions(client, &wanted).await?;
    let lookup = Lookup {
        client: client.clone(),
        topic: wanted.topic.clone(),
        span: Span {
            from: Position::Earliest,
            to: None,
        },
        now_ms: now_ms(),
        read_committed: wanted.read_committed,
        limit: wanted.timeout.map_or(LEADER_LIMIT, |timeout| {
            timeout.clamp(LEADER_LIMIT_MIN, LEADER_LIMIT)
        }),
    };
    let mut consumer = client.consumer(ConsumerConfig {
        read_committed: wanted.read_committed,
        ..ConsumerConfig::default()
    });
    let mut searches = Searches::new(lookup);
    let mut open = BTreeMap::new();
    let each: Vec<(Span, Vec<PartitionIndex>)> = match &wanted.spans {
        Spans::All(span) => vec![(*span, partitions.clone())],
        Spans::Each(each) => each.iter().map(|(index, it)| (*it, vec![*index])).collect(),
    };
    let has_end = each.iter().any(|(span, _)| span.to.is_some());
    for (span, partitions) in each {
        match known_start(span) {
            Some(start) => {
                let starts = partitions.iter().map(|index| (*index, start)).collect();
                consumer.assign_more(&wanted.topic, starts).await?;
            }
            None => {
                open.extend(partitions.iter().map(|index| (*index, String::new())));
                searches.begin(span, &partitions);
            }
        }
    }
    let follows = wanted.partitions.is_empty() && !has_end && matches!(wanted.spans, Spans::All(_));
    let followed = follows.then(|| Followed {
        client: client.clone(),
        topic: wanted.topic.clone(),
        id,
        known: partitions.len(),
    });
    Ok(Reading {
        consumer,
        printer: Printer::new(io::stdout(), printing),
        searches,
        followed,
        asked: partitions.len(),
        open,
        ends: has_end.then(BTreeMap::new),
        unreadable: Unreadable::default(),
        given_up: BTreeMap::new(),
        printed: 0,
        left: wanted.max_messages,
        last_record: Instant::now(),
        wanted,
    })
}

/// Finds the topic's id and the partitions to read: the requested ones, or all.
async fn partitions(
    client: &Client,
    wanted: &Wanted,
) -> CommandResult<(TopicId, Vec<PartitionIndex>)> {
    let (id, known): (_, Vec<PartitionIndex>) = match client.cluster().topic(&wanted.topic) {
        Some(info) => {
            let indexes = info.partitions.iter().map(|it| it.partition);
            (info.id, indexes.collect())
        }
        None => {
            let described = client.admin().describe_topic(&wanted.topic).await?;
            let topic = described.topic.unwrap_or_default();
            let id = TopicId::from_slice(&topic.topic_id).unwrap_or(TopicId::ZERO);
            let indexes = topic.partitions.iter();
            (id, indexes.map(|it| PartitionIndex(it.partition)).collect())
        }
    };
    let asked: BTreeSet<PartitionIndex> = match &wanted.spans {
        Spans::All(_) => wanted
            .partitions
            .iter()
            .copied()
            .map(PartitionIndex)
            .collect(),
        Spans::Each(each) => each.keys().copied().collect(),
    };
    if asked.is_empty() {
        return Ok((id, known));
    }
    if let Some(missing) = asked.iter().find(|index| !known.contains(index)) {
        let message = format!(
            "{} has no partition {missing}; it has {}, from 0",
            wanted.topic,
            counted(known.len(), "partition")
        );
        let error = ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
        return Err(ClientError::from(error).into());
    }
    Ok((id, asked.into_iter().collect()))
}

/// The start of a span that needs no lookup.
fn known_start(span: Span) -> Option<StartPosition> {
    match (span.from, span.to) {
        (Position::Offset(offset), None) => Some(StartPosition::Offset(Offset(offset))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_alone_needs_no_lookup() {
        let start = |span: &str| known_start(span.parse().unwrap());
        assert_eq!(start("7"), Some(StartPosition::Offset(Offset(7))));
        assert_eq!(start("@-1h"), None);
        assert_eq!(start("-7"), None);
        assert_eq!(start("7:9"), None);
    }
}
