//! Removes replicas with damaged or lost data from every ISR and ELR, so that they cannot be
//! elected. They copy the data from the leader and rejoin the ISR.

use std::collections::BTreeSet;

use ottla_metadata::{Cause, LeaderChange, MetadataImage, PartitionChanged};
use ottla_model::error::ApiError;
use ottla_model::{NodeId, TopicIdPartition};

use crate::broker::current_registration;
use crate::draft::Draft;
use crate::election::decide_partition;
use crate::partition_change::Wish;
use crate::request::{Reply, ReportDamage};

/// Answers [`crate::Request::ReportDamage`]. Partitions that do not exist any more, or have no
/// replica on the broker, are passed over: the report may be older than the metadata.
pub(crate) fn report_damage(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    request: &ReportDamage,
) -> Result<Reply, ApiError> {
    current_registration(draft.image(), request.broker, request.broker_epoch)?;
    match &request.partitions {
        None => forget_all_replicas(draft, gone, request.broker, Cause::ReplicaDamaged)?,
        Some(partitions) => {
            for id in partitions {
                let partition = draft.image().partition(*id);
                let is_last = partition.is_some_and(|it| !it.is_complete_without(request.broker));
                if !(request.is_offline && is_last) {
                    forget_replica(draft, gone, request.broker, *id)?;
                }
            }
        }
    }
    Ok(Reply::Done)
}

/// Marks one replica as lost, in a new leader epoch also if the leader stays. The broker keeps its
/// broker epoch, so the leader could otherwise add it to the ISR for what it acknowledged before.
fn forget_replica(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    broker: NodeId,
    id: TopicIdPartition,
) -> Result<(), ApiError> {
    let (image, cause) = (draft.image(), Cause::ReplicaDamaged);
    let Some(partition) = image
        .partition(id)
        .filter(|it| it.replicas.contains(&broker))
    else {
        return Ok(());
    };
    let mut change = match without_replica(image, gone, broker, id, cause) {
        Some(change) => change,
        None if partition.leader.is_none() => return Ok(()),
        None => PartitionChanged::new(id, cause),
    };
    change.leader = change.leader.or(partition.leader.map(LeaderChange::To));
    draft.push(change)
}

/// Marks all replicas of a broker as lost. That is only found at a start, so leaders know the lost
/// records under an earlier broker epoch.
pub(crate) fn forget_all_replicas(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    broker: NodeId,
    cause: Cause,
) -> Result<(), ApiError> {
    let partitions: Vec<_> = draft.image().partitions_with_replica(broker).collect();
    for id in partitions {
        if let Some(change) = without_replica(draft.image(), gone, broker, id, cause) {
            draft.push(change)?;
        }
    }
    Ok(())
}

fn without_replica(
    image: &MetadataImage,
    gone: &BTreeSet<NodeId>,
    broker: NodeId,
    id: TopicIdPartition,
    cause: Cause,
) -> Option<PartitionChanged> {
    let wish = Wish {
        lost: Some(broker),
        ..Wish::default()
    };
    decide_partition(image, gone, id, &wish, cause)
}

#[cfg(test)]
mod tests {
    use ottla_metadata::MetadataRecord;
    use ottla_model::{BrokerEpoch, ErrorCode};

    use super::*;
    use crate::fixture::{Fixture, first};
    use crate::request::Request;

    #[test]
    fn a_damaged_replica_leaves_the_isr_and_is_never_elected_for_what_it_lost() {
        let mut fixture = Fixture::with_brokers(3);
        let damaged = fixture.topic("damaged", &[1, 2, 3], &[]);
        let whole = fixture.topic("whole", &[1, 2], &[]);
        let elsewhere = fixture.topic("elsewhere", &[2, 3], &[]);
        let report = |fixture: &Fixture, partitions: Option<Vec<_>>| {
            Request::ReportDamage(ReportDamage {
                broker: NodeId(1),
                broker_epoch: fixture.epoch(1),
                partitions,
                is_offline: false,
            })
        };
        let unknown = first(ottla_model::TopicId::from_bytes([9; 16]));
        let some = vec![first(damaged), first(elsewhere), unknown];
        let request = report(&fixture, Some(some));
        let records = fixture.must(request);
        let kinds: Vec<_> = records.iter().map(MetadataRecord::kind).collect();
        assert_eq!(kinds, ["PartitionChanged"]);
        assert_eq!(fixture.state(damaged), "isr [2, 3] elr [] leader 2");
        assert_eq!(fixture.state(whole), "isr [1, 2] elr [] leader 1");
        assert_eq!(fixture.state(elsewhere), "isr [2, 3] elr [] leader 2");
        let request = report(&fixture, None);
        fixture.must(request);
        assert_eq!(fixture.state(whole), "isr [2] elr [] leader 2");
    }

    /// A fault of the storage network takes all of them offline at once.
    #[test]
    fn the_last_replica_in_an_offline_directory_is_waited_for() {
        let mut fixture = Fixture::with_brokers(3);
        let topic = fixture.topic("t", &[1, 2, 3], &[]);
        for broker in 1..=3 {
            fixture.must(Request::ReportDamage(ReportDamage {
                broker: NodeId(broker),
                broker_epoch: fixture.epoch(broker),
                partitions: Some(vec![first(topic)]),
                is_offline: true,
            }));
        }
        assert_eq!(fixture.state(topic), "isr [3] elr [] leader 3");
    }

    /// The leader still has the follower's acknowledgements of the lost records.
    #[test]
    fn a_leader_cannot_add_a_follower_to_the_isr_for_records_that_it_has_lost() {
        for isr in [&[1, 2, 3][..], &[1, 2]] {
            let mut fixture = Fixture::with_brokers(3);
            let topic = fixture.topic("t", &[1, 2, 3], &[]);
            fixture.alter(topic, isr).unwrap();
            let in_flight = fixture.proposal(topic, &[1, 2, 3]);
            fixture.must(Request::ReportDamage(ReportDamage {
                broker: NodeId(3),
                broker_epoch: fixture.epoch(3),
                partitions: Some(vec![first(topic)]),
                is_offline: false,
            }));
            let later = crate::AlterPartition {
                partition_epoch: fixture.partition(topic).partition_epoch,
                ..in_flight.clone()
            };
            for change in [in_flight, later] {
                assert!(fixture.propose(1, change).is_err());
                assert_eq!(fixture.state(topic), "isr [1, 2] elr [] leader 1");
            }
        }
    }

    #[test]
    fn with_the_only_copy_damaged_nobody_leads() {
        let mut fixture = Fixture::with_brokers(1);
        let topic = fixture.topic("t", &[1], &[]);
        let current = ReportDamage {
            broker: NodeId(1),
            broker_epoch: fixture.epoch(1),
            partitions: Some(vec![first(topic)]),
            is_offline: false,
        };
        let stale = ReportDamage {
            broker_epoch: BrokerEpoch(current.broker_epoch.0 - 1),
            ..current.clone()
        };
        let refused = fixture.refused(Request::ReportDamage(stale));
        assert_eq!(refused.code, ErrorCode::StaleBrokerEpoch);
        assert_eq!(fixture.state(topic), "isr [1] elr [] leader 1");
        fixture.must(Request::ReportDamage(current));
        assert_eq!(fixture.state(topic), "isr [] elr [] leader 0");
        fixture.disconnect(1);
        fixture.fence(1);
        fixture.start(1, 7);
        assert_eq!(fixture.state(topic), "isr [] elr [] leader 0");
    }
}
