//! What a broker decides in place of a client library, for `Publish` and `Subscribe`
//! (`docs/adr/0049-the-broker-is-the-client-library.md`).
//!
//! A *publisher* is a producer from `CreateProducer`. The broker that serves its calls runs a
//! [`Pipeline`]. With a [`Lease`], the broker stores a call directly. Transactional calls, and all
//! calls at feature level 4, pass through the [`Ledger`] of the publisher's coordinator. A
//! subscription has [`Cursors`], which a [`Membership`] changes if the subscription has a group.

mod call;
mod cursors;
mod lease;
mod ledger;
mod membership;
mod pipeline;
#[cfg(test)]
mod tests;
mod tokens;
mod window;

pub use call::{
    BATCHES_MAX, CallReport, CallState, CreatePublisher, Layout, PlannedBatch, PublishCall,
    PublishReply, PublishReport, too_many_batches,
};
pub use cursors::{Cursor, Cursors, Position, Start};
pub use lease::{Lease, LeaseCache, LeaseRequest, Leases};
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
