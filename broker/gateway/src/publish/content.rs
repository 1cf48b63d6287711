//! The records of a numbered call, while the broker serves it.

use bytes::{Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, checksum};
use ottla_broker_base::Caller;
use ottla_broker_base::memory::Unread;
use ottla_broker_core::gateway::{
    AckToken, BATCHES_MAX, BatchPlace, CallState, Layout, PlannedBatch, PublishCall, PublisherId,
};
use ottla_broker_core::producers::numbered::Condition;
use ottla_broker_service::DataPlane;
use ottla_broker_service::append::{PlainRecord, batch, precheck};
use ottla_metadata::MetadataImage;
use ottla_model::batch::{BatchBuilder, stamp};
use ottla_model::compression::Compression;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TimestampMs};

use super::records::PublishRecord;
use super::split::{RecordGroup, check_count, new_layout, split};
use super::{RecordPositions, TopicWrite};

/// Their positions fit into the largest message that gRPC clients accept by default.
const RECORDS_MAX: usize = 100_000;
pub(super) const PARTLY_STORED: &str = "; other records of the call may be stored";

pub struct AdmittedCall {
    pub(super) id: PublisherId,
    pub(super) sequence: u64,
    pub(super) digest: u64,
    pub(super) writes: Vec<TopicWrite>,
    pub(super) tokens: Vec<AckToken>,
    pub(super) layouts: Vec<Layout>,
    /// The batches by these layouts, each with the index of its write.
    pub(super) groups: Vec<(usize, RecordGroup)>,
    pub(super) refusal: Option<ApiError>,
    pub(super) memory: Unread,
}

impl AdmittedCall {
    pub(super) async fn validate(
        &mut self,
        broker: &DataPlane,
        caller: &Caller,
    ) -> Result<(), ApiError> {
        let image = broker.image.current();
        let records: usize = self.writes.iter().map(|it| it.records.len()).sum();
        if records > 0 || self.tokens.is_empty() {
            check_count(records, RECORDS_MAX)?;
        }
        let layouts = self.current_layouts(&image)?;
        self.layouts.clone_from(&layouts);
        self.split_by(&layouts, 0, image.level())?;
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
                    .any(|it| may_be_invalid(write.records.get(*it)))
            {
                let batch = group.build(group.builder(), write, broker.clock.wall())?;
                precheck(broker, caller, topic, batch)
                    .await
                    .map_err(|it| group.explain(write, it))?;
            }
        }
        Ok(())
    }

    pub(super) fn current_layouts(&self, image: &MetadataImage) -> Result<Vec<Layout>, ApiError> {
        let layouts = self.writes.iter().map(|it| new_layout(image, it));
        layouts.map(|it| Ok(self.with_keyless(it?))).collect()
    }

    /// Every attempt sends the records without a key to the same partition.
    fn with_keyless(&self, layout: Layout) -> Layout {
        let call = [self.id.nonce.as_bytes(), &self.sequence.to_be_bytes()].concat();
        let keyless = checksum(CrcAlgorithm::Crc64Nvme, &call) % layout.partitions.max(1) as u64;
        Layout {
            keyless: PartitionIndex(keyless as i32),
            ..layout
        }
    }

    /// Splits the call's only write as its lease says. A refused call keeps its batches, which an
    /// earlier attempt may have stored.
    pub(super) fn plan_by(&mut self, leased: Layout, level: u16) -> PublishCall {
        let own = self.layouts[0];
        let layout = self.with_keyless(leased);
        if (layout.partitions, layout.batch_bytes) != (own.partitions, own.batch_bytes)
            && let Err(error) = self.split_by(&[layout], own.batch_bytes, level)
        {
            return PublishCall::refused(self.sequence, self.digest, error);
        }
        self.plan(
            self.refusal
                .clone()
                .map_or(CallState::Open, CallState::Refused),
        )
    }

    /// Even a refusal goes to the coordinator: an earlier attempt may have stored the call.
    pub(super) fn propose(&self) -> PublishCall {
        match &self.refusal {
            Some(error) => PublishCall::refused(self.sequence, self.digest, error.clone()),
            None => self.plan(CallState::Open),
        }
    }

    fn plan(&self, state: CallState) -> PublishCall {
        // A call with too many batches is refused when it is opened.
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
            state,
        }
    }

    /// A single record may take `room` bytes, even if its layout has less.
    fn split_by(&mut self, layouts: &[Layout], room: usize, level: u16) -> Result<(), ApiError> {
        let mut groups = Vec::new();
        for (index, (layout, write)) in layouts.iter().zip(&self.writes).enumerate() {
            groups.extend(
                split(layout, write, room.max(layout.batch_bytes), level)?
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
            self.split_by(&call.layouts, 0, level)?;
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
        let only_asks = place.condition == Condition::Never;
        let mut builder = match only_asks {
            true => BatchBuilder::new(Compression::None),
            false => group.builder(),
        };
        builder.set_producer(
            place.producer.id,
            place.producer.epoch,
            call.batches[place.batch].base_sequence,
        );
        if self.id.transactional_id.is_some() {
            builder.set_transactional();
        }
        let mut built = BytesMut::from(match only_asks {
            true => batch(builder, [&PlainRecord::default()], now)?,
            false => group.build(builder, &self.writes[*write], now)?,
        });
        stamp(
            &mut built,
            Offset::ZERO,
            place.condition.as_leader_epoch(),
            None,
        );
        Ok(built.freeze())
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
        let note = if is_partial { PARTLY_STORED } else { "" };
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
