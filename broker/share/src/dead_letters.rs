//! Writes dead letters. A record stays unfinished until its dead letter is committed, however long
//! that takes. Writes are idempotent, so that retries add no load to replicas that are behind.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_base::memory::CallBudget;
use ottla_broker_base::{Caller, Isolation, Listener};
use ottla_broker_core::partition::Acks;
use ottla_broker_core::share::{DeadLetter, DeadLetterBatch, Span, State};
use ottla_broker_service::admin::change;
use ottla_broker_service::fetch::{Fetch, FetchPart, fetch};
use ottla_broker_service::publish::{
    PlainRecord, Publish, append, batch, bytes_at_most, room_in_batch,
};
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
use super::led::{Led, LedGroup};
use crate::ShareGroups;

const PARTITIONS_AT_ONCE: usize = 4;
/// Letters gather for so long.
const LINGER: Duration = Duration::from_millis(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// A write takes no further letter once it has so many, or so many bytes of batches behind them.
const LETTERS_MAX: usize = 1_000;
const BYTES_MAX: usize = 4 << 20;

pub(super) async fn run(broker: &Arc<ShareGroups>, group: &LedGroup) {
    loop {
        let _ = timeout(RETRY_INTERVAL, group.has_dead_letters.notified()).await;
        sleep(LINGER).await;
        let partitions = futures::stream::iter(broker.shares.partitions_of(&group.name));
        let written = partitions.for_each_concurrent(PARTITIONS_AT_ONCE, |led| async move {
            let error = Box::pin(write_all(broker, &led)).await.err();
            if error.is_some() {
                // Otherwise the attempts would outlive a group that is deleted or reset.
                led.step(|core, _| core.store_again());
            }
            let mut inner = led.inner.lock();
            if let Some(error) = error.as_ref().filter(|_| inner.dead_letter_error.is_none()) {
                tracing::warn!(group = &*group.name, partition = %led.id(), error, "cannot write dead letters; their records stay unfinished");
            }
            inner.dead_letter_error = error;
        });
        written.await;
    }
}

/// The broker writes as a client would, so that its letters are forwarded to their leader.
fn caller() -> Caller {
    Caller {
        listener: Listener::Client,
        ..Caller::this_broker("dead letters")
    }
}

struct Letter {
    offset: Offset,
    headers: [(String, String); 6],
    original: Option<Record>,
}

impl Letter {
    /// The headers of an earlier dead letter are replaced.
    fn record(&self) -> PlainRecord<'_> {
        let is_own = |key: &str| self.headers.iter().any(|it| it.0 == key);
        let copied = self
            .original
            .iter()
            .flat_map(|it| &it.headers)
            .filter(|it| !is_own(&it.key));
        let own = self
            .headers
            .iter()
            .map(|(key, value)| (key.as_str(), Some(value.as_bytes())));
        PlainRecord {
            key: self.original.as_ref().and_then(|it| it.key.as_deref()),
            value: self.original.as_ref().and_then(|it| it.value.as_deref()),
            headers: own
                .chain(copied.map(|it| (it.key.as_str(), it.value.as_deref())))
                .collect(),
            timestamp: None,
        }
    }
}

async fn write_all(broker: &Arc<ShareGroups>, led: &Led) -> Result<(), String> {
    let (config, image) = (led.group.config(), broker.image.current());
    let (Some(name), Some(source)) = (&config.dead_letter_topic, image.topic(led.id().topic))
    else {
        return Ok(());
    };
    let is_archiving = |it: &&Span| matches!(it.state, State::Archiving(_));
    let spans = led.step(|core, _| Vec::from_iter(core.spans().filter(is_archiving).cloned()));
    let Some((spans, version)) = spans.filter(|it| !it.0.is_empty()) else {
        return Ok(());
    };
    // A leader that was replaced writes none.
    if led.await_stored(version).await.is_err() {
        return Ok(());
    }
    let topic = dead_letter_topic(broker, name, source.name.as_str()).await?;
    let due = spans.iter().flat_map(|span| {
        (span.offsets.start.0..span.offsets.end.0).filter_map(|offset| match span.state {
            State::Archiving(cause) => Some(DeadLetter {
                group: &led.group.name,
                topic: source.name.as_str(),
                partition: led.id().partition,
                offset: Offset(offset),
                delivery_count: span.delivery_count,
                cause,
            }),
            _ => None,
        })
    });
    let last = led.inner.lock().last_batch.clone();
    let (unconfirmed, new): (Vec<_>, Vec<_>) =
        due.partition(|it| last.as_ref().is_some_and(|last| last.contains(it.offset)));
    let mut writer = Writer {
        broker,
        led,
        topic: &topic,
        copies: config.copies_dead_letters,
        originals: Originals::default(),
        letters: Vec::new(),
        bytes: 0,
        skipped: None,
    };
    writer.retry(&unconfirmed).await?;
    writer.write(&new).await?;
    writer.skipped.map_or(Ok(()), Err)
}

/// Gathers the letters of one share partition in batches. It stops at the first one that fails.
struct Writer<'a> {
    broker: &'a Arc<ShareGroups>,
    led: &'a Led,
    topic: &'a TopicImage,
    copies: bool,
    originals: Originals,
    letters: Vec<Letter>,
    /// The most that `letters` take in a batch.
    bytes: usize,
    /// Why a letter was passed over.
    skipped: Option<String>,
}

