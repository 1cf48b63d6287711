//! Applies a topic's retention to both tiers, by raising the log start offset. Only committed
//! uploads count, and the start stays unless their manifest can be read.

use ottla_model::TimestampMs;
use ottla_model::tier::Tier;

use super::context::{LeaderStep, NextPhase};
use super::cursor::{ManifestCursor, NextSegment};
use super::{Entry, LeaderLog, TierEvent, partition_changed};

/// The first segment that retention kept of a state. While it stays, no manifest is read.
#[derive(Debug, Clone, Copy)]
pub(super) struct OldestSegment {
    tier: Tier,
    segment: Entry,
    /// The total size at the end of the tier.
    total_bytes: u64,
}

impl OldestSegment {
    pub fn remote_bytes(&self) -> u64 {
        self.total_bytes.saturating_sub(self.segment.total_bytes) + self.segment.bytes
    }
}

#[derive(Debug)]
pub(super) enum RetentionPhase {
    /// Looks for the first segment that stays.
    Searching {
        cursor: ManifestCursor,
        began: TimestampMs,
    },
    Committing(Option<OldestSegment>),
}

impl RetentionPhase {
    pub fn begin(step: &mut LeaderStep<'_>, oldest: Option<OldestSegment>) -> NextPhase<Self> {
        let (tier, began) = (step.tier()?, step.view.wall_time);
        // The backup of a topic that is not tiered follows the retention and the trims of its log.
        if !step.log.config.is_tiered && step.log.local_start > tier.start {
            step.commit(step.log.local_start, None);
            return Ok(Some(RetentionPhase::Committing(None)));
        }
        let is_unchanged = |oldest: OldestSegment| {
            let stays = retains(step.log, tier, oldest.total_bytes, began);
            oldest.tier == tier && stays(&oldest.segment)
        };
        if oldest.is_some_and(is_unchanged) {
            return Ok(None);
        }
        let cursor = ManifestCursor::open(tier, step.effects);
        Ok(Some(RetentionPhase::Searching { cursor, began }))
    }

    pub fn on_event(
        self,
        step: &mut LeaderStep<'_>,
        oldest: &mut Option<OldestSegment>,
        event: TierEvent,
    ) -> NextPhase<Self> {
        let (mut cursor, began) = match self {
            RetentionPhase::Searching { cursor, began } => (cursor, began),
            RetentionPhase::Committing(found) => {
                event.into_result()?;
                *oldest = found;
                return Ok(None);
            }
        };
        cursor.on_event(event)?;
        let (tier, total_bytes) = (cursor.tier, cursor.manifest.total_bytes());
        let stays = retains(step.log, tier, total_bytes, began);
        let is_wanted = |entry: &Entry| entry.end > tier.start && stays(entry);
        let NextSegment::Known(first) = cursor.seek(&is_wanted, step.effects) else {
            return Ok(Some(RetentionPhase::Searching { cursor, began }));
        };
        let found = first.map(|segment| OldestSegment {
            tier,
            segment,
            total_bytes,
        });
        let start = first.map_or(tier.end.max(step.log.expired_locally), |first| first.base);
        if start <= tier.start {
            *oldest = found;
            return Ok(None);
        }
        let limits = step.view.config.as_ref().map(|config| config.retention());
        if limits != Some(step.log.config.retention()) {
            return Err(partition_changed());
        }
        step.commit(start, None);
        Ok(Some(RetentionPhase::Committing(found)))
    }
}

/// Whether retention keeps an entry. The records that are not uploaded count for the size.
fn retains(
    log: &LeaderLog,
    tier: Tier,
    remote_bytes: u64,
    now: TimestampMs,
) -> impl Fn(&Entry) -> bool + use<> {
    let limits = log.config.is_tiered.then(|| log.config.retention());
    let total_bytes = remote_bytes + log.plan.backlog.certain_bytes(tier.end);
    move |entry| limits.is_none_or(|limits| entry.is_retained(limits, now, total_bytes))
}
