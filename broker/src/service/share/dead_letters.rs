//! Writes dead letters. A record stays unfinished until its dead letter is committed, however long
//! that takes.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use ottla_broker_core::partition::Acks;
use ottla_broker_core::share::{DeadLetter, Span, State};
use ottla_metadata::TopicImage;
use ottla_model::admin::{AdminRequest, CreateTopic};
use ottla_model::batch::{BatchHeader, Record, read_stored_batch};
use ottla_model::compression::Compression;
use ottla_model::dead_letter::check_dead_letter_topic;
use ottla_model::error::ApiError;
use ottla_model::limits::DECOMPRESSED_BYTES_MAX;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TopicIdPartition, TopicName};
use tokio::time::{Instant, sleep, timeout};

use super::at;
use super::led::{Led, LedGroup};
use crate::base::blocking::read_blocking;
use crate::base::memory::CallBudget;
use crate::base::{Caller, Isolation, Listener};
use crate::service::Broker;
use crate::service::admin::change;
use crate::service::fetch::{Fetch, FetchPart, fetch};
use crate::service::publish::{PlainRecord, Publish, append, batch, fits, publish};

const PARTITIONS_AT_ONCE: usize = 4;
/// Letters gather for so long.
const LINGER: Duration = Duration::from_millis(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// A write takes no further letter once it has so many, or so many bytes of batches behind them.
const LETTERS_MAX: usize = 1_000;
const BYTES_MAX: usize = 4 << 20;

pub(super) async fn run(broker: &Arc<Broker>, group: &LedGroup) {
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
fn writer() -> Caller {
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

async fn write_all(broker: &Arc<Broker>, led: &Led) -> Result<(), String> {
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
    let (mut letters, mut originals, mut result) = (Vec::new(), Originals::default(), Ok(()));
    for span in spans {
        let State::Archiving(cause) = span.state else {
            continue;
        };
        for offset in (span.offsets.start.0..span.offsets.end.0).map(Offset) {
            let about = DeadLetter {
                group: &led.group.name,
                topic: source.name.as_str(),
                partition: led.id().partition,
                offset,
                delivery_count: span.delivery_count,
                cause,
            };
            let mut letter = Letter {
                offset,
                headers: about.headers(),
                original: None,
            };
            if config.copies_dead_letters {
                match originals.get(broker, led, offset).await {
                    Ok(original) => letter.original = original,
                    Err(error) => {
                        result = Err(format!(
                            "offset {offset} cannot be read for its dead letter: {error}"
                        ));
                        break;
                    }
                }
            }
            if !fits(&topic, &letter.record()) {
                // No further one is compressed in vain.
                if result.is_ok() {
                    result = write_compressed(broker, led, &topic, letter).await;
                }
                continue;
            }
            letters.push(letter);
            if letters.len() >= LETTERS_MAX || originals.bytes >= BYTES_MAX {
                write(broker, led, &topic, std::mem::take(&mut letters)).await?;
                originals.bytes = 0;
            }
        }
    }
    write(broker, led, &topic, letters).await.and(result)
}

async fn write(
    broker: &Arc<Broker>,
    led: &Led,
    topic: &TopicImage,
    letters: Vec<Letter>,
) -> Result<(), String> {
    if letters.is_empty() {
        return Ok(());
    }
    let request = request(led, topic, letters.iter().map(Letter::record).collect());
    let published = publish(broker, &writer(), &request).await;
    published.map_err(|it| unwritten(topic, &it))?;
    led.step(|core, now| {
        letters
            .iter()
            .for_each(|it| core.archived(now.config, it.offset..it.offset + 1))
    });
    Ok(())
}

/// Writes a letter that is too large as it is. Its record may have been compressed, too.
async fn write_compressed(
    broker: &Arc<Broker>,
    led: &Led,
    topic: &TopicImage,
    letter: Letter,
) -> Result<(), String> {
    let (offset, now) = (letter.offset, broker.clock.wall());
    let built = read_blocking(move || batch([&letter.record()], Compression::Zstd, now)).await;
    let built = built.flatten().map_err(|it| unwritten(topic, &it))?;
    if built.len() > topic.config.max_message_bytes {
        return Err(format!(
            "the dead letter of offset {offset} has {} bytes; raise max.message.bytes of {}, or \
             turn errors.deadletterqueue.copy.record.enable off",
            built.len(),
            topic.name
        ));
    }
    let id = TopicIdPartition::new(topic.id, partition(led, topic));
    let appended = append(broker, &writer(), &request(led, topic, vec![]), id, built).await;
    appended.map_err(|it| unwritten(topic, &it))?;
    led.step(|core, now| core.archived(now.config, offset..offset + 1));
    Ok(())
}

fn partition(led: &Led, topic: &TopicImage) -> PartitionIndex {
    PartitionIndex(led.id().partition.0 % topic.partition_count().max(1) as i32)
}

fn request<'a>(led: &Led, topic: &'a TopicImage, records: Vec<PlainRecord<'a>>) -> Publish<'a> {
    Publish {
        topic: topic.name.as_str(),
        partition: Some(partition(led, topic)),
        records,
        acks: Acks::All,
        timeout: WRITE_TIMEOUT,
        trace: None,
    }
}

fn unwritten(topic: &TopicImage, error: &ApiError) -> String {
    let name = &topic.name;
    format!("the dead-letter topic {name} cannot be written: {error}")
}

async fn dead_letter_topic(
    broker: &Broker,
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
    let created = change(broker, &writer(), Instant::now() + WRITE_TIMEOUT, create).await;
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
        broker: &Broker,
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
            let fetched = fetch(broker, &writer(), &request, &budget).await;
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
