//! A replica whose older records are in the object store. Replication knows only the local log, so
//! a new replica begins at the leader's local start, and gets the producers before it from the
//! store.

use std::collections::BTreeSet;

use ottla_model::batch::BatchHeader;
use ottla_model::limits::PRODUCERS_PER_PARTITION_MAX;
use ottla_model::tier::{ManifestRef, Tier};
use ottla_model::{LeaderEpoch, Offset, ProducerId};

use super::{Effect, Partition, ProduceFault, Role};
use crate::producers::Producers;
use crate::producers::numbered::is_numbered;
use crate::tier::Cut;

/// Producers that wait for the state from the store. Their later batches must not overtake.
#[derive(Debug, Default)]
pub(super) struct HeldProducers(BTreeSet<ProducerId>);

impl HeldProducers {
    /// Refuses a batch that may repeat one in a manifest whose producers are `unread`.
    pub(super) fn check(
        &mut self,
        unread: Option<ManifestRef>,
        producers: &Producers,
        header: &BatchHeader,
    ) -> Result<(), ProduceFault> {
        let is_data = header.is_idempotent() && !header.attributes.is_control();
        let Some(manifest) = unread.filter(|_| is_data) else {
            return Ok(());
        };
        let is_decided = producers.expects_sequence(header) && producers.check(header).is_ok();
        // Each attempt of a numbered call may have another timestamp.
        let is_new =
            header.base_timestamp > manifest.newest_batch && !is_numbered(header.producer_id);
        if is_decided || (is_new && !self.0.contains(&header.producer_id)) {
            return Ok(());
        }
        if self.0.len() < PRODUCERS_PER_PARTITION_MAX {
            self.0.insert(header.producer_id);
        }
        Err(ProduceFault::ProducersLoading)
    }
}

impl Partition {
    pub fn tier(&self) -> Option<Tier> {
        self.assignment.as_ref()?.tier.as_deref().copied()
    }

    /// The log start offset, over both tiers.
    pub fn earliest_offset(&self) -> Offset {
        let start = self.tier().map(|it| it.start.min(self.high_watermark));
        start.unwrap_or(self.log.start())
    }

    /// The manifest, if it may know producers that this replica does not.
    pub(super) fn unread_manifest(&self) -> Option<ManifestRef> {
        self.tier()
            .filter(|it| it.start < self.log.producers_from)?
            .manifest
    }

    /// The manifest whose producers this replica waits for, and its end.
    pub fn wanted_producers(&self) -> Option<(ManifestRef, Offset)> {
        let (manifest, end) = (self.unread_manifest()?, self.tier()?.end);
        // A follower's metadata may be older than its log.
        let is_current = self.role() == Role::Leader || end >= self.log.producers_from;
        let is_registered = !self.assignment.as_ref()?.is_from_earlier_run;
        (is_current && is_registered).then_some((manifest, end))
    }

    pub(super) fn on_tiered_producers(&mut self, end: Offset, producers: &Producers) {
        let needed = self
            .wanted_producers()
            .map(|(_, it)| it.min(self.log.producers_from));
        if needed.is_some_and(|it| end >= it) && self.log.producers().is_some() {
            self.log.add_earlier_producers(producers);
        }
    }

    /// The state to upload with the records below `end`; `None` while it is incomplete.
    pub fn producers_below(&self, end: Offset) -> Option<Producers> {
        let producers = self.log.producers();
        Some(
            producers
                .filter(|_| self.unread_manifest().is_none())?
                .below(end),
        )
    }

    /// A leader's log as it is now; `None` while its transactions are being read.
    pub fn cut(&self) -> Option<Cut> {
        let producers = self
            .log
            .producers()
            .filter(|_| self.role() == Role::Leader)?;
        Some(producers.cut(self.log.end(), self.leader_epoch()))
    }

    /// After an unclean election the store wins: a log that lacks uploaded records, or has others
    /// in their place, restarts at the tier's end.
    pub(super) fn maybe_continue_tier(&mut self, effects: &mut Vec<Effect>) {
        let (Some(tier), Some(assignment)) = (self.tier(), &self.assignment) else {
            return;
        };
        let uploaded = tier.manifest.map_or(LeaderEpoch::NONE, |it| it.last_epoch);
        let can_diverge = assignment.isr.len() == 1 && uploaded != LeaderEpoch::NONE;
        let own_end = self.log.end_offset_for(uploaded);
        let diverges = can_diverge && own_end.is_none_or(|(_, end)| end < tier.end);
        let is_wrong = self.log.end() < tier.end || (diverges && self.log.start() < tier.end);
        if is_wrong && !assignment.is_from_earlier_run {
            self.restart_log_at(tier.end, effects);
        }
    }
}
