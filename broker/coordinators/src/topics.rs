//! The metadata of topics, as coordinators look at it.

use bytes::Bytes;
use ottla_broker_base::pattern::whole_match;
use ottla_broker_core::groups::{
    ConsumerFormat, Context, Name, Partitions, Settings, Subscription, Topics,
};
use ottla_kafka::Text;
use ottla_kafka::consumer_protocol::{self, Assignment, TopicPartitions};
use ottla_metadata::MetadataImage;
use ottla_model::TopicId;
use ottla_model::config::{ClusterConfig, GroupConfig};
use ottla_shell::env;

use super::machine::Moment;

/// The topics of an image.
pub struct ImageTopics<'a> {
    pub image: &'a MetadataImage,
    /// Whether a pattern may match a topic.
    pub is_visible: &'a dyn Fn(&str) -> bool,
}

impl Topics for ImageTopics<'_> {
    fn by_name(&self, name: &str) -> Option<(TopicId, i32)> {
        let topic = self.image.topic_by_name(name)?;
        let count = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
        Some((topic.id, count))
    }

    fn matching(&self, regex: &str) -> Result<Vec<Name>, String> {
        let whole = whole_match(regex)?;
        let names = self.image.topics.iter().map(|topic| topic.name.as_str());
        Ok(names
            .filter(|name| whole.is_match(name) && (self.is_visible)(name))
            .map(Name::from)
            .collect())
    }

    fn name_of(&self, id: TopicId) -> Option<Name> {
        self.image
            .topic(id)
            .map(|topic| Name::from(topic.name.as_str()))
    }
}

impl Settings for ImageTopics<'_> {
    fn cluster(&self) -> &ClusterConfig {
        self.image.cluster_config()
    }

    fn group(&self, name: &str) -> GroupConfig {
        self.image.group_config(name)
    }
}

impl ImageTopics<'_> {
    /// The topics as the broker itself sees them.
    pub fn all(image: &MetadataImage) -> ImageTopics<'_> {
        ImageTopics {
            image,
            is_visible: &|_| true,
        }
    }

    /// What a step of the group coordinator may look at.
    pub fn context(&self, moment: &Moment<'_>) -> Context<'_> {
        Context {
            now: moment.now,
            wall: moment.wall,
            random: env::random(),
            topics: self,
            format: self,
            settings: self,
        }
    }

    /// Partitions by their topics' ids; those of topics that do not exist are left out.
    fn known(&self, named: &[TopicPartitions]) -> Partitions {
        let mut known = Partitions::new();
        for of_topic in named {
            let topic = self.image.topic_by_name(&of_topic.topic);
            if let Some(topic) = topic.filter(|_| !of_topic.partitions.is_empty()) {
                let partitions = known.entry(topic.id).or_default();
                partitions.extend(&of_topic.partitions);
            }
        }
        known
    }
}

impl ConsumerFormat for ImageTopics<'_> {
    fn subscription(&self, bytes: &Bytes) -> Option<Subscription> {
        let read = consumer_protocol::Subscription::decode(bytes).ok()?;
        Some(Subscription {
            topics: read.topics.iter().map(|it| Name::from(&**it)).collect(),
            owned: self.known(&read.owned_partitions),
            rack: read.rack_id.map(|rack| Name::from(&*rack)),
        })
    }

    fn assigned(&self, bytes: &Bytes) -> Partitions {
        let read = Assignment::decode(bytes).unwrap_or_default();
        self.known(&read.assigned_partitions)
    }

    fn assignment(&self, partitions: &Partitions) -> Bytes {
        let named = partitions.iter().filter_map(|(topic, partitions)| {
            Some(TopicPartitions {
                topic: Text::from(self.image.topic(*topic)?.name.as_str()),
                partitions: partitions.iter().copied().collect(),
            })
        });
        let assignment = Assignment {
            assigned_partitions: named.collect(),
            user_data: Bytes::new(),
        };
        assignment.encode()
    }
}

/// The partitions of a classic member; none if it is no consumer.
pub fn classic_assignment(image: &MetadataImage, bytes: &Bytes) -> Partitions {
    ImageTopics::all(image).assigned(bytes)
}
