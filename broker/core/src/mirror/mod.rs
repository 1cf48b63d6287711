//! The decisions of a mirror. A [`Copier`] decides what a partition's leader fetches and appends,
//! and when the copy must stop. A [`MirrorSync`] decides when topics, schemas and group offsets
//! follow the source. A [`Promotion`] makes topics writable.

mod appended;
mod compare;
mod copier;
mod groups;
mod markers;
mod messages;
mod progress;
mod promotion;
mod settings;
mod sync;
mod view;

pub use compare::{Comparison, SideBatch, Verdict, mark_aborted};
pub use copier::{Copier, LocalCopy, Rules, SourceOffsets, Start, StopReason, tombstone_limit};
pub use groups::{CopiedGroups, takes_offset};
pub use markers::MarkerCheck;
pub use messages::{no_such_mirror, refusal, some_of, source_timeout};
pub use progress::{Lag, Meter, MirrorProgress};
pub use promotion::{
    PromotedTopics, Promotion, PromotionCall, PromotionEffect, PromotionInput, PromotionKind,
    PromotionReply, PromotionRequest, SourceEnd, SourceEnds,
};
pub use settings::{FollowedSettings, SourceSetting, follow_settings};
pub use sync::{MirrorSync, MirrorSyncEffect, MirrorSyncInput, MirrorSyncMetadata, SyncedTopics};
pub use view::{MirrorTopicView, MirrorView};

#[cfg(test)]
mod tests;
