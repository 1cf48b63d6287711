//! The rules and formats of tiered storage (`docs/adr/0037-tiered-storage.md`): what objects hold,
//! when they are uploaded, which of them retention keeps, and what stays in memory.
//!
//! Two state machines decide what a replica does with the object store. They share their inputs and
//! effects. [`TierRound`] passes through `retention`, `audit`, `repair`, `upload` and `sweep`.
//! [`TierRewrite`] runs a `pass` of compaction, which commits one `replacement` after the other.

mod audit;
mod cache;
mod compaction;
mod context;
mod cursor;
mod cut;
mod effect;
mod gaps;
mod input;
mod lost_producers;
mod manifest;
mod manifest_upload;
mod object;
mod ownership;
mod pass;
mod plan;
mod repair;
mod repair_plan;
mod replacement;
mod retention;
mod rewrite;
mod round;
mod segment;
mod segment_uploads;
mod sweep;
#[cfg(test)]
mod tests;
mod upload;
mod upload_timer;

pub use audit::{AuditRequest, Inventory, LostObject, ObjectFault};
pub use cache::{ChunkCache, ChunkKey, Lookup, Need, Reserved, chunk_key};
pub use compaction::{Dirty, LastPass, Rewriter, can_merge};
pub use cut::{Cut, PendingCut};
pub use effect::{
    Activity, CleanerSetup, CleanerState, SegmentMerge, SegmentSource, TierEffect, TierPermit,
    partition_changed,
};
pub use gaps::{Gap, Gaps};
pub use input::{LeaderLog, TierEvent, TierInput, TierView};
pub use lost_producers::ProducerScan;
pub use manifest::{Entry, Manifest};
pub use object::{
    Corruption, Kind, TRAILER_BYTES, decode, encode, parse_key, seal, section_bytes, unseal,
};
pub use ownership::{NotOwner, OwnerMarker, OwnershipCheck, OwnershipPlan, OwnershipView};
pub use plan::{Backlog, Growth, Sharing, UploadPlan, upload_limit};
pub use rewrite::TierRewrite;
pub use round::TierRound;
pub use segment::{
    CHUNK_BYTES, Chunk, ChunkEntry, Index, Segment, SegmentBuilder, chunk_bytes, verify_segment,
};
pub use sweep::Garbage;
pub use upload_timer::UploadTimer;
