//! Topics for the brokers' own records. Brokers request them when they are first needed. They
//! begin with the brokers that there are, and the balancer adds replicas as more join.

use std::collections::BTreeSet;

use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::admin::{AdminReply, AlterTopic, TopicCreated};
use ottla_model::config::{ClusterConfig, Overrides, TRANSACTION_MIN_ISR, TopicConfig};
use ottla_model::error::ApiError;
use ottla_model::name::{SCHEMAS_TOPIC, TopicName};
use ottla_model::{ErrorCode, NodeId, TopicId};

use crate::draft::Draft;
use crate::placement::place;
use crate::topic::{check_replication_factor, seed, write_topic};
use crate::topic_config::alter_topic;

const TRANSACTIONS: &str = "__transaction_state";
const MIN_ISR: &str = "min.insync.replicas";

/// An internal topic.
struct InternalTopic {
    name: &'static str,
    partitions: fn(&ClusterConfig) -> usize,
    configs: &'static [(&'static str, &'static str)],
}

/// Small segments are compacted soon, so that a coordinator has little to read.
const OF_COORDINATORS: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("segment.bytes", "104857600"),
];

const INTERNAL_TOPICS: &[InternalTopic] = &[
    InternalTopic {
        name: "__consumer_offsets",
        partitions: |cluster| cluster.offsets_partitions,
        configs: OF_COORDINATORS,
    },
    InternalTopic {
        name: TRANSACTIONS,
        partitions: |cluster| cluster.transactions_partitions,
        configs: OF_COORDINATORS,
    },
    InternalTopic {
        name: SCHEMAS_TOPIC,
        partitions: |_| 1,
        // A leader that lacks records would give their ids out again.
        configs: &[
            OF_COORDINATORS[0],
            OF_COORDINATORS[1],
            ("unclean.leader.election.enable", "false"),
        ],
    },
];

/// Creates an internal topic.
pub(crate) fn create(
    draft: &mut Draft,
    random: u128,
    name: &TopicName,
) -> Result<AdminReply, ApiError> {
    let known = INTERNAL_TOPICS.iter().find(|it| it.name == name.as_str());
    let wanted = known.ok_or_else(|| {
        let message = format!("there is no internal topic {name}");
        ApiError::new(ErrorCode::InvalidTopic, message).in_field("name")
    })?;
    let image = draft.image();
    if image.topic_by_name(name.as_str()).is_some() {
        let message = format!("topic {name} exists already");
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message).in_field("name"));
    }
    let factor = replication_factor(image, name).unwrap_or(1);
    check_replication_factor(image, factor)?;
    let partitions = (wanted.partitions)(image.cluster_config());
    let assignments = place(image, None, partitions, factor, seed(random));
    let topic = TopicId::from_random(random);
    let reply = AdminReply::TopicCreated(TopicCreated {
        topic,
        partitions: i32::try_from(partitions).unwrap_or(i32::MAX),
        replication_factor: i32::try_from(factor).unwrap_or(i32::MAX),
    });
    let min_isr = transactions_min_isr(image);
    let min_isr = min_isr.as_deref().filter(|_| wanted.name == TRANSACTIONS);
    let configs = wanted.configs.iter().copied();
    let configs = configs.chain(min_isr.map(|value| (MIN_ISR, value)));
    write_topic(draft, topic, name.clone(), configs, assignments)?;
    Ok(reply)
}

/// The number of replicas that an internal topic should have with the current brokers; `None` for
/// other topics.
pub(crate) fn replication_factor(image: &MetadataImage, name: &TopicName) -> Option<usize> {
    if !name.is_internal() {
        return None;
    }
    let target = image
        .cluster_config()
        .target_replication_factor(name.as_str())?;
    let brokers = image.brokers.values().filter(|it| !it.draining);
    Some(target.min(brokers.count()).max(1))
}

/// Passes the cluster's setting on to the topic of transactions, if that exists.
pub(crate) fn set_transactions_min_isr(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    value: Option<&str>,
) -> Result<(), ApiError> {
    let Some(topic) = draft.image().topic_by_name(TRANSACTIONS) else {
        return Ok(());
    };
    let request = AlterTopic {
        name: topic.name.clone(),
        set: Vec::from_iter(value.map(|value| (MIN_ISR.to_owned(), value.to_owned()))),
        unset: Vec::from_iter(value.is_none().then(|| MIN_ISR.to_owned())),
        validate_only: false,
    };
    alter_topic(draft, gone, &request).map(drop)
}

pub(crate) fn transactions_min_isr(image: &MetadataImage) -> Option<String> {
    image
        .cluster_overrides()
        .get(TRANSACTION_MIN_ISR)
        .map(ToString::to_string)
}

/// Refuses own settings under which retention would delete the records of an internal topic, now or
/// after a change of the cluster's default.
pub(crate) fn check_config(topic: &TopicImage, own: &Overrides<'_>) -> Result<(), ApiError> {
    let deletes = TopicConfig::resolve(own.clone()).cleanup.delete;
    if !topic.name.is_internal() || !deletes || topic.config.cleanup.delete {
        return Ok(());
    }
    let message = format!(
        "the cleanup.policy of the internal topic {} must stay compact: retention would delete \
         the state of its coordinators",
        topic.name
    );
    Err(ApiError::new(ErrorCode::InvalidConfig, message).in_field("configs[cleanup.policy]"))
}

