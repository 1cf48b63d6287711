//! What the active controller logs of committed decisions: each fencing, unfencing and election
//! with its reason on one line. Many elections at once are summed up.

use std::collections::BTreeMap;

use ottla_metadata::{BrokerChanged, Cause, MetadataImage, MetadataRecord, PartitionChanged};

/// So many elections of one entry get a line each.
const ELECTIONS_MAX: usize = 5;

/// Logs the events among the records of one entry. `image` holds them already.
pub fn log(records: &[MetadataRecord], image: &MetadataImage) {
    for record in records {
        match record {
            MetadataRecord::BrokerChanged(change) => log_broker(change),
            MetadataRecord::DegradationChanged(it) if it.degradations.is_empty() => {
                tracing::info!(node = %it.node, "a degraded node returns");
            }
            MetadataRecord::DegradationChanged(it) => {
                let reason = ottla_model::latency::reason(&it.degradations);
                tracing::warn!(node = %it.node, reason, "a node is degraded, and steps aside");
            }
            MetadataRecord::FeatureLevelChanged(it) if it.name == ottla_metadata::LEVEL_FEATURE => {
                tracing::info!("the cluster is at feature level {} from now on", it.level);
            }
            _ => {}
        }
    }
    for line in elections(records, image) {
        tracing::info!("{line}");
    }
}

fn log_broker(change: &BrokerChanged) {
    let BrokerChanged { broker, cause, .. } = change;
    match change.fenced {
        Some(true) if *cause == Cause::SessionTimeout => {
            tracing::warn!("broker {broker} is fenced: {cause}");
        }
        Some(true) => tracing::info!("broker {broker} is fenced: {cause}"),
        Some(false) => tracing::info!("broker {broker} is unfenced: {cause}"),
        None if change.in_controlled_shutdown == Some(true) => {
            tracing::info!("broker {broker} shuts down; its leaders move");
        }
        None => {}
    }
}

/// A line for each election, or one for each cause if there are many.
fn elections(records: &[MetadataRecord], image: &MetadataImage) -> Vec<String> {
    let elections = records.iter().filter_map(|record| match record {
        MetadataRecord::PartitionChanged(change) if change.leader.is_some() => Some(change),
        _ => None,
    });
    let elections: Vec<_> = elections.collect();
    if elections.len() <= ELECTIONS_MAX {
        return elections.iter().map(|it| election(it, image)).collect();
    }
    let mut by_cause: BTreeMap<Cause, [usize; 2]> = BTreeMap::new();
    for change in elections {
        let led = usize::from(new_leader(change).is_some());
        by_cause.entry(change.cause).or_default()[led] += 1;
    }
    let line = |(cause, [leaderless, led]): (Cause, [usize; 2])| match leaderless {
        0 => format!("{led} partitions have a new leader: {cause}"),
        _ => format!(
            "{led} partitions have a new leader and {leaderless} have none any more: {cause}"
        ),
    };
    by_cause.into_iter().map(line).collect()
}

fn election(change: &PartitionChanged, image: &MetadataImage) -> String {
    let (topic, partition, cause) = (change.topic, change.partition, change.cause);
    // An entry may also delete the topic.
    let known = image.topic(topic);
    let name = known.map_or_else(|| topic.to_string(), |topic| topic.name.to_string());
    match new_leader(change) {
        Some(leader) => format!("broker {leader} leads {name}-{partition}: {cause}"),
        None => format!("{name}-{partition} has no leader any more: {cause}"),
    }
}

fn new_leader(change: &PartitionChanged) -> Option<ottla_model::NodeId> {
    change.leader.and_then(|leader| leader.leader())
}

#[cfg(test)]
mod tests {
    use ottla_metadata::LeaderChange;
    use ottla_model::{NodeId, PartitionIndex, TopicId, TopicIdPartition};

    use super::*;

    fn records(count: i32) -> Vec<MetadataRecord> {
        let record = |partition| {
            let id = TopicIdPartition::new(TopicId::ZERO, PartitionIndex(partition));
            let mut change = PartitionChanged::new(id, Cause::SessionTimeout);
            change.leader = Some(match partition {
                0 => LeaderChange::None,
                _ => LeaderChange::To(NodeId(2)),
            });
            change.into()
        };
        (0..count).map(record).collect()
    }

    #[test]
    fn few_elections_get_a_line_each_and_many_are_summed_up() {
        let image = MetadataImage::default();
        let few = elections(&records(2), &image);
        assert_eq!(few.len(), 2);
        assert!(few[0].contains("-0 has no leader any more: "), "{few:?}");
        assert!(few[1].starts_with("broker 2 leads "), "{few:?}");
        let many = elections(&records(1_000), &image);
        assert_eq!(many.len(), 1);
        let expected = "999 partitions have a new leader and 1 have none any more: ";
        assert!(many[0].starts_with(expected), "{many:?}");
    }
}
