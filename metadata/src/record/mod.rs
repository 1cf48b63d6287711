//! The facts that the cluster's metadata log is made of, and their bytes.
//!
//! A record is framed as two varints, its id and its version, before a protobuf body. Ids are
//! persisted and never reused; a changed body gets a new version. `delta` applies records to the
//! image.

mod access_changed;
mod backup_changed;
mod broker_changed;
mod broker_registered;
mod broker_unregistered;
mod cause;
mod change_authored;
mod cluster_created;
mod config_changed;
mod controller_activated;
mod controller_registered;
mod degradation_changed;
mod drill_changed;
mod endpoint;
mod error;
mod feature_level_changed;
mod mirror_access_copied;
mod mirror_changed;
mod mirror_topic_changed;
mod partition_changed;
mod partition_created;
mod partition_restored;
mod producer_ids_allocated;
mod quorum_changed;
mod tier_changed;
mod tier_purged;
mod topic_created;
mod topic_deleted;
pub(crate) mod wire;

#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use access_changed::AccessChanged;
pub use backup_changed::BackupChanged;
pub use broker_changed::BrokerChanged;
pub use broker_registered::BrokerRegistered;
pub use broker_unregistered::BrokerUnregistered;
pub use cause::Cause;
pub use change_authored::ChangeAuthored;
pub use cluster_created::ClusterCreated;
pub use config_changed::{ConfigChanged, ConfigResource};
pub use controller_activated::{ControllerActivated, Predecessor};
pub use controller_registered::ControllerRegistered;
pub use degradation_changed::DegradationChanged;
pub use drill_changed::{DrillChanged, DrillEvent};
pub use endpoint::Endpoint;
pub use error::RecordError;
pub use feature_level_changed::FeatureLevelChanged;
pub use mirror_access_copied::MirrorAccessCopied;
pub use mirror_changed::{MirrorChanged, MirrorDefinition};
pub use mirror_topic_changed::MirrorTopicChanged;
pub use partition_changed::{LeaderChange, PartitionChanged};
pub use partition_created::PartitionCreated;
pub use partition_restored::PartitionRestored;
pub use producer_ids_allocated::ProducerIdsAllocated;
pub use quorum_changed::QuorumChanged;
pub use tier_changed::TierChanged;
pub use tier_purged::TierPurged;
pub use topic_created::TopicCreated;
pub use topic_deleted::TopicDeleted;
use wire::{WireRecord, frame, open, unframe};

macro_rules! records {
    ($($name:ident),* $(,)?) => {
        /// One fact about the cluster. The records are the only source of cluster state.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum MetadataRecord {
            $($name($name),)*
        }

        $(impl From<$name> for MetadataRecord {
            fn from(record: $name) -> MetadataRecord {
                MetadataRecord::$name(record)
            }
        })*

        impl MetadataRecord {
            /// The name of the record's kind, for people.
            pub const fn kind(&self) -> &'static str {
                match self {
                    $(MetadataRecord::$name(_) => stringify!($name),)*
                }
            }

            /// The record's bytes, in its newest version.
            pub fn encode(&self) -> Bytes {
                match self {
                    $(MetadataRecord::$name(record) => frame(record),)*
                }
            }

            /// Decodes a record. An unknown record or version is an error: skipping it would make
            /// this node's state diverge from that of the others.
            pub fn decode(bytes: &[u8]) -> Result<MetadataRecord, RecordError> {
                let (id, version, body) = unframe(bytes)?;
                match id {
                    $($name::ID => open::<$name>(version, body).map(MetadataRecord::$name),)*
                    _ => Err(RecordError::UnknownRecord { id, version }),
                }
            }
        }

        /// The persisted id of every record.
        #[cfg(test)]
        const IDS: &[(u32, &str)] = &[$(($name::ID, stringify!($name)),)*];
    };
}

records! {
    ClusterCreated,
    BrokerRegistered,
    BrokerChanged,
    BrokerUnregistered,
    TopicCreated,
    TopicDeleted,
    PartitionCreated,
    PartitionChanged,
    ConfigChanged,
    FeatureLevelChanged,
    ProducerIdsAllocated,
    ControllerRegistered,
    ControllerActivated,
    AccessChanged,
    ChangeAuthored,
    QuorumChanged,
    DrillChanged,
    MirrorChanged,
    MirrorTopicChanged,
    MirrorAccessCopied,
    TierChanged,
    TierPurged,
    BackupChanged,
    PartitionRestored,
    DegradationChanged,
}
