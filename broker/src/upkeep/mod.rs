//! Background work on the replicas: retention, compaction, the search for damage and its repair,
//! and saved producer state.

pub mod compaction;
pub mod damage;
pub mod mover;
pub mod periodic;
pub mod producer_state;
pub mod repair;
pub mod scrubber;
