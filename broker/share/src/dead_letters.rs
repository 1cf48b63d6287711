//! Writes dead letters. A record stays unfinished until its dead letter is committed, however long
//! that takes. Writes are idempotent, so that retries add no load to replicas that are behind.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use ottla_access::{Operation, Resource};
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_base::memory::CallBudget;
use ottla_broker_base::{Caller, Isolation, Listener};
use ottla_broker_core::partition::Acks;
use ottla_broker_core::share::{
    ArchivingRecord, DeadLetter, DeadLetterBatch, DeadLetterEffect, DeadLetterInput,
    DeadLetterRound, LeaderInput, PreparedDeadLetter,
};
use ottla_broker_service::admin::change;
use ottla_broker_service::append::{
    AppendOptions, PlainRecord, append, batch, bytes_at_most, room_in_batch,
};
use ottla_broker_service::fetch::{Fetch, FetchPart, fetch};
use ottla_metadata::TopicImage;
use ottla_model::admin::{AdminRequest, CreateTopic};
use ottla_model::batch::{BatchBuilder, BatchHeader, Record, read_stored_batch};
use ottla_model::compression::Compression;
use ottla_model::dead_letter::check_dead_letter_topic;
use ottla_model::error::ApiError;
use ottla_model::limits::DECOMPRESSED_BYTES_MAX;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TopicIdPartition, TopicName};
use tokio::time::{Instant, sleep, timeout};

use super::at;
use crate::ShareGroups;
use crate::group_handle::ShareGroupHandle;
use crate::partition_handle::SharePartitionHandle;

const PARTITIONS_AT_ONCE: usize = 4;
/// Dead letters gather for so long.
const LINGER: Duration = Duration::from_millis(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(shares: &Arc<ShareGroups>, group: &ShareGroupHandle) {
    loop {
        let _ = timeout(RETRY_INTERVAL, group.needs_dead_letters.notified()).await;
        sleep(LINGER).await;
        let partitions = futures::stream::iter(shares.partitions_of(&group.name));
        let written = partitions.for_each_concurrent(PARTITIONS_AT_ONCE, |leader| async move {
            let error = Box::pin(write_all(shares, &leader)).await.err();
            leader.step(LeaderInput::DeadLetterRoundEnded { error });
        });
        written.await;
    }
}

/// The broker writes as a client would, so that dead letters are forwarded to their leader.
fn caller() -> Caller {
    Caller {
        listener: Listener::Client,
        ..Caller::this_broker("dead letters")
    }
}

/// The headers of an earlier dead letter are replaced.
fn plain_record(dead_letter: &PreparedDeadLetter) -> PlainRecord<'_> {
    let (headers, original) = (&dead_letter.headers, dead_letter.original.as_ref());
    let is_own = |key: &str| headers.iter().any(|(own, _)| own == key);
    let copied = original.into_iter().flat_map(|record| &record.headers);
    let copied = copied
        .filter(|header| !is_own(&header.key))
        .map(|header| (header.key.as_str(), header.value.as_deref()));
    let own = headers
        .iter()
        .map(|(key, value)| (key.as_str(), Some(value.as_bytes())));
    PlainRecord {
        key: original.and_then(|record| record.key.as_deref()),
        value: original.and_then(|record| record.value.as_deref()),
        headers: own.chain(copied).collect(),
        timestamp: None,
    }
}

/// Carries out one [`DeadLetterRound`].
async fn write_all(shares: &Arc<ShareGroups>, leader: &SharePartitionHandle) -> Result<(), String> {
    let (config, image) = (leader.group.config(), shares.image.current());
    let (Some(name), Some(source)) = (&config.dead_letter_topic, image.topic(leader.id().topic))
    else {
        return Ok(());
    };
    let Some(due) = leader.inspect(|core| core.due_dead_letters()) else {
        return Ok(());
    };
    if leader.await_stored(due.version).await.is_err() {
        return Ok(());
    }
    check_author(
        shares,
        &leader.group.name,
        name,
        config.copies_dead_letters.then_some(source.name.as_str()),
    )?;
    let topic = dead_letter_topic(shares, name, source.name.as_str()).await?;
    let mut round = leader.inspect(|core| {
        DeadLetterRound::new(&due.result, core.last_dead_letters(), room_in_batch(&topic))
    });
    let mut writer = DeadLetterWriter {
        shares,
        leader,
        source: source.name.as_str(),
        topic: &topic,
        originals: config.copies_dead_letters.then(Originals::default),
    };
    let mut input = DeadLetterInput::Begin;
    loop {
        input = match round.step(input) {
            DeadLetterEffect::Prepare(record) => writer.prepare(record).await,
            DeadLetterEffect::Write(dead_letters, compression) => {
                let written = writer.write(dead_letters, compression).await;
                written
                    .unwrap_or_else(|error| DeadLetterInput::WriteFailed(unwritten(&topic, &error)))
            }
            DeadLetterEffect::End { error } => return error.map_or(Ok(()), Err),
        };
    }
}

