//! What a coordinator needs of the state machine that it runs.

use bytes::Bytes;
use ottla_broker_core::groups::ReplyId;
use ottla_broker_core::partition::Writer;
use ottla_metadata::MetadataImage;
use ottla_model::batch::{BuildError, RecordsError};
use ottla_model::{Instant, LeaderEpoch, TimestampMs};

/// What a step may look at.
pub struct Moment<'a> {
    pub now: Instant,
    pub wall: TimestampMs,
    pub image: &'a MetadataImage,
}

/// A batch to write.
pub struct Write {
    pub batch: Bytes,
    pub writer: Writer,
}

impl Write {
    /// Records of the coordinator itself.
    pub fn plain(batch: Bytes) -> Write {
        let writer = Writer::PLAIN;
        Write { batch, writer }
    }
}

/// What a step led to.
pub struct Decided<R> {
    pub writes: Vec<Write>,
    /// They leave once these and all earlier records are committed.
    pub replies: Vec<(ReplyId, R)>,
    /// Passed to [`Machine::committed`] then.
    pub written: u64,
    /// Whether there may be something new for those who watch the state.
    pub is_news: bool,
}

/// Why the records of a coordinator's log cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadFault {
    #[error(transparent)]
    Batch(#[from] RecordsError),
    #[error("a record is malformed: {0}")]
    Record(#[from] ottla_kafka::DecodeError),
    #[error("a record is malformed: {0}")]
    Json(#[from] serde_json::Error),
}

/// What a state machine has just done, so that a check can keep to what has changed.
pub enum Checked<'a, M: Machine> {
    /// It has applied these records. The log is compacted, and may go on.
    Replay(&'a [M::Record]),
    /// It has applied the whole log, and begins to serve.
    TakeOver,
    /// It serves, and has taken a step with these effects.
    Step(&'a M::Effects),
}

/// A replicated state machine over the partitions of an internal topic.
pub trait Machine: Default + Send + 'static {
    type Record: Send + 'static;
    type Reply: Send + 'static;
    type Effects;

    /// The topic with the records.
    const TOPIC: &'static str;

    /// The records of a batch.
    fn read(batch: &Bytes) -> Result<Vec<Self::Record>, ReadFault>;

    /// Applies a record of the log.
    fn replay(&mut self, record: &Self::Record);

    /// Begins to serve, after the whole log was applied and committed.
    fn take_over(&mut self, moment: &Moment<'_>, epoch: LeaderEpoch);

    fn next_deadline(&self) -> Instant;

    /// Does what is due.
    fn tick(&mut self, moment: &Moment<'_>) -> Self::Effects;

    /// Takes in new metadata, before any other step sees it.
    fn on_metadata(&mut self, _: &Moment<'_>) -> Option<Self::Effects> {
        None
    }

    /// Whether a reply ends a client because of the coordinator's state.
    fn is_fatal(reply: &Self::Reply) -> bool;

    /// Effects with a record that changes nothing.
    fn no_op(moment: &Moment<'_>) -> Self::Effects;

    /// What the effects of a step come to. See [`decide`].
    fn decided(
        &mut self,
        moment: &Moment<'_>,
        effects: Self::Effects,
    ) -> Result<Decided<Self::Reply>, BuildError>;

    /// What was written up to there is committed. Returns whether there may be something new for
    /// those who watch the state.
    fn committed(&mut self, written: u64) -> bool;

    /// Panics if the state breaks a rule. Only builds with debug assertions call it.
    fn check_invariants(&self, after: Checked<'_, Self>);
}

/// What the effects of a step come to. A fatal reply waits for a write, if only one that changes
/// nothing: a coordinator that was replaced cannot commit it, so its stale state ends no client.
pub fn decide<M: Machine>(
    machine: &mut M,
    moment: &Moment<'_>,
    effects: M::Effects,
) -> Result<Decided<M::Reply>, BuildError> {
    let mut decided = machine.decided(moment, effects)?;
    if decided.writes.is_empty() && decided.replies.iter().any(|(_, it)| M::is_fatal(it)) {
        decided.writes = machine.decided(moment, M::no_op(moment))?.writes;
    }
    Ok(decided)
}
