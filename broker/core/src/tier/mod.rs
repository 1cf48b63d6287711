//! The rules and formats of tiered storage (`docs/adr/0037-tiered-storage.md`): what objects hold,
//! when they are uploaded, which of them retention keeps, and what stays in memory.

mod cache;
mod manifest;
mod object;
mod plan;
mod segment;
#[cfg(test)]
mod tests;

pub use cache::{ChunkCache, ChunkKey, Lookup, Need, Reserved};
pub use manifest::{Entry, Manifest};
pub use object::{Corruption, Kind, decode, encode, parse_key, seal, unseal};
pub use plan::{Backlog, Growth, UploadPlan};
pub use segment::{CHUNK_BYTES, Chunk, ChunkEntry, Index, Segment, SegmentBuilder};
