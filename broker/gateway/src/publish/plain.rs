//! Appends the records of a call without a producer.

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use ottla_access::{LimitKey, Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::router::by_leader;
use ottla_broker_service::DataPlane;
use ottla_broker_service::append::{AppendOptions, append_all};
use ottla_model::error::ApiError;
use ottla_model::limits::{PARTITIONS_PER_MESSAGE_MAX, RECORDS_PER_BATCH_MAX};
use ottla_model::{NodeId, Offset, TopicIdPartition};

use super::split::{RecordGroup, check_count, new_layout, split};
use super::{RecordPositions, TopicWrite};

/// Writes to all partitions at once. A partition's next batch waits for the one before, so that a
/// failure leaves no gap among the records of a key.
pub fn publish<'a>(
    broker: &'a Arc<DataPlane>,
    caller: &'a Caller,
    write: &'a TopicWrite,
    options: AppendOptions<'a>,
) -> BoxFuture<'a, Result<RecordPositions, ApiError>> {
    Box::pin(async move {
        broker.permit(caller, Operation::Write, Resource::topic(&write.topic))?;
        let image = broker.image.current();
        let layout = new_layout(&image, write)?;
        check_count(write.records.len(), RECORDS_PER_BATCH_MAX)?;
        let groups = split(&layout, write, layout.batch_bytes, image.level())?;
        let mut positions = vec![Default::default(); write.records.len()];
        broker
            .pause_before(caller, LimitKey::ProducerByteRate, options.timeout)
            .await;
        let id_of = |group: &RecordGroup| TopicIdPartition::new(layout.topic, group.partition);
        let append_at = async |leader: Option<NodeId>, groups: &[&RecordGroup]| {
            let (at, now) = (
                broker.router.to_broker(leader, caller)?,
                broker.clock.wall(),
            );
            let mut batches = Vec::new();
            for group in groups {
                batches.push((id_of(group), group.build(group.builder(), write, now)?));
            }
            let offsets = append_all(broker, caller, options, at, batches).await?;
            offsets.into_iter().collect::<Result<Vec<Offset>, _>>()
        };
        for round in rounds(&groups) {
            let leaders = by_leader(&broker.image.current(), round, |it| id_of(it));
            let appends = leaders.iter().map(|(at, groups)| append_at(*at, groups));
            let replies = join_all(Vec::from_iter(appends)).await;
            for (groups, offsets) in leaders.values().zip(replies) {
                for (group, base) in groups.iter().zip(offsets?) {
                    group.set_positions(base, &mut positions);
                }
            }
        }
        Ok(positions)
    })
}

/// The first batch of each partition, then the second, and so on. `groups` are by partition.
fn rounds(groups: &[RecordGroup]) -> Vec<Vec<&RecordGroup>> {
    let mut rounds: Vec<Vec<_>> = Vec::new();
    for of_partition in groups.chunk_by(|a, b| a.partition == b.partition) {
        rounds.resize_with(rounds.len().max(of_partition.len()), Vec::new);
        (rounds.iter_mut().zip(of_partition)).for_each(|(round, group)| round.push(group));
    }
    let requests = rounds
        .iter()
        .flat_map(|it| it.chunks(PARTITIONS_PER_MESSAGE_MAX));
    requests.map(<[_]>::to_vec).collect()
}
