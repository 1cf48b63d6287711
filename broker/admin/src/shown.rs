//! The topics that a caller sees: those that it asked for and may know of.

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::TopicName;

use super::Broker;

/// The topics that a view of the cluster shows.
#[derive(Debug, Clone)]
pub struct Shown {
    /// All if empty.
    pub wanted: Vec<String>,
    /// The listener whose addresses are shown.
    pub listener: Option<String>,
    /// Who may not see every topic.
    viewer: Option<Caller>,
}

impl Shown {
    pub fn new(broker: &Broker, caller: &Caller, wanted: Vec<String>) -> Shown {
        let viewer = (!broker.sees_all_topics(caller)).then(|| caller.clone());
        Shown {
            wanted,
            listener: caller.listener_name().map(str::to_owned),
            viewer,
        }
    }

    /// Whether everybody who asks for the same topics sees the same.
    pub fn is_shared(&self) -> bool {
        self.viewer.is_none()
    }

    /// Whether the rules may show something else now than when this was made.
    pub fn is_outdated(&self, broker: &Broker, caller: &Caller) -> bool {
        !self.is_shared() || !broker.sees_all_topics(caller)
    }

    pub fn has(&self, broker: &Broker, name: &TopicName) -> bool {
        is_wanted(&self.wanted, name)
            && self.viewer.as_ref().is_none_or(|viewer| {
                broker.permits(viewer, Operation::Describe, Resource::topic(name.as_str()))
            })
    }

    /// The topics, in the order of the image.
    pub fn topics<'i>(
        &self,
        broker: &Broker,
        image: &'i MetadataImage,
    ) -> impl Iterator<Item = &'i TopicImage> {
        image
            .topics
            .iter()
            .filter(|topic| self.has(broker, &topic.name))
    }
}

/// Whether a topic is in a request's list of topics. An empty list means all topics.
pub fn is_wanted(wanted: &[String], name: &TopicName) -> bool {
    wanted.is_empty() || wanted.iter().any(|text| text == name.as_str())
}
