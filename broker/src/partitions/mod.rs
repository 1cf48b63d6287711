//! The replicas of this broker: their logs, their replication, and what limits their writes and
//! reads.

mod damage_found;
pub mod dirs;
pub mod disk_reads;
pub mod disk_space;
pub mod isr;
mod journal_room;
pub mod manager;
pub mod mirror;
pub mod pending;
pub mod replica;
pub mod replication;

pub use damage_found::DamageFound;
