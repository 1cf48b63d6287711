//! The decisions of a mirror: what a leader fetches and appends, when it must stop, which settings
//! follow, whether two logs are equal, and when a topic can be promoted.

mod compare;
mod copier;
mod progress;
mod promotion;
mod settings;

pub use compare::{Comparison, SideBatch, Verdict, mark_aborted};
pub use copier::{Copier, LocalCopy, Rules, SourceOffsets, Start, StopReason, tombstone_limit};
pub use progress::{Lag, Meter};
pub use promotion::{SourceEnd, check_still, is_complete};
pub use settings::{FollowedSettings, SourceSetting, follow_settings};

#[cfg(test)]
mod tests;
