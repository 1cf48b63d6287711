//! Where the records of missing and corrupt objects still are.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use ottla_model::{LeaderEpoch, Offset};

use super::{AuditRequest, Entry, Inventory, Kind, LostObject};

/// New objects for a range of offsets: first copies of intact segments, then the disk's records.
/// A sweep may take an unlisted segment for garbage, so no manifest lists that segment itself.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Patch {
    pub offsets: Range<Offset>,
    pub copies: VecDeque<Entry>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RepairPlan {
    pub patches: VecDeque<Patch>,
    pub lost: Vec<LostObject>,
}

impl RepairPlan {
    /// With `replaces_all`, the disk may have old values whose tombstones have left the store.
    pub fn of(audit: &AuditRequest, found: &Inventory, replaces_all: bool) -> RepairPlan {
        let (mut plan, tier) = (RepairPlan::default(), audit.tier);
        for fault in &found.faults {
            let offsets = match replaces_all && !fault.offsets.is_empty() {
                true => tier.start..tier.end,
                false => fault.offsets.start.max(tier.start)..fault.offsets.end,
            };
            // In place of a lost segment, an unlisted one could bring back deleted keys.
            let unlisted = if fault.kind == Kind::Segment {
                &[]
            } else {
                &found.unlisted[..]
            };
            match copies_for(audit, &offsets, unlisted) {
                _ if plan
                    .patches
                    .iter()
                    .rev()
                    .take(1)
                    .any(|last| last.offsets == offsets) => {}
                Ok(copies) => plan.patches.push_back(Patch { offsets, copies }),
                Err(intact_from) => plan.lost.push(LostObject {
                    description: fault.description.clone(),
                    offsets: offsets.start..intact_from,
                }),
            }
        }
        plan
    }
}

impl Inventory {
    /// The unlisted segments that a repair would copy.
    pub fn segments_to_copy(&self, audit: &AuditRequest) -> Vec<Entry> {
        let patches = RepairPlan::of(audit, self, false).patches.into_iter();
        patches.flat_map(|patch| patch.copies).collect()
    }
}

/// Segments without a gap from the start of `offsets` up to the disk's records. Otherwise the
/// offset from which there are such segments.
fn copies_for(
    audit: &AuditRequest,
    offsets: &Range<Offset>,
    unlisted: &[(Entry, LeaderEpoch)],
) -> Result<VecDeque<Entry>, Offset> {
    let goal = audit.local_start.min(offsets.end);
    let first_of = |segment: &Entry| segment.base.max(audit.tier.start);
    let fits = |segment: &Entry| {
        (offsets.start..goal).contains(&first_of(segment))
            && first_of(segment) < segment.end
            && segment.end <= offsets.end
    };
    let mut candidates = Vec::from_iter(unlisted.iter().filter(|(it, _)| fits(it)));
    // Of the uploads of the same offsets, the last one was committed.
    candidates.sort_by_key(|(it, epoch)| Reverse((first_of(it), it.id.version, *epoch)));
    let mut leading_on = BTreeMap::new();
    for (segment, _) in candidates {
        if segment.end >= goal || leading_on.contains_key(&segment.end) {
            leading_on.entry(first_of(segment)).or_insert(*segment);
        }
    }
    let (mut next, mut copies) = (offsets.start, VecDeque::new());
    while next < goal {
        let segment = leading_on
            .get(&next)
            .ok_or_else(|| *leading_on.keys().next().unwrap_or(&goal))?;
        copies.push_back(*segment);
        next = segment.end;
    }
    Ok(copies)
}
