//! The rules and formats of tiered storage (`docs/adr/0037-tiered-storage.md`): what objects hold,
//! when they are uploaded, which of them retention keeps, and what stays in memory.

mod cache;
mod compaction;
mod gaps;
mod manifest;
mod object;
mod plan;
mod points;
mod segment;
#[cfg(test)]
mod tests;

pub use cache::{ChunkCache, ChunkKey, Lookup, Need, Reserved, chunk_key};
pub use compaction::{Dirty, LastPass, Rewriter, can_merge};
pub use gaps::{Gap, Gaps};
pub use manifest::{Entry, Manifest};
pub use object::{Corruption, Kind, decode, encode, is_garbage, parse_key, seal, unseal};
pub use plan::{Backlog, Growth, Sharing, UploadPlan, upload_limit};
pub use points::{Cut, choose_point, point_age, retained_points};
pub use segment::{CHUNK_BYTES, Chunk, ChunkEntry, Index, Segment, SegmentBuilder, chunk_bytes};
