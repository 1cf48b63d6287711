//! How recently a broker's metadata was known to be current. A secured broker decides access only
//! from metadata that the active controller has confirmed in this run, and not too long ago.

use std::time::Duration;

use ottla_model::{Instant, MetadataOffset};

/// A lower limit would stop clients between two heartbeats.
const STALENESS_MIN: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, Default)]
pub struct Freshness {
    /// The broker has applied all that was committed at this time.
    current_at: Option<Instant>,
    /// The oldest confirmation that the broker has yet to reach. Later ones do not replace it, so
    /// a broker that is always a little behind still makes progress.
    pending: Option<(Instant, MetadataOffset)>,
}

impl Freshness {
    /// The active controller has answered a heartbeat that was sent at `asked_at`.
    pub fn confirm(
        &mut self,
        asked_at: Instant,
        committed: MetadataOffset,
        applied: MetadataOffset,
    ) {
        if self.pending.is_none() || applied >= committed {
            self.pending = Some((asked_at, committed));
        }
        self.apply(applied);
    }

    pub fn apply(&mut self, applied: MetadataOffset) {
        if let Some((asked_at, _)) = self.pending.take_if(|it| applied >= it.1) {
            self.current_at = self.current_at.max(Some(asked_at));
        }
    }

    /// For how long the metadata may still decide access. Zero if it may not now.
    pub fn time_left(&self, now: Instant, staleness_max: Option<Duration>) -> Duration {
        let limit = staleness_max.map_or(Duration::MAX, |it| it.max(STALENESS_MIN));
        self.current_at
            .map_or(Duration::ZERO, |at| limit.saturating_sub(now.since(at)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_is_as_old_as_the_heartbeat_whose_answer_it_has_reached() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let left = |it: Freshness, now| {
            it.time_left(at(now), Some(Duration::from_secs(60)))
                .as_secs()
        };
        let mut freshness = Freshness::default();
        freshness.confirm(at(10), MetadataOffset(7), MetadataOffset(5));
        freshness.confirm(at(20), MetadataOffset(9), MetadataOffset(6));
        assert!(freshness.time_left(at(20), None).is_zero());
        freshness.apply(MetadataOffset(7));
        assert_eq!([left(freshness, 30), left(freshness, 70)], [40, 0]);
        assert!(!freshness.time_left(at(9_999), None).is_zero());
        freshness.confirm(at(80), MetadataOffset(9), MetadataOffset(9));
        assert_eq!(left(freshness, 81), 59);
    }
}
