//! What the phases of a round and of a rewrite share within one step.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, ObjectId, Tier, TierChange};
use ottla_model::{Instant, Offset};

use super::{LeaderLog, TierEffect, TierEvent, TierView, partition_changed};

/// No further object is begun after this time without a commit, so that disks are freed steadily.
pub(super) const COMMIT_INTERVAL: Duration = Duration::from_secs(2);

/// The phase that awaits the next event; `None` if the work has succeeded.
pub(super) type NextPhase<P> = Result<Option<P>, ApiError>;

/// The objects that have an id, and whose upload the store has not confirmed. Only the invariants
/// read this set: it is kept apart from the phases in order to check them.
#[derive(Debug, Default)]
pub(super) struct UnconfirmedObjects(BTreeSet<ObjectId>);

impl UnconfirmedObjects {
    pub fn observe(&mut self, event: &TierEvent) {
        if let Some(id) = event.uploaded_object() {
            self.0.remove(&id);
        }
    }

    pub fn assert_uploaded(&self, id: ObjectId) {
        assert!(!self.0.contains(&id), "{id} is listed, but not uploaded");
    }
}

pub(super) struct LeaderStep<'a> {
    pub now: Instant,
    pub view: &'a mut TierView,
    pub log: &'a LeaderLog,
    pub unconfirmed: &'a mut UnconfirmedObjects,
    pub effects: &'a mut Vec<TierEffect>,
}

impl LeaderStep<'_> {
    /// The current state, while the leader epoch and the tier's generation are those of the log.
    pub fn tier(&self) -> Result<Tier, ApiError> {
        let generation = self.log.tier.map(|tier| tier.generation);
        let is_same_leader = self.view.leader_epoch == self.log.leader_epoch;
        let tier = self.view.tier;
        tier.filter(|tier| is_same_leader && Some(tier.generation) == generation)
            .ok_or_else(partition_changed)
    }

    /// The current state, while it has objects, and no repair or change of settings has intervened.
    pub fn tier_to_rewrite(&self) -> Result<Tier, ApiError> {
        let tier = self.tier()?;
        let has_same_config = self.view.config.as_ref() == Some(&self.log.config);
        let rewrites = |tier: Tier| tier.manifest.map(|manifest| manifest.compactions);
        let is_unrepaired = rewrites(tier) == self.log.tier.and_then(rewrites);
        match has_same_config && tier.manifest.is_some() && is_unrepaired && self.view.may_write {
            true => Ok(tier),
            false => Err(partition_changed()),
        }
    }

    /// The id of an object that can be committed on top of `tier`.
    pub fn new_object(&mut self, tier: &Tier) -> ObjectId {
        self.view.random = self.view.random.wrapping_add(1);
        let id = ObjectId {
            cluster: self.view.cluster,
            version: tier.version,
            nonce: self.view.random,
            origin: None,
        };
        self.unconfirmed.0.insert(id);
        id
    }

    pub fn change(&self, start: Offset, upload: Option<(ManifestRef, Offset)>) -> TierChange {
        TierChange {
            id: self.log.id,
            leader_epoch: self.log.leader_epoch,
            start,
            upload,
        }
    }

    pub fn commit(&mut self, start: Offset, upload: Option<(ManifestRef, Offset)>) {
        let change = self.change(start, upload);
        self.effects.push(TierEffect::Commit(change));
    }
}
