//! The state of the cluster: the records of the metadata log, the image that they build, deltas
//! between images, and snapshots of images. Pure: no clock, no quorum, no files, and the same
//! result on every node.

pub mod batch;
pub mod delta;
pub mod image;
pub mod record;
pub mod restore;
pub mod snapshot;

#[cfg(test)]
mod properties;

pub use batch::MetadataBatch;
pub use delta::{MetadataDelta, ReplayError};
pub use image::{
    Activation, Activations, BrokerRegistration, ControllerRegistration, LEVEL_BEST_COPY,
    LEVEL_FEATURE, LEVEL_NEWEST, LEVEL_OLDEST, LEVEL_WHOLE_GRPC, LEVELS, Level, LevelTooOld,
    MetadataImage, MirrorImage, PartitionImage, TopicImage, Topics, overrides, release,
};
pub use record::{
    AccessChanged, BackupChanged, BrokerChanged, BrokerRegistered, BrokerUnregistered, Cause,
    ChangeAuthored, ClusterCreated, ConfigChanged, ConfigResource, ControllerActivated,
    ControllerRegistered, DegradationChanged, DrillChanged, DrillEvent, Endpoint,
    FeatureLevelChanged, LeaderChange, MetadataRecord, MirrorAccessCopied, MirrorChanged,
    MirrorDefinition, MirrorTopicChanged, PartitionChanged, PartitionCreated, PartitionRestored,
    Predecessor, ProducerIdsAllocated, QuorumChanged, RecordError, TierChanged, TierPurged,
    TopicCreated, TopicDeleted,
};
pub use snapshot::{decode_snapshot, encode_snapshot, snapshot_from_bytes, snapshot_to_bytes};
