//! A setting was given a value or returned to its default.

use ottla_model::{NodeId, TopicId};

use super::RecordError;
use super::wire::{WireRecord, uuid};

/// A setting was given a value, or with `None` returned to its default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigChanged {
    pub resource: ConfigResource,
    pub name: String,
    pub value: Option<String>,
}

/// What a setting belongs to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResource {
    Topic(TopicId),
    Cluster,
    /// A consumer group, whether or not it exists.
    Group(String),
    /// The cluster, by the configurations of its brokers.
    Static,
    /// A single broker.
    Broker(NodeId),
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    /// Absent for the cluster and for a group.
    #[prost(bytes = "vec", optional, tag = "1")]
    topic: Option<Vec<u8>>,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, optional, tag = "3")]
    value: Option<String>,
    #[prost(string, optional, tag = "4")]
    group: Option<String>,
    #[prost(bool, tag = "5")]
    is_static: bool,
    #[prost(int32, optional, tag = "6")]
    broker: Option<i32>,
}

impl WireRecord for ConfigChanged {
    const ID: u32 = 9;
    const VERSION: u32 = 0;
    type Wire = Wire;

    fn to_wire(&self) -> Wire {
        let (topic, group) = match &self.resource {
            ConfigResource::Topic(topic) => (Some(topic.as_bytes().to_vec()), None),
            ConfigResource::Group(group) => (None, Some(group.clone())),
            ConfigResource::Cluster | ConfigResource::Static | ConfigResource::Broker(_) => {
                (None, None)
            }
        };
        Wire {
            topic,
            group,
            is_static: self.resource == ConfigResource::Static,
            broker: match self.resource {
                ConfigResource::Broker(id) => Some(id.0),
                _ => None,
            },
            name: self.name.clone(),
            value: self.value.clone(),
        }
    }

    fn from_wire(_version: u32, wire: Wire) -> Result<ConfigChanged, RecordError> {
        let resource = match (wire.topic, wire.broker) {
            (Some(bytes), _) => {
                ConfigResource::Topic(uuid(Self::ID, "topic", TopicId::from_slice, &bytes)?)
            }
            (None, Some(id)) => ConfigResource::Broker(NodeId(id)),
            _ if wire.is_static => ConfigResource::Static,
            _ => wire
                .group
                .map_or(ConfigResource::Cluster, ConfigResource::Group),
        };
        Ok(ConfigChanged {
            resource,
            name: wire.name,
            value: wire.value,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::wire::{frame, open};

    #[test]
    fn the_bytes_of_a_groups_setting_do_not_change() {
        let record = ConfigChanged {
            resource: ConfigResource::Group("g".to_owned()),
            name: "n".to_owned(),
            value: Some("v".to_owned()),
        };
        let golden = b"\x09\x00\x12\x01n\x1a\x01v\x22\x01g";
        assert_eq!(frame(&record), &golden[..]);
        assert_eq!(open::<ConfigChanged>(0, &golden[2..]).unwrap(), record);
    }
}