#[cfg(test)]
mod tests {
    use ottla_model::admin::{AdminRequest, DrainBroker, Reassign};

    use super::*;
    use crate::balance::next_moves;
    use crate::fixture::Fixture;

    #[test]
    fn the_groups_topic_is_created_once() {
        let mut fixture = Fixture::with_brokers(3);
        let name = TopicName::new("__consumer_offsets").unwrap();
        let create = || AdminRequest::CreateInternalTopic(name.clone());
        fixture.must(create());
        let topic = fixture.image().topic_by_name(name.as_str()).unwrap();
        assert_eq!(topic.partition_count(), 50);
        assert!(topic.config.cleanup.compact && !topic.config.cleanup.delete);
        assert_eq!(
            fixture.refused(create()).code,
            ErrorCode::TopicAlreadyExists
        );
    }

    #[test]
    fn only_known_internal_topics_are_created() {
        let mut fixture = Fixture::with_brokers(1);
        let name = TopicName::new("__mine").unwrap();
        let refused = fixture.refused(AdminRequest::CreateInternalTopic(name));
        assert_eq!(refused.code, ErrorCode::InvalidTopic);
    }

    fn create_transactions(fixture: &mut Fixture) -> TopicId {
        fixture.must(AdminRequest::CreateInternalTopic(
            TopicName::new(TRANSACTIONS).unwrap(),
        ));
        fixture.image().topic_by_name(TRANSACTIONS).unwrap().id
    }

    /// Carries out the balancer's move of the first partition. Returns the number of its replicas
    /// and its `min.insync.replicas`.
    fn balanced(fixture: &mut Fixture, topic: TopicId) -> (usize, usize) {
        let moves = next_moves(fixture.image(), false, &|_| 0).unwrap_or_default();
        if let Some(it) = moves.into_iter().find(|it| it.id.partition.0 == 0) {
            let isr: Vec<_> = it.to.iter().map(|node| node.0).collect();
            let (id, replicas) = (it.id, Some(it.to));
            fixture.must(AdminRequest::Reassign(vec![Reassign {
                chosen: ottla_model::admin::Chosen::ByHand,
                id,
                replicas,
            }]));
            if fixture.partition(topic).is_reassigning() {
                let result = fixture.alter(topic, &isr);
                assert!(!fixture.partition(topic).is_reassigning(), "{result:?}");
            }
        }
        let (image, partition) = (fixture.image(), fixture.partition(topic));
        let min_isr = image.min_insync_replicas(image.topic(topic).unwrap(), partition);
        (partition.replicas.len(), min_isr)
    }

    #[test]
    fn replicas_follow_the_brokers_up_to_the_target() {
        let mut fixture = Fixture::with_brokers(1);
        let topic = create_transactions(&mut fixture);
        assert_eq!(balanced(&mut fixture, topic), (1, 1));
        for (broker, expected) in [(2, (2, 2)), (3, (3, 2)), (4, (3, 2))] {
            fixture.start(broker, 1);
            assert_eq!(balanced(&mut fixture, topic), expected);
        }
        fixture.set_config("transaction.state.log.replication.factor", "4");
        assert_eq!(balanced(&mut fixture, topic), (4, 3));
        for (drains, expected) in [(true, (3, 2)), (false, (4, 3))] {
            let broker = NodeId(4);
            fixture.must(AdminRequest::DrainBroker(DrainBroker { broker, drains }));
            assert_eq!(balanced(&mut fixture, topic), expected);
        }
    }

    #[test]
    fn only_the_settings_for_internal_topics_apply() {
        let mut fixture = Fixture::with_brokers(3);
        fixture.set_config("default.replication.factor", "1");
        fixture.set_config(TRANSACTION_MIN_ISR, "3");
        let topic = create_transactions(&mut fixture);
        assert_eq!(fixture.partition(topic).replicas.len(), 3);
        assert_eq!(balanced(&mut fixture, topic), (3, 3));
        fixture.set_config(TRANSACTION_MIN_ISR, "1");
        assert_eq!(balanced(&mut fixture, topic), (3, 1));
    }

    #[test]
    fn retention_cannot_be_turned_on() {
        let mut fixture = Fixture::with_brokers(1);
        create_transactions(&mut fixture);
        let policy = || "cleanup.policy".to_owned();
        for (set, unset) in [
            (vec![(policy(), "compact,delete".to_owned())], vec![]),
            (vec![], vec![policy()]),
        ] {
            let refused = fixture.refused(AdminRequest::AlterTopic(AlterTopic {
                name: TopicName::new(TRANSACTIONS).unwrap(),
                set,
                unset,
                validate_only: false,
            }));
            assert_eq!(refused.code, ErrorCode::InvalidConfig);
        }
    }
}