impl Writer<'_> {
    /// Sends the letters of a failed write again. It may be in the log, and only the same batch is
    /// known as a duplicate.
    async fn retry(&mut self, due: &[DeadLetter<'_>]) -> Result<(), String> {
        for about in due {
            let letter = self.read(about).await?;
            self.add(letter).await?;
        }
        self.flush().await
    }

    async fn write(&mut self, due: &[DeadLetter<'_>]) -> Result<(), String> {
        let mut unreadable = None;
        for about in due {
            // Its neighbours would each wait for the same error.
            if unreadable == Some(about.offset) {
                unreadable = Some(about.offset + 1);
                continue;
            }
            match self.read(about).await {
                Ok(letter) => self.add(letter).await?,
                Err(error) => (self.skipped, unreadable) = (Some(error), Some(about.offset + 1)),
            }
            if self.letters.len() >= LETTERS_MAX || self.originals.bytes >= BYTES_MAX {
                self.flush().await?;
            }
        }
        self.flush().await
    }

    async fn read(&mut self, about: &DeadLetter<'_>) -> Result<Letter, String> {
        let offset = about.offset;
        let original = match self.copies {
            true => self.originals.get(self.broker, self.led, offset).await,
            false => Ok(None),
        };
        let unreadable = |it| format!("offset {offset} cannot be read for its dead letter: {it}");
        Ok(Letter {
            offset,
            headers: about.headers(),
            original: original.map_err(unreadable)?,
        })
    }

    async fn add(&mut self, letter: Letter) -> Result<(), String> {
        let (bytes, room) = (bytes_at_most(&letter.record()), room_in_batch(self.topic));
        if bytes > room {
            // No further one is compressed in vain. Its record may have been compressed, too.
            return match self.skipped {
                None => self.send(vec![letter], Compression::Zstd).await,
                Some(_) => Ok(()),
            };
        }
        if self.bytes + bytes > room {
            self.flush().await?;
        }
        self.bytes += bytes;
        self.letters.push(letter);
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), String> {
        let letters = std::mem::take(&mut self.letters);
        (self.bytes, self.originals.bytes) = (0, 0);
        match letters.is_empty() {
            true => Ok(()),
            false => self.send(letters, Compression::None).await,
        }
    }

    async fn send(&mut self, letters: Vec<Letter>, compression: Compression) -> Result<(), String> {
        let (broker, led, topic) = (self.broker, self.led, self.topic);
        let offsets = Vec::from_iter(letters.iter().map(|it| it.offset));
        let next = self.next_batch(&offsets).await;
        let next = next.map_err(|it| unwritten(topic, &it))?;
        let (mut builder, now) = (BatchBuilder::new(compression), broker.clock.wall());
        builder.set_producer(next.producer, next.epoch, 0);
        let built = read_blocking(move || {
            let records = Vec::from_iter(letters.iter().map(Letter::record));
            batch(builder, &records, now)
        });
        let built = built.await.flatten().map_err(|it| unwritten(topic, &it))?;
        if built.len() > topic.config.max_message_bytes {
            self.skipped = Some(format!(
                "the dead letter of offset {} has {} bytes; raise max.message.bytes of {}, or \
                 turn errors.deadletterqueue.copy.record.enable off",
                offsets[0],
                built.len(),
                topic.name
            ));
            return Ok(());
        }
        let (to, caller) = (next.to, caller());
        let request = Publish {
            topic: topic.name.as_str(),
            partition: Some(to.partition),
            records: Vec::new(),
            acks: Acks::All,
            timeout: WRITE_TIMEOUT,
            trace: None,
        };
        led.inner.lock().last_batch = Some(next);
        let appended = append(&broker.data, &caller, &request, to, built).await;
        appended.map_err(|it| unwritten(topic, &it))?;
        led.step(|core, now| {
            for offset in offsets {
                core.archived(now.config, offset..offset + 1);
            }
        });
        Ok(())
    }

    async fn next_batch(&self, offsets: &[Offset]) -> Result<DeadLetterBatch, ApiError> {
        let index = self.led.id().partition.0 % self.topic.partition_count().max(1) as i32;
        let to = TopicIdPartition::new(self.topic.id, PartitionIndex(index));
        let next = (self.led.inner.lock().last_batch.as_ref()).and_then(|it| it.next(to, offsets));
        if let Some(next) = next {
            return Ok(next);
        }
        let producer = self
            .broker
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
    broker: &ShareGroups,
    name: &str,
    source: &str,
) -> Result<TopicImage, String> {
    let image = broker.image.current();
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
    let created = change(broker, &caller(), Instant::now() + WRITE_TIMEOUT, create).await;
    let image = broker.image.current();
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
    /// Of the records that were read since it was set to 0. Letters keep their batches in memory.
    bytes: usize,
}

impl Originals {
    /// `None` if retention or compaction has removed the record, or its batch cannot be
    /// decompressed.
    async fn get(
        &mut self,
        broker: &ShareGroups,
        led: &Led,
        offset: Offset,
    ) -> Result<Option<Record>, String> {
        if !self.offsets.contains(&offset) {
            let part = FetchPart {
                at: at(led.id()),
                offset,
                max_bytes: 1,
                leader_epoch: Some(led.leader_epoch),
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
            let budget = CallBudget::of_call(&broker.unread, None);
            let fetched = fetch(broker, &caller(), &request, &budget).await;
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
