//! The records of a numbered call, while the broker serves it.

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_core::gateway::{
    AckToken, BATCHES_MAX, BatchPlace, CallState, Layout, PlannedBatch, PublishCall, PublisherId,
    is_transient,
};
use ottla_broker_core::transactions::unknown_publisher;
use ottla_broker_service::DataPlane;
use ottla_broker_service::append::precheck;
use ottla_metadata::MetadataImage;
use ottla_model::compression::Compression;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TimestampMs};

use super::split::{RecordGroup, check_count, new_layout, split};
use super::{PublishRecord, RecordPositions, TopicWrite};
use crate::ack::{Acknowledgement, checked_tokens};
use crate::coordinator::permit_publisher;
use crate::invalid;
use crate::retry::wait_for_topics;

const WRITES_MAX: usize = 100;
/// Their positions fit into the largest message that gRPC clients accept by default.
const RECORDS_MAX: usize = 100_000;

/// A call as the client has sent it.
#[derive(Debug, Clone, Default)]
pub struct NumberedCall {
    pub producer: String,
    pub sequence: u64,
    pub writes: Vec<TopicWrite>,
    pub acknowledgement: Acknowledgement,
    pub is_atomic: bool,
}

impl NumberedCall {
    /// Checks the caller's ACLs, reserves the call's memory, and validates its records.
    pub async fn admit(
        self,
        broker: &DataPlane,
        caller: &Caller,
    ) -> Result<AdmittedCall, ApiError> {
        if self.writes.len() > WRITES_MAX {
            return Err(invalid(
                "writes",
                format!("a call may have at most {WRITES_MAX} writes"),
            ));
        }
        let topics = Vec::from_iter(self.writes.iter().map(|it| &*it.topic));
        for topic in &topics {
            broker.permit(caller, Operation::Write, Resource::topic(topic))?;
        }
        let Acknowledgement { tokens, before } = &self.acknowledgement;
        let tokens = match tokens.is_empty() && before.is_none() {
            true => Vec::new(),
            false => checked_tokens(broker, caller, &self.acknowledgement)?,
        };
        let id = self.publisher()?;
        permit_publisher(broker, caller, &id)?;
        let (digest, bytes) = self.digest_and_memory();
        let budget = CallBudget::of_call(&broker.publishing, caller.connection.as_ref());
        let memory = budget.reserve_request(bytes).await?;
        wait_for_topics(broker, &topics).await?;
        let mut call = AdmittedCall {
            id,
            sequence: self.sequence,
            digest,
            writes: self.writes,
            tokens,
            layouts: Vec::new(),
            groups: Vec::new(),
            refusal: None,
            memory,
        };
        match call.validate(broker, caller).await {
            Err(error) if is_transient(&error) => return Err(error),
            result => call.refusal = result.err(),
        }
        Ok(call)
    }

    fn publisher(&self) -> Result<PublisherId, ApiError> {
        if self.producer.is_empty() {
            return Err(invalid(
                "producer",
                "the call needs a producer from CreateProducer",
            ));
        }
        if self.sequence == 0 {
            return Err(invalid(
                "sequence",
                "a producer's calls need the sequence 1, 2, 3 and so on",
            ));
        }
        let id = PublisherId::parse(&self.producer).ok_or_else(unknown_publisher)?;
        if self.is_atomic && id.transactional_id.is_none() {
            return Err(invalid(
                "producer",
                "PublishAtomic needs a producer with a transactional_id",
            ));
        }
        Ok(id)
    }

    /// The digest is stored, so it must never change. It does not depend on the request's encoding.
    fn digest_and_memory(&self) -> (u64, usize) {
        let (mut digest, mut shape) = (Digest::new(CrcAlgorithm::Crc64Nvme), Vec::new());
        let mut bytes = 0;
        let mut add = |part: Option<&[u8]>, number: i64| {
            digest.update(part.unwrap_or_default());
            shape.extend(part.map_or(-1, |it| it.len() as i64).to_be_bytes());
            shape.extend(number.to_be_bytes());
            bytes += part.map_or(0, <[u8]>::len) + size_of::<PublishRecord>() / 2;
        };
        for write in &self.writes {
            add(Some(write.topic.as_bytes()), write.records.len() as i64);
            add(None, write.partition.map_or(i64::MIN, |it| it.0.into()));
            for record in &write.records {
                add(
                    record.key.as_deref(),
                    record.timestamp.map_or(i64::MIN, |it| it.0),
                );
                add(record.value.as_deref(), record.headers.len() as i64);
                for (name, value) in &record.headers {
                    add(Some(name.as_bytes()), 0);
                    add(value.as_deref(), 0);
                }
            }
        }
        let Acknowledgement { tokens, before } = &self.acknowledgement;
        for token in tokens {
            add(Some(token.as_bytes()), before.map_or(-1, |it| it.0));
        }
        digest.update(&shape);
        (digest.finalize(), bytes)
    }
}

