//! What a broker decides in place of a client library, for `Publish` and `Subscribe`
//! (`docs/adr/0049-the-broker-is-the-client-library.md`).
//!
//! A *publisher* is a producer from `CreateProducer`. Its transaction coordinator keeps its
//! calls in a [`Ledger`], and the broker that serves a call runs a [`Pipeline`]. A subscription has
//! [`Cursors`], which a [`Membership`] changes if the subscription has a group.

mod call;
mod cursors;
mod ledger;
mod membership;
mod pipeline;
#[cfg(test)]
mod tests;
mod tokens;
mod window;

pub use call::{
    BATCHES_MAX, CallReport, CallState, CreatePublisher, Layout, PlannedBatch, PublishCall,
    PublishReply, PublishReport,
};
pub use cursors::{Cursor, Cursors, Position, Start};
pub use ledger::{CALLS_KEPT, Ledger, LedgerRecord, PublisherValue};
pub use membership::{ACK_POLL_MAX, HeartbeatReply, Membership, NextHeartbeat};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
pub use pipeline::{AppendResults, BatchPlace, Pipeline};
pub use tokens::{AckToken, PublisherId, SubscriberId};
pub use window::Wait;

/// Whether waiting ends an error. The broker retries such errors, and its clients get UNAVAILABLE.
pub fn is_transient(error: &ApiError) -> bool {
    error.code.is_retriable() && error.field.is_none() && error.code != ErrorCode::CorruptMessage
}
