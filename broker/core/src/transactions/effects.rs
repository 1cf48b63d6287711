//! What a step of a coordinator leads to.

use ottla_model::ProducerId;

use super::Context;
use super::record::Record;
use super::request::{Reply, ReplyId};

/// Records to write, and replies that leave once those and all earlier ones are committed. Then
/// [`super::Transactions::committed`] is called with `written`.
#[derive(Debug, Clone, Default)]
pub struct Effects {
    pub records: Vec<Record>,
    /// Written after `records`.
    pub ledger_records: Vec<crate::gateway::LedgerRecord>,
    pub replies: Vec<(ReplyId, Reply)>,
    /// The number of the last record; 0 without records.
    pub written: u64,
    /// Whether the step used the producer id of its context.
    pub used_producer: bool,
}

impl Effects {
    pub(super) fn reply(&mut self, id: ReplyId, reply: Reply) {
        self.replies.push((id, reply));
    }

    /// The producer id of the step.
    pub(super) fn take_producer(&mut self, context: &Context) -> ProducerId {
        assert!(!self.used_producer, "a step has one producer id");
        self.used_producer = true;
        context.producer
    }
}
