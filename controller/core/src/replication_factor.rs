//! Changes the replication factor of a topic, by reassigning its partitions.

use std::collections::BTreeSet;

use ottla_model::admin::{AdminReply, AlterReplicationFactor};
use ottla_model::error::ApiError;
use ottla_model::limits::REASSIGNMENTS_PER_REQUEST_MAX;
use ottla_model::{ErrorCode, NodeId};

use crate::draft::Draft;
use crate::topic::{check_replication_factor, find_topic, seed};
use crate::{placement, reassignment};

/// Begins as many reassignments as fit in one decision. A repeated request begins the next ones.
pub(crate) fn alter(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    random: u128,
    request: &AlterReplicationFactor,
) -> Result<AdminReply, ApiError> {
    let image = draft.image();
    let topic = find_topic(image, &request.name)?;
    let factor = usize::try_from(request.replication_factor).unwrap_or(0);
    check_replication_factor(image, factor)?;
    let refuse = |message| Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    let shrinks = topic
        .partitions
        .iter()
        .any(|it| it.replica_count() > factor);
    if let Some(min_isr) = topic
        .config
        .min_insync_replicas
        .filter(|it| shrinks && *it > factor)
    {
        return refuse(format!(
            "min.insync.replicas is {min_isr}; lower that to {factor} first"
        ));
    }
    for (id, partition) in topic.iter().filter(|(_, it)| it.is_reassigning()) {
        if partition.replicas.len() - partition.removing.len() != factor {
            return refuse(format!(
                "partition {} is being reassigned; wait for that, or cancel it",
                id.partition
            ));
        }
    }
    let moves = placement::resize(image, topic, factor, seed(random));
    for (id, replicas) in moves.into_iter().take(REASSIGNMENTS_PER_REQUEST_MAX) {
        reassignment::begin(draft, gone, id, &replicas, None)?;
    }
    Ok(AdminReply::Done)
}

#[cfg(test)]
mod tests {
    use ottla_model::TopicName;
    use ottla_model::admin::AdminRequest;

    use super::*;
    use crate::fixture::{Fixture, nodes};

    fn to(replication_factor: i32) -> AdminRequest {
        AdminRequest::AlterReplicationFactor(AlterReplicationFactor {
            name: TopicName::new("t").unwrap(),
            replication_factor,
        })
    }

    #[test]
    fn a_repeated_request_changes_nothing_and_another_factor_must_wait() {
        let mut fixture = Fixture::with_brokers(3);
        let topic = fixture.topic("t", &[3, 1], &[]);
        fixture.must(to(3));
        assert_eq!(fixture.partition(topic).replicas, nodes(&[3, 1, 2]));
        assert_eq!(fixture.must(to(3)), []);
        for factor in [0, 1, 4] {
            assert_eq!(
                fixture.refused(to(factor)).code,
                ErrorCode::InvalidReplicationFactor
            );
        }
    }

    #[test]
    fn replicas_that_are_not_in_sync_go_first_and_the_minimum_stays() {
        let mut fixture = Fixture::with_brokers(3);
        let topic = fixture.topic("t", &[1, 2, 3], &[("min.insync.replicas", "2")]);
        fixture.alter(topic, &[1, 3]).unwrap();
        assert!(
            fixture
                .refused(to(1))
                .message
                .contains("min.insync.replicas")
        );
        fixture.must(to(2));
        assert_eq!(fixture.partition(topic).replicas, nodes(&[1, 3]));
    }
}
