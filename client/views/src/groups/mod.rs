//! Groups: what they read, how far they are behind, and where they are to continue.

pub mod behind;
pub mod catch_up;
pub mod consumers;
pub mod describe;
pub mod list;
mod oldest;
pub mod partitions;
pub mod reset;
pub mod share;