/// Fails unless the author of the group's settings could write the dead letters itself. `copied` is
/// the topic whose records the dead letters contain.
fn check_author(
    shares: &ShareGroups,
    group: &str,
    topic: &str,
    copied: Option<&str>,
) -> Result<(), String> {
    let image = shares.image.current();
    let Some(author) = image.dead_letter_author(group) else {
        return Ok(());
    };
    shares.check_metadata_is_fresh().map_err(|it| it.message)?;
    let author = Caller {
        principal: Some(author.principal),
        address: author.address,
        ..caller()
    };
    let needs_create = image.topic_by_name(topic).is_none()
        && image.cluster_config().creates_dead_letter_topics
        && !shares.permits(&author, Operation::Create, Resource::cluster());
    let needs = [
        (Operation::Write, Some(topic)),
        (Operation::Read, copied),
        (Operation::Create, needs_create.then_some(topic)),
    ];
    let mut needs = needs
        .into_iter()
        .filter_map(|(operation, name)| Some((operation, Resource::topic(name?))));
    let permitted =
        needs.try_for_each(|(operation, topic)| shares.permit(&author, operation, topic));
    permitted.map_err(|it| {
        format!(
            "{}; grant that, or set the group's dead-letter topic again as another user",
            it.message
        )
    })
}

struct DeadLetterWriter<'a> {
    shares: &'a Arc<ShareGroups>,
    leader: &'a SharePartitionHandle,
    source: &'a str,
    topic: &'a TopicImage,
    /// `None` unless records are copied.
    originals: Option<Originals>,
}

impl DeadLetterWriter<'_> {
    async fn prepare(&mut self, record: ArchivingRecord) -> DeadLetterInput {
        let (offset, mut original, mut source_bytes) = (record.offset, None, 0);
        if let Some(originals) = &mut self.originals {
            original = match originals.get(self.shares, self.leader, offset).await {
                Ok(original) => original,
                Err(error) => {
                    let why = format!("offset {offset} cannot be read for its dead letter");
                    return DeadLetterInput::Unreadable(format!("{why}: {error}"));
                }
            };
            source_bytes = std::mem::take(&mut originals.bytes);
        }
        let about = DeadLetter {
            group: &self.leader.group.name,
            topic: self.source,
            partition: self.leader.id().partition,
            offset,
            delivery_count: record.delivery_count,
            cause: record.cause,
        };
        let dead_letter = PreparedDeadLetter {
            offset,
            headers: about.headers(),
            original,
        };
        DeadLetterInput::Prepared {
            bytes: bytes_at_most(&plain_record(&dead_letter)),
            dead_letter,
            source_bytes,
        }
    }

    async fn write(
        &self,
        dead_letters: Vec<PreparedDeadLetter>,
        compression: Compression,
    ) -> Result<DeadLetterInput, ApiError> {
        let (shares, leader, topic) = (self.shares, self.leader, self.topic);
        let offsets = Vec::from_iter(dead_letters.iter().map(|prepared| prepared.offset));
        let next = self.next_batch(&offsets).await?;
        let (mut builder, now) = (BatchBuilder::new(compression), shares.clock.wall());
        builder.set_producer(next.producer, next.epoch, 0);
        let built = read_blocking(move || {
            let records = Vec::from_iter(dead_letters.iter().map(plain_record));
            batch(builder, &records, now)
        });
        let built = built.await.flatten()?;
        if built.len() > topic.config.max_message_bytes {
            return Ok(DeadLetterInput::TooLarge(format!(
                "the dead letter of offset {} has {} bytes; raise max.message.bytes of {}, or \
                 turn errors.deadletterqueue.copy.record.enable off",
                offsets[0],
                built.len(),
                topic.name
            )));
        }
        let (to, caller) = (next.to, caller());
        let options = AppendOptions {
            transactional_id: None,
            acks: Acks::All,
            timeout: WRITE_TIMEOUT,
            trace: None,
        };
        leader.step(LeaderInput::DeadLettersSent(next));
        append(&shares.data, &caller, options, to, built).await?;
        leader.step(LeaderInput::DeadLettersCommitted(offsets));
        Ok(DeadLetterInput::Committed)
    }

    async fn next_batch(&self, offsets: &[Offset]) -> Result<DeadLetterBatch, ApiError> {
        let index = self.leader.id().partition.0 % self.topic.partition_count().max(1) as i32;
        let to = TopicIdPartition::new(self.topic.id, PartitionIndex(index));
        let next = self
            .leader
            .inspect(|core| core.last_dead_letters()?.next(to, offsets));
        if let Some(next) = next {
            return Ok(next);
        }
        let producer = self
            .shares
            .transactions
            .producer_ids
            .next(WRITE_TIMEOUT)
            .await?;
        Ok(DeadLetterBatch::first(producer, to, offsets))
    }
}