pub struct AdmittedCall {
    pub(super) id: PublisherId,
    sequence: u64,
    digest: u64,
    writes: Vec<TopicWrite>,
    pub(super) tokens: Vec<AckToken>,
    layouts: Vec<Layout>,
    /// The batches by these layouts, each with the index of its write.
    groups: Vec<(usize, RecordGroup)>,
    refusal: Option<ApiError>,
    pub(super) memory: Unread,
}

impl AdmittedCall {
    async fn validate(&mut self, broker: &DataPlane, caller: &Caller) -> Result<(), ApiError> {
        let image = broker.image.current();
        let records: usize = self.writes.iter().map(|it| it.records.len()).sum();
        if records > 0 || self.tokens.is_empty() {
            check_count(records, RECORDS_MAX)?;
        }
        let layouts =
            Result::<Vec<_>, _>::from_iter(self.writes.iter().map(|it| new_layout(&image, it)))?;
        self.split_by(&layouts, image.level())?;
        for (index, group) in self.groups.iter().take(BATCHES_MAX) {
            let (write, topic) = (
                &self.writes[*index],
                image
                    .topic(layouts[*index].topic)
                    .expect("the layout is of this image"),
            );
            // Without a schema or a codec, only a timestamp or a missing key can be invalid.
            let may_be_invalid = |it: &PublishRecord| {
                it.timestamp.is_some() || (it.key.is_none() && topic.config.cleanup.compact)
            };
            if topic.config.validates_schemas()
                || group.compression != Compression::None
                || group
                    .places
                    .iter()
                    .any(|it| may_be_invalid(&write.records[*it]))
            {
                let batch = group.build(group.builder(), write, broker.clock.wall())?;
                precheck(broker, caller, topic, batch)
                    .await
                    .map_err(|it| group.explain(write, it))?;
            }
        }
        Ok(())
    }

    /// Even a refusal goes to the coordinator: an earlier attempt may have stored the call.
    pub(super) fn propose(&self) -> PublishCall {
        if let Some(error) = &self.refusal {
            return PublishCall::refused(self.sequence, self.digest, error.clone());
        }
        // The coordinator refuses a call with too many batches.
        let batches = self
            .groups
            .iter()
            .take(BATCHES_MAX + 1)
            .map(|(write, group)| PlannedBatch {
                write: *write,
                partition: group.partition,
                records: group.places.len() as i32,
                base_sequence: 0,
                base_offset: None,
            });
        PublishCall {
            sequence: self.sequence,
            digest: self.digest,
            layouts: self.layouts.clone(),
            batches: batches.collect(),
            state: CallState::Open,
        }
    }

    fn split_by(&mut self, layouts: &[Layout], level: u16) -> Result<(), ApiError> {
        let mut groups = Vec::new();
        for (index, (layout, write)) in layouts.iter().zip(&self.writes).enumerate() {
            groups.extend(
                split(layout, write, level)?
                    .into_iter()
                    .map(|it| (index, it)),
            );
        }
        self.groups = groups;
        self.layouts = layouts.to_vec();
        Ok(())
    }

    /// Takes the layouts of the call's first attempt.
    pub(super) fn adopt(&mut self, call: &PublishCall, level: u16) -> Result<(), ApiError> {
        if self.layouts != call.layouts {
            self.split_by(&call.layouts, level)?;
        }
        let own = self
            .groups
            .iter()
            .map(|(write, it)| (*write, it.partition, it.places.len() as i32));
        match own.eq(call
            .batches
            .iter()
            .map(|it| (it.write, it.partition, it.records)))
        {
            true => Ok(()),
            false => Err(ApiError::new(
                ErrorCode::DuplicateSequenceNumber,
                "the sequence was used for a call with other content",
            )),
        }
    }

