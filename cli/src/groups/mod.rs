//! Groups as text, and the redrive of dead letters.

pub mod describe;
pub mod list;
pub mod redrive;
pub mod reset;
