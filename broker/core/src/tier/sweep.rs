//! Deletes the objects of a partition that nothing refers to: expired segments, replaced manifests,
//! and uploads that were never committed. With restore points, a sweep goes by the state at the
//! oldest point: every later state lists only objects of that state, or newer objects.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_model::Instant;
use ottla_model::tier::{ObjectId, Tier};

use super::context::{LeaderStep, NextPhase};
use super::cursor::{ManifestCursor, NextSegment};
use super::{Entry, TierEffect, TierEvent, TierView};

/// The objects that neither one state of a partition nor any later state needs.
#[derive(Debug, PartialEq, Eq)]
pub struct Garbage {
    tier: Tier,
    listed: BTreeSet<ObjectId>,
}

impl Garbage {
    /// The objects that replace the garbage.
    pub fn kept(&self) -> impl Iterator<Item = &ObjectId> {
        self.listed.iter()
    }

    /// An object can be committed only on top of the version in its name. So an older object that a
    /// state does not list is in no later state either, whoever leads and whatever the clocks say.
    pub fn contains(&self, id: ObjectId) -> bool {
        id.version < self.tier.version && !self.listed.contains(&id)
    }
}

/// When a partition is swept next.
#[derive(Debug, Default)]
pub(super) struct SweepSchedule {
    swept: Option<Tier>,
    /// A state, and since when it is known. Readers of earlier states have time to finish.
    next: Option<(Tier, Instant)>,
}

#[derive(Debug)]
pub(super) enum SweepPhase {
    AwaitingPermit(Tier),
    Listing {
        cursor: ManifestCursor,
        listed: BTreeSet<ObjectId>,
    },
    Deleting {
        cursor: ManifestCursor,
        garbage: Arc<Garbage>,
    },
}

/// A state that is not newer than any restore point; `None` if no such state is known.
fn oldest_needed(view: &TierView) -> Option<Tier> {
    match (view.backup.kept, view.backup.last_begun) {
        (None, None) => view.tier_in_metadata,
        (None, Some(_)) => None,
        (Some(_), _) => view.tier_at_oldest_point,
    }
}

impl SweepPhase {
    /// `None` if no sweep is due.
    pub fn begin(step: &mut LeaderStep<'_>, schedule: &mut SweepSchedule) -> Option<Self> {
        let needed = oldest_needed(step.view).filter(|tier| schedule.swept != Some(*tier))?;
        // The manifest of a topic that was being restored may have expired with its origin.
        if !step.view.may_write || needed.manifest.is_some_and(|it| it.holds_points) {
            return None;
        }
        let (tier, since) = *schedule.next.get_or_insert((needed, step.now));
        if step.now.since(since) < step.view.delete_delay {
            return None;
        }
        step.effects.push(TierEffect::TryAcquireSweep);
        Some(SweepPhase::AwaitingPermit(tier))
    }

    pub fn on_event(
        self,
        step: &mut LeaderStep<'_>,
        schedule: &mut SweepSchedule,
        event: TierEvent,
    ) -> NextPhase<Self> {
        match self {
            SweepPhase::AwaitingPermit(_) if event == TierEvent::NoPermit => Ok(None),
            SweepPhase::AwaitingPermit(tier) => {
                event.into_result()?;
                schedule.next = None;
                Ok(Some(SweepPhase::Listing {
                    cursor: ManifestCursor::open(tier, step.effects),
                    listed: tier.manifest.iter().map(|manifest| manifest.id).collect(),
                }))
            }
            SweepPhase::Listing { mut cursor, listed } => {
                cursor.on_event(event)?;
                Ok(Some(SweepPhase::list(cursor, listed, step.effects)))
            }
            SweepPhase::Deleting { cursor, .. } => {
                event.into_result()?;
                schedule.swept = Some(cursor.tier);
                Ok(None)
            }
        }
    }

    fn list(
        mut cursor: ManifestCursor,
        mut listed: BTreeSet<ObjectId>,
        effects: &mut Vec<TierEffect>,
    ) -> SweepPhase {
        let tier = cursor.tier;
        let is_live = |entry: &Entry| entry.end > tier.start;
        loop {
            match cursor.seek(&is_live, effects) {
                NextSegment::AwaitsPage => return SweepPhase::Listing { cursor, listed },
                NextSegment::Known(Some(segment)) => listed.insert(segment.id),
                NextSegment::Known(None) => break,
            };
            cursor.advance();
        }
        let pages = cursor.manifest.pages.iter().filter(|page| is_live(page));
        listed.extend(pages.map(|page| page.id));
        let garbage = Arc::new(Garbage { tier, listed });
        effects.push(TierEffect::DeleteGarbage(Arc::clone(&garbage)));
        SweepPhase::Deleting { cursor, garbage }
    }

    /// Nothing is deleted before the whole state is read, and nothing that the state names.
    pub fn check_invariants(&self) {
        let SweepPhase::Deleting { cursor, garbage } = self else {
            return;
        };
        assert!(cursor.is_at_end(), "a sweep has not read all pages");
        assert_eq!(garbage.tier, cursor.tier, "a sweep has read another state");
        let assert_kept = |id| assert!(!garbage.contains(id), "{id} is listed, and is deleted");
        if let Some(manifest) = cursor.tier.manifest {
            assert_kept(manifest.id);
        }
        if cfg!(debug_assertions) {
            let entries = cursor
                .manifest
                .pages
                .iter()
                .chain(&cursor.manifest.segments);
            let live = entries.filter(|entry| entry.end > cursor.tier.start);
            live.for_each(|entry| assert_kept(entry.id));
        }
    }
}