    pub(super) fn build(
        &self,
        call: &PublishCall,
        place: BatchPlace,
        now: TimestampMs,
    ) -> Result<Bytes, ApiError> {
        let (write, group) = &self.groups[place.batch];
        let mut builder = group.builder();
        builder.set_producer(
            place.producer.id,
            place.producer.epoch,
            call.batches[place.batch].base_sequence,
        );
        if self.id.transactional_id.is_some() {
            builder.set_transactional();
        }
        group.build(builder, &self.writes[*write], now)
    }

    /// Fails if the topic of a write was deleted. Another topic may have its name now.
    fn check_topic(&self, image: &MetadataImage, write: usize) -> Result<(), ApiError> {
        let (layout, topic) = (&self.layouts[write], &self.writes[write].topic);
        if image.offset >= layout.known_at && image.topic(layout.topic).is_none() {
            let message = format!("the topic '{topic}' was deleted during the call");
            return Err(ApiError::new(ErrorCode::UnknownTopicId, message).in_field("topic"));
        }
        Ok(())
    }

    /// An unknown topic is a transient error, unless the topic was deleted.
    pub(super) fn explain(
        &self,
        image: &MetadataImage,
        place: BatchPlace,
        error: ApiError,
    ) -> ApiError {
        let write = self.groups[place.batch].0;
        if let Err(deleted) = self.check_topic(image, write) {
            return deleted;
        }
        let topic = &self.writes[write].topic;
        let is_partial = self.id.transactional_id.is_none() && !error.code.is_retriable();
        let note = if is_partial {
            "; other records of the call may be stored"
        } else {
            ""
        };
        ApiError::new(
            error.code,
            format!(
                "the batch for {topic}-{}: {}{note}",
                place.partition.partition, error.message
            ),
        )
    }

    /// The positions of a stored call, for each write, unless a topic was deleted since.
    pub(super) fn positions(
        &self,
        image: &MetadataImage,
        call: &PublishCall,
    ) -> Result<Vec<RecordPositions>, ApiError> {
        (0..self.writes.len()).try_for_each(|write| self.check_topic(image, write))?;
        let mut positions = Vec::from_iter(
            self.writes
                .iter()
                .map(|it| vec![Default::default(); it.records.len()]),
        );
        for ((write, group), batch) in self.groups.iter().zip(&call.batches) {
            group.set_positions(
                batch.base_offset.expect("a stored call has all offsets"),
                &mut positions[*write],
            );
        }
        Ok(positions)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ottla_model::PartitionIndex;

    use super::*;

    #[test]
    fn every_part_of_a_call_is_in_its_digest() {
        let changes: [fn(&mut NumberedCall); 13] = [
            |_| {},
            |it| it.acknowledgement.tokens.push("x".into()),
            |it| {
                it.acknowledgement.tokens.push("x".into());
                it.acknowledgement.before = Some(ottla_model::Offset(0));
            },
            |it| it.writes[0].records[0].headers = vec![("x".into(), None)],
            |it| it.writes[0].topic = "x".into(),
            |it| it.writes[0].partition = Some(PartitionIndex(0)),
            |it| it.writes[0].records.push(PublishRecord::default()),
            |it| it.writes[0].records[0].key = Some("".into()),
            |it| it.writes[0].records[0].key = Some("x".into()),
            |it| it.writes[0].records[0].value = Some("x".into()),
            |it| it.writes[0].records[0].timestamp = Some(TimestampMs(0)),
            |it| it.writes[0].records[0].headers = vec![("x".into(), Some("".into()))],
            |it| it.writes[0].records[0].headers = vec![(String::new(), Some("x".into()))],
        ];
        let digests = changes.map(|change| {
            let write = TopicWrite {
                records: vec![PublishRecord::default()],
                ..TopicWrite::default()
            };
            let mut call = NumberedCall {
                writes: vec![write],
                ..NumberedCall::default()
            };
            change(&mut call);
            call.digest_and_memory().0
        });
        assert_eq!(BTreeSet::from(digests).len(), changes.len());
    }
}
