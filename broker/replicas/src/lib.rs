//! The replicas of a broker: their logs, their recovery, their replication, and what limits their
//! writes and reads.

pub mod clean_shutdown;
pub mod copy_reads;
mod damage_found;
pub mod dirs;
pub mod disk_reads;
pub mod disk_space;
pub mod erasure;
#[cfg(any(test, feature = "fixture"))]
pub mod fixture;
mod high_watermarks;
pub mod isr;
mod journal_room;
pub mod manager;
pub mod pending;
pub mod recovery;
pub mod replica;
pub mod replication;
pub mod shared_frame;
pub mod throttles;
mod timers;

pub use damage_found::DamageFound;
