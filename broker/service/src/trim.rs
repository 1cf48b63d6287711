//! Deletes records at the start of partitions (KIP-107).

use std::time::Duration;

use futures::future::BoxFuture;
use futures::future::join_all;
use ottla_access::Operation;
use ottla_broker_base::Caller;
use ottla_broker_core::partition::Partition;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition, TopicName};

use super::audit::audit;
use super::lookup::{PartitionError, PartitionRef, not_leader, shown, topic};
use crate::DataPlane;

/// What to delete of one partition.
#[derive(Debug)]
pub struct TrimPart<'a> {
    pub at: PartitionRef<'a>,
    /// Records before this offset are deleted; `None` means all that are committed now.
    pub before: Option<Offset>,
    pub leader_epoch: Option<LeaderEpoch>,
    /// Whether a topic that is only compacted is refused, as Kafka does.
    pub spares_compacted: bool,
}

/// Deletes records of partitions that this broker leads. The results are in the order of the
/// request: the offset below which no in-sync replica has records.
pub fn trim<'a>(
    broker: &'a DataPlane,
    caller: &'a Caller,
    parts: &'a [TrimPart<'a>],
    patience: Duration,
) -> BoxFuture<'a, Vec<Result<Offset, PartitionError>>> {
    Box::pin(async move {
        let image = broker.image.current();
        let names = parts
            .iter()
            .filter_map(|it| topic(&image, it.at.topic).ok());
        let needs = names.map(|it| {
            (
                Operation::Delete,
                ottla_access::Resource::topic(it.name.as_str()),
            )
        });
        let needs = Vec::from_iter(needs.filter(|it| broker.permits(caller, it.0, it.1)));
        let confirmed = broker
            .confirm_access(caller, tokio::time::Instant::now() + patience, &needs)
            .await;
        let check = |part: &TrimPart<'_>| {
            broker.permit_topic(caller, Operation::Delete, part.at.topic)?;
            confirmed.clone()?;
            check_not_internal(&topic(&image, part.at.topic)?.name)?;
            let replica = broker.replica(&image, part.at)?;
            if topic(&image, part.at.topic)?.read_only().is_some() {
                let message = "the topic is a read-only mirror; delete the records at its source";
                return Err(ApiError::new(ErrorCode::PolicyViolation, message).into());
            }
            let cleanup = topic(&image, part.at.topic)?.config.cleanup;
            if part.spares_compacted && cleanup.compact && !cleanup.delete {
                let message = "the records of a compacted topic are not deleted";
                return Err(ApiError::new(ErrorCode::PolicyViolation, message).into());
            }
            let partition = shown(&image, replica.id);
            let before = part.before.map(|offset| offset.0);
            audit!(caller, partition, before, "records deleted");
            Ok::<_, PartitionError>((replica, topic(&image, part.at.topic)?.config.is_tiered))
        };
        let (check, image, mut trims) = (&check, &image, Vec::with_capacity(parts.len()));
        for part in parts {
            trims.push(async move {
                let (replica, is_tiered) = check(part)?;
                let (id, to, epoch) = (replica.id, part.before, part.leader_epoch);
                let outcome = match is_tiered {
                    true => {
                        Box::pin(super::tiered::trim(broker, &replica, to, epoch, patience)).await
                    }
                    false => {
                        let done = replica.trim(to, epoch, patience).await;
                        done.unwrap_or(Err(ErrorCode::NotLeaderOrFollower))
                    }
                };
                outcome.map_err(|code| {
                    let error = ApiError::new(code, explain(broker, code, id, part));
                    let (partition, error_code) = (shown(image, id), code.name());
                    audit!(
                        caller,
                        partition,
                        error_code,
                        "the deletion of records failed"
                    );
                    broker.explained(id, error)
                })
            });
        }
        join_all(trims).await
    })
}

/// Coordinators need the whole log of an internal topic to load their state.
fn check_not_internal(name: &TopicName) -> Result<(), ApiError> {
    if !name.is_internal() {
        return Ok(());
    }
    let message = format!("{name} is an internal topic: its records cannot be deleted");
    Err(ApiError::new(ErrorCode::InvalidTopic, message))
}

fn explain(
    broker: &DataPlane,
    code: ErrorCode,
    id: TopicIdPartition,
    part: &TrimPart<'_>,
) -> String {
    let partition = shown(&broker.image.current(), id);
    let before = part.before.unwrap_or(Offset::ZERO);
    match code {
        ErrorCode::OffsetOutOfRange if before < Offset::ZERO => {
            format!("{before} is not an offset of {partition}")
        }
        ErrorCode::OffsetOutOfRange => {
            let replica = broker.manager.get(id);
            let end = replica.and_then(|it| it.with_core(Partition::latest_offset).ok());
            let end = end.map(|end| format!(" ({end})")).unwrap_or_default();
            format!(
                "offset {before} is beyond the end of the partition{end}: only committed records of \
                 {partition} can be deleted"
            )
        }
        ErrorCode::NotEnoughReplicas => format!(
            "{partition} has fewer in-sync replicas than min.insync.replicas; a replica that is \
             offline could bring the records back"
        ),
        ErrorCode::OffsetNotAvailable => {
            format!("the new leader of {partition} does not know yet which records are committed")
        }
        ErrorCode::RequestTimedOut if broker.image.current().tiers.contains_key(&id) => {
            format!("the controllers or the replicas of {partition} did not confirm in time")
        }
        ErrorCode::RequestTimedOut => format!(
            "the leader of {partition} deleted the records, but not all in-sync replicas did in time"
        ),
        ErrorCode::ThrottlingQuotaExceeded => {
            format!("too many requests to delete records of {partition} are already waiting")
        }
        _ => not_leader(&partition, part.leader_epoch),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_broker_cluster::image::ImageChange;
    use ottla_broker_replicas::fixture::{LoneBroker, caller};
    use ottla_metadata::{MetadataDelta, TopicCreated};
    use ottla_model::{PartitionIndex, TopicId};

    use super::*;
    use crate::lookup::TopicRef;

    #[tokio::test]
    async fn internal_topics_cannot_be_trimmed() {
        let lone = LoneBroker::start(DataPlane::start);
        let mut delta = MetadataDelta::new(lone.broker.image.current());
        let topic = TopicId::from_random(7);
        let name = TopicName::new("__consumer_offsets").unwrap();
        delta.replay(&TopicCreated { topic, name }.into()).unwrap();
        let image = Arc::new(delta.apply());
        lone.broker
            .image
            .publish(ImageChange { image, delta: None });
        let partition = PartitionIndex(0);
        let parts = [TopicRef::Id(topic), TopicRef::Name("t")].map(|topic| TrimPart {
            spares_compacted: false,
            at: PartitionRef { topic, partition },
            before: None,
            leader_epoch: None,
        });
        let results = trim(&lone.broker, &caller(), &parts, Duration::from_secs(20)).await;
        assert_eq!(
            results[0].as_ref().unwrap_err().error.code,
            ErrorCode::InvalidTopic
        );
        assert_eq!(results[1], Ok(Offset::ZERO));
    }
}
