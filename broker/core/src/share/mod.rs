//! Share groups at a partition's leader (KIP-932): who holds which record, and the sessions of
//! Kafka's clients. Members and stored progress are the coordinator's (`groups/share/`).
//!
//! - [`SharePartition`] has the records' locks and delivery counts.
//! - [`SharePartitionLeader`] loads and stores that state, and says which responses may leave.
//! - [`StateWriter`] batches the writes of a group's partitions.
//! - [`DeadLetterRound`] batches dead letters.
//!
//! `docs/adr/0039-share-groups.md` has the reasons.

mod acknowledgement;
mod dead_letter;
mod dead_letter_round;
mod leader;
mod offer;
mod partition;
mod progress;
mod sessions;
mod spans;
mod state_writer;
#[cfg(test)]
mod tests;

pub use acknowledgement::{AckType, Acknowledgement, checked_ranges};
pub use dead_letter::{DeadLetter, DeadLetterBatch};
pub use dead_letter_round::{
    ArchivingRecord, DeadLetterEffect, DeadLetterInput, DeadLetterRound, PreparedDeadLetter,
};
pub use leader::{
    LeaderEffects, LeaderInput, LeaderWarning, LoadAnswer, LoadRequest, Polled, ReadableOffsets,
    SharePartitionLeader, StartPosition, StoredVersion, TICK_INTERVAL_MAX, Unconfirmed,
    WriteOutcome, valid_log_end,
};
pub use offer::offer;
pub use partition::{Acquired, Counts, Demand, Now, SharePartition};
pub use progress::{Cause, Progress, Unfinished, WriteStamp};
pub use sessions::{CLOSES_SESSION, OPENS_SESSION, SessionKey, SessionUpdate, Sessions};
pub use spans::{Span, State};
pub use state_writer::{StateWriter, WriteBatch, WriterEffect, WriterInput};
