//! Fetches the records that a scan asks for, and tells the scan which records match.

use std::time::Duration;

use memchr::memmem::Finder;
use ottla_client::{Client, ConsumeError, ConsumedRecord, Consumer, ConsumerConfig};
use ottla_model::{Offset, PartitionIndex};
use ottla_schema::decoding::{Matches, Search};
use ottla_schema::worker::Workers;
use tokio::time::timeout;

use super::{Scan, Wanted};
use crate::schemas::Decoder;

const BUFFER_BYTES: usize = 2 * 1024 * 1024;
const PARTITION_BYTES: u32 = 256 * 1024;
/// A poll does not return early for a range that has only transaction markers.
const POLL_TIMEOUT: Duration = Duration::from_millis(50);
/// A fetch that waits at the end of a log delays the fetches of the next round.
const FETCH_WAIT: Duration = Duration::from_millis(10);
const SCHEMAS_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Reader<'a> {
    consumer: Consumer,
    wanted: &'a Wanted,
    decoder: &'a mut Decoder,
    workers: &'a dyn Workers,
    has_registry: bool,
    /// Why some records were searched only as bytes.
    pub undecoded: Option<String>,
}

impl<'a> Reader<'a> {
    pub fn new(
        client: &Client,
        wanted: &'a Wanted,
        decoder: &'a mut Decoder,
        workers: &'a dyn Workers,
    ) -> Reader<'a> {
        let defaults = ConsumerConfig::default();
        let consumer = client.consumer(ConsumerConfig {
            buffer_bytes: BUFFER_BYTES,
            partition_max_bytes: PARTITION_BYTES,
            max_wait: if wanted.waits {
                defaults.max_wait
            } else {
                FETCH_WAIT
            },
            ..defaults
        });
        Reader {
            consumer,
            wanted,
            decoder,
            workers,
            has_registry: true,
            undecoded: None,
        }
    }

    pub async fn assign(&mut self, starts: Vec<(i32, Offset)>) -> Result<(), ConsumeError> {
        let starts = starts
            .into_iter()
            .map(|(index, at)| (PartitionIndex(index), at));
        self.consumer
            .resume(&self.wanted.topic, starts.collect())
            .await
    }

    /// If the call is cancelled, the scan has learnt nothing of this poll.
    pub async fn poll(&mut self, scan: &mut dyn Scan) -> Result<(), ConsumeError> {
        let mut records = self.consumer.poll(POLL_TIMEOUT).await?;
        records.retain(|it| scan.wants(it));
        let mut decoded = self.search_decoded(&records).await.into_iter();
        let criteria = &self.wanted.criteria;
        let finder = criteria.text.as_ref().map(Finder::new);
        for record in records {
            let found = decoded.next().unwrap_or_default();
            let is_match = finder
                .as_ref()
                .is_none_or(|it| found.text || contains(&record, it))
                && (criteria.field.is_none() || found.field)
                && (criteria.expression.as_ref()).is_none_or(|it| it.accepts(&record, found));
            scan.on_record(record, is_match);
        }
        for (topic, partition) in self.consumer.assignment() {
            let position = self.consumer.position(&topic, partition);
            if position.is_some_and(|it| scan.on_position(partition.0, it)) {
                self.consumer.unassign_partition(&topic, partition);
            }
        }
        // Other pages are served on the same thread.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// The list is empty if nothing is searched for, or if decoding has failed.
    async fn search_decoded(&mut self, records: &[ConsumedRecord]) -> Vec<Matches> {
        let criteria = &self.wanted.criteria;
        if records.is_empty() || criteria.is_empty() {
            return Vec::new();
        }
        if self.has_registry {
            let learnt = timeout(SCHEMAS_TIMEOUT, self.decoder.learn(&mut records.iter())).await;
            if !matches!(learnt, Ok(Ok(()))) {
                self.has_registry = false;
                self.undecoded = Some("the schema registry is unavailable".to_owned());
            }
        }
        self.undecoded = self.undecoded.take().or_else(|| self.decoder.denial());
        let search = Search {
            text: criteria.text.clone(),
            field: criteria.field.clone(),
            conditions: criteria
                .expression
                .iter()
                .flat_map(|it| it.conditions.clone())
                .collect(),
        };
        let found = self.decoder.search(self.workers, search, records).await;
        found.unwrap_or_else(|error| {
            self.undecoded = Some(error.message);
            Vec::new()
        })
    }
}

fn contains(record: &ConsumedRecord, text: &Finder<'_>) -> bool {
    let is_in = |part: Option<&[u8]>| part.is_some_and(|it| text.find(it).is_some());
    let mut headers = record.headers.iter();
    is_in(record.key.as_deref())
        || is_in(record.value.as_deref())
        || headers.any(|it| is_in(Some(it.key.as_bytes())) || is_in(it.value.as_deref()))
}
