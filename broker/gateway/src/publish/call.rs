//! A numbered call as the client has sent it, and its admission.

use crc_fast::{CrcAlgorithm, Digest};
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_base::memory::CallBudget;
use ottla_broker_core::gateway::{PublisherId, is_transient};
use ottla_broker_core::transactions::unknown_publisher;
use ottla_broker_service::DataPlane;
use ottla_broker_service::append::PlainRecord;
use ottla_model::error::ApiError;

use super::records::PublishRecord;
use super::{AdmittedCall, TopicWrite};
use crate::ack::{Acknowledgement, checked_tokens};
use crate::coordinator::permit_publisher;
use crate::invalid;
use crate::retry::wait_for_topics;

const WRITES_MAX: usize = 100;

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
            let mut record = PlainRecord::default();
            for place in 0..write.records.len() {
                write.records.read(place, &mut record);
                add(record.key, record.timestamp.map_or(i64::MIN, |it| it.0));
                add(record.value, record.headers.len() as i64);
                for (name, value) in &record.headers {
                    add(Some(name.as_bytes()), 0);
                    add(*value, 0);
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ottla_model::{PartitionIndex, TimestampMs};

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
            |it| it.writes[0].records.push_header("x", None),
            |it| it.writes[0].topic = "x".into(),
            |it| it.writes[0].partition = Some(PartitionIndex(0)),
            |it| it.writes[0].records.push(None, None, None),
            |it| it.writes[0].records.push(Some("".into()), None, None),
            |it| it.writes[0].records.push(Some("x".into()), None, None),
            |it| it.writes[0].records.push(None, Some("x".into()), None),
            |it| it.writes[0].records.push(None, None, Some(TimestampMs(0))),
            |it| it.writes[0].records.push_header("x", Some("".into())),
            |it| it.writes[0].records.push_header("", Some("x".into())),
        ];
        let digests = changes.map(|change| {
            let mut write = TopicWrite::default();
            write.records.push(None, None, None);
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
