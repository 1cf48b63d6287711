//! Topics for the brokers' own records. Brokers request them when they are first needed.

use ottla_metadata::LEVEL_0_2;
use ottla_model::error::ApiError;
use ottla_model::name::TopicName;
use ottla_model::{ErrorCode, TopicId};

use crate::draft::Draft;
use crate::placement::place;
use crate::release::check_level;
use crate::request::Reply;
use crate::topic::{check_replication_factor, seed, write_topic};

/// An internal topic.
struct InternalTopic {
    name: &'static str,
    /// What it is for.
    keeps: &'static str,
    partitions: usize,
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
        keeps: "consumer groups",
        partitions: 50,
        configs: OF_COORDINATORS,
    },
    InternalTopic {
        name: "__transaction_state",
        keeps: "transactions",
        partitions: 50,
        configs: OF_COORDINATORS,
    },
];

/// Creates an internal topic.
pub(crate) fn create(draft: &mut Draft, random: u128, name: &TopicName) -> Result<Reply, ApiError> {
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
    check_level(image, LEVEL_0_2, wanted.keeps)?;
    let factor = image
        .cluster_config()
        .replication_factor_for(image.brokers.len());
    check_replication_factor(image, factor)?;
    let assignments = place(image, None, wanted.partitions, factor, seed(random));
    let topic = TopicId::from_random(random);
    let reply = Reply::TopicCreated {
        topic,
        partitions: i32::try_from(wanted.partitions).unwrap_or(i32::MAX),
        replication_factor: i16::try_from(factor).unwrap_or(i16::MAX),
    };
    let own = |(name, value): &(&str, &str)| (String::from(*name), String::from(*value));
    let configs = wanted.configs.iter().map(own).collect();
    write_topic(draft, topic, name.clone(), configs, assignments)?;
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Request;
    use crate::fixture::Fixture;

    #[test]
    fn the_groups_topic_is_created_once() {
        let mut fixture = Fixture::with_brokers(3);
        let name = TopicName::new("__consumer_offsets").unwrap();
        let create = || Request::CreateInternalTopic(name.clone());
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
        let refused = fixture.refused(Request::CreateInternalTopic(name));
        assert_eq!(refused.code, ErrorCode::InvalidTopic);
    }
}
