//! Share groups at a partition's leader (KIP-932): who holds which record, and the sessions of
//! Kafka's clients. Members and stored progress are the coordinator's (`groups/share/`).
//! `docs/adr/0039-share-groups.md` has the reasons.

mod acknowledgement;
mod dead_letter;
mod offer;
mod partition;
mod progress;
mod sessions;
mod spans;
#[cfg(test)]
mod tests;

pub use acknowledgement::{AckType, Acknowledgement, checked_ranges};
pub use dead_letter::{DeadLetter, DeadLetterBatch};
pub use offer::offer;
pub use partition::{Acquired, Counts, Demand, Now, SharePartition};
pub use progress::{Cause, Progress, Unfinished, WriteStamp};
pub use sessions::{CLOSES_SESSION, OPENS_SESSION, SessionKey, SessionUpdate, Sessions};
pub use spans::{Span, State};
