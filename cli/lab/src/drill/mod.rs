//! Drills: has nodes fail while records are written and read, measures how long writes and reads
//! are interrupted, and then checks that every acknowledged record is there.

mod audit;
mod console;
mod deployed;
mod direct;
mod full_disk;
mod html;
mod impact;
mod journal;
mod kafka;
mod kill;
mod latency;
mod load;
mod measure;
mod paused;
mod plan;
mod readback;
mod relay;
mod report;
pub mod restore;
mod rounds;
mod run;
mod scene;
mod watch;
mod workload;

pub use console::of_cluster;
pub use deployed::{Choice, DeployedDrill, DeployedOptions, DrillPlan};
pub use full_disk::follow_full_disk;
pub use report::Report;
pub use run::{DrillOptions, run};
