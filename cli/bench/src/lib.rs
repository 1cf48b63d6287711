//! Benchmarks: load on a cluster at full speed or at a fixed rate, and its measurement.
//!
//! Pure parts: `amount` (rates on the command line), `schedule` (when a record is due),
//! `payload` (keys and values), `meter` (counts and histograms) and `report` (the result). Shells:
//! `topic` (the topic of a run), `write` and `read` (clients, one thread each), `clock` (the common
//! time) and `run`, which combines them.

mod amount;
mod clock;
mod group_read;
mod meter;
mod payload;
mod read;
mod report;
mod run;
mod schedule;
mod topic;
mod worker;
mod write;

pub use amount::Rate;
pub use payload::STAMP_BYTES;
pub use report::{Report, Settings};
pub use run::{Benchmark, Scene, consume, latency, produce};
pub use topic::{BenchTopic, TopicShape};
pub use write::Writing;

/// Gets a line for people about work in progress. Called from any thread.
pub type Progress = fn(&str);
