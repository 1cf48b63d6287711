//! The pages of the console. Each file has what a page shows, and how.

pub mod access;
pub mod brokers;
pub mod charts;
pub mod clients;
pub mod drills;
mod forms;
pub mod groups;
pub mod history;
pub mod layout;
pub mod leaders;
pub mod login;
mod menu;
pub mod mirrors;
pub mod overview;
pub mod quorum;
pub mod reassignments;
pub mod records;
pub mod schemas;
pub mod topic;
pub mod topics;
pub mod transactions;
