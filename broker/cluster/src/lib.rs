//! The broker's part in the cluster: its registration, its copy of the metadata, and its calls to
//! controllers and other brokers.

pub mod controllers;
pub mod decisions;
pub mod faults;
#[cfg(any(test, feature = "fixture"))]
pub mod fixture;
pub mod frames;
pub mod history;
pub mod image;
pub mod operations;
pub mod peers;
pub mod producer_ids;
pub mod quorum;
pub mod registration;
pub mod router;
pub mod watcher;
