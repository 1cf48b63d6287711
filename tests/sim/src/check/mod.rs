//! The history of what clients did and saw, and the invariants over it. Does no IO: clients report
//! here, and a broken invariant ends the run.

mod commits;
mod copies;
mod leaders;
mod records;
mod shares;
mod topics;

pub use commits::{Commits, Grant, Moment};
pub use copies::{Copies, Copy};
pub use leaders::Leaders;
pub use records::{RecordId, Records, RestoredLog, Transaction, TransactionId};
pub use shares::{Delivery, Shares};
pub use topics::{Partition, TopicKind, Topics};