fn unwritten(topic: &TopicImage, error: &ApiError) -> String {
    let name = &topic.name;
    format!("the dead-letter topic {name} cannot be written: {error}")
}

async fn dead_letter_topic(
    shares: &ShareGroups,
    name: &str,
    source: &str,
) -> Result<TopicImage, String> {
    let image = shares.image.current();
    let known = image.topic_by_name(name);
    let config = known.map(|it| &*it.config);
    check_dead_letter_topic(name, source, config, image.cluster_config())?;
    if let Some(known) = known {
        return Ok(known.clone());
    }
    let create = AdminRequest::CreateTopic(CreateTopic {
        name: TopicName::new(name).map_err(|it| it.to_string())?,
        partitions: None,
        replication_factor: None,
        assignments: Vec::new(),
        configs: vec![(
            "errors.deadletterqueue.group.enable".to_owned(),
            "true".to_owned(),
        )],
        validate_only: false,
        request_id: None,
    });
    let created = change(shares, &caller(), Instant::now() + WRITE_TIMEOUT, create).await;
    let image = shares.image.current();
    let known = image
        .topic_by_name(name)
        .filter(|it| it.config.takes_dead_letters);
    known.cloned().ok_or_else(|| {
        let reason = created.err().map(|it| it.error.message).unwrap_or_default();
        format!("the dead-letter topic {name} cannot be created: {reason}")
    })
}

/// The batch that was read last.
#[derive(Default)]
struct Originals {
    offsets: Range<Offset>,
    records: Vec<Record>,
    /// Of the records that were read since it was set to 0. Dead letters keep them in memory.
    bytes: usize,
}

impl Originals {
    /// `None` if retention or compaction has removed the record, or its batch cannot be
    /// decompressed.
    async fn get(
        &mut self,
        shares: &ShareGroups,
        leader: &SharePartitionHandle,
        offset: Offset,
    ) -> Result<Option<Record>, String> {
        if !self.offsets.contains(&offset) {
            let part = FetchPart {
                at: at(leader.id()),
                offset,
                max_bytes: 1,
                leader_epoch: Some(leader.leader_epoch),
                is_strict: true,
            };
            let request = Fetch {
                max_wait: RETRY_INTERVAL,
                min_bytes: 1,
                max_bytes: 1,
                isolation: Isolation::Uncommitted,
                rack: None,
                parts: vec![part],
                trace: None,
            };
            let budget = CallBudget::of_call(&shares.unread, None);
            let fetched = fetch(shares, &caller(), &request, &budget).await;
            let part = fetched.map_err(|it| it.message)?.parts.swap_remove(0);
            match part.error.map(|it| it.error) {
                Some(error) if error.code == ErrorCode::OffsetOutOfRange => return Ok(None),
                Some(error) => return Err(error.message),
                None => {}
            }
            let first = part
                .batches
                .first()
                .and_then(|it| Some((BatchHeader::decode(it)?, it)));
            let (header, piece) = first.ok_or("the read has timed out")?;
            let batch = piece.slice(..header.size.min(piece.len()));
            let read =
                read_blocking(move || read_stored_batch(&batch, DECOMPRESSED_BYTES_MAX)).await;
            self.records = read
                .map_err(|it| it.message)?
                .map(|it| it.1)
                .unwrap_or_default();
            self.offsets = offset..header.next_offset();
            self.bytes += self.records.iter().map(super::record_bytes).sum::<usize>();
        }
        let found = self.records.binary_search_by_key(&offset, |it| it.offset);
        Ok(found.ok().map(|at| self.records[at].clone()))
    }
}
