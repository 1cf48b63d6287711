//! When a leader compares a partition's objects with its manifest, and what that comparison finds.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::tier::{ObjectId, Tier};
use ottla_model::{Backoff, Instant, LeaderEpoch, Offset};

use super::context::LeaderStep;
use super::{Cut, Entry, Kind};

/// Between the audits of a partition that has faults.
const RECHECK: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));
/// So many regular audits download all objects whose records are on the disks: a week by default.
const AUDITS_PER_SCRUB: usize = 168;
const SCRUBBED_MIN: usize = 4;

/// An object that is missing or corrupt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectFault {
    pub kind: Kind,
    pub id: ObjectId,
    /// Empty for a manifest or a page whose content is still in memory.
    pub offsets: Range<Offset>,
    /// For people, with the object's key.
    pub description: String,
}

/// What the store has of one state of a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The segments that the readable pages list, ascending. Some may have faults.
    pub segments: Vec<Entry>,
    pub unreadable_pages: Vec<Entry>,
    pub faults: Vec<ObjectFault>,
    /// Segments that a lost page or manifest may have listed, with their uploader's epoch.
    pub unlisted: Vec<(Entry, LeaderEpoch)>,
}

impl Inventory {
    pub fn first_fault(&self) -> Option<&ObjectFault> {
        self.faults.iter().min_by_key(|it| it.offsets.start)
    }

    /// Where the records end that may leave the disk: those of `expired` that are in the `verified`
    /// segments, before the first fault.
    pub fn releasable_end(&self, expired: Range<Offset>, verified: &[Entry]) -> Offset {
        let end = verified
            .last()
            .map_or(expired.start, |last| last.end.min(expired.end));
        self.first_fault()
            .map_or(end, |it| it.offsets.start.min(end))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuditRequest {
    pub tier: Tier,
    pub local_start: Offset,
    /// Present if some segments from this offset on are downloaded, to verify their checksums.
    pub scrub_from: Option<Offset>,
}

impl AuditRequest {
    /// Only objects that can be uploaded again are worth their download.
    pub fn scrubbed<'a>(&self, segments: &'a [Entry]) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let local = &segments[segments.partition_point(|it| it.end <= self.local_start)..];
        let count = self.scrub_from.map_or(0, |_| {
            local.len().div_ceil(AUDITS_PER_SCRUB).max(SCRUBBED_MIN)
        });
        let (earlier, later) =
            local.split_at(local.partition_point(|it| Some(it.end) <= self.scrub_from));
        later.iter().chain(earlier).take(count)
    }
}

/// An object whose records are in neither tier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostObject {
    pub description: String,
    /// The offsets that cannot be read. A trim to their end gives them up.
    pub offsets: Range<Offset>,
}

#[derive(Debug)]
pub(super) struct AuditSchedule {
    regular_at: Option<Instant>,
    scrub_from: Option<Offset>,
    /// Present while faults remain: the time of the next audit, and the log start at the last.
    recheck: Option<(Instant, Offset)>,
    backoff: Backoff,
    /// The cut for which the objects were audited, and repaired as far as possible.
    audited_cut: Option<Arc<Cut>>,
    pub lost: Vec<LostObject>,
}

impl Default for AuditSchedule {
    fn default() -> AuditSchedule {
        AuditSchedule {
            regular_at: None,
            scrub_from: None,
            recheck: None,
            backoff: RECHECK,
            audited_cut: None,
            lost: Vec::new(),
        }
    }
}

impl AuditSchedule {
    /// `None` if no audit is due.
    pub fn due(&mut self, step: &LeaderStep<'_>) -> Option<AuditRequest> {
        // A log that is behind the tier cannot repair it.
        let tier = step
            .tier()
            .ok()
            .filter(|tier| step.view.may_write && tier.end <= step.log.high_watermark)?;
        if tier.manifest.is_none() {
            self.lost.clear();
            self.end(step, true);
            return None;
        }
        let (interval, random) = (step.view.audit_interval, step.view.random);
        // Partitions begin at different times, and each leader at another object.
        let first = step.now + interval * (500 + (random % 500) as u32) / 1_000;
        self.regular_at.take_if(|at| *at > step.now + interval);
        let is_regular = *self.regular_at.get_or_insert(first) <= step.now;
        let is_recheck = self
            .recheck
            .is_some_and(|(at, start)| at <= step.now || start != tier.start);
        let local_start = step.log.local_start;
        let anywhere = local_start + (random % (tier.end - local_start).max(1) as u64) as i64;
        let scrub_from = is_regular.then(|| self.scrub_from.unwrap_or(anywhere));
        let is_due =
            is_regular || is_recheck || step.view.has_suspect_object || !self.covers_cut(step);
        is_due.then_some(AuditRequest {
            tier,
            local_start,
            scrub_from,
        })
    }

    pub fn on_audited(&mut self, step: &LeaderStep<'_>, request: &AuditRequest, found: &Inventory) {
        if request.scrub_from.is_some() {
            self.regular_at = Some(step.now + step.view.audit_interval);
            self.scrub_from = request.scrubbed(&found.segments).last().map(|it| it.end);
        }
    }

    /// After an audit and its repair.
    pub fn end(&mut self, step: &LeaderStep<'_>, has_succeeded: bool) {
        self.audited_cut = step.log.cut.clone().filter(|_| has_succeeded);
        if has_succeeded && self.lost.is_empty() {
            self.backoff.on_success();
            self.recheck = None;
        } else {
            let at = step.now + self.backoff.on_failure();
            self.recheck = step.view.tier.map(|tier| (at, tier.start));
        }
    }

    /// Also true without a cut.
    pub fn covers_cut(&self, step: &LeaderStep<'_>) -> bool {
        let is_audited = |cut| {
            self.audited_cut
                .as_ref()
                .is_some_and(|it| Arc::ptr_eq(it, cut))
        };
        step.log.cut.as_ref().is_none_or(is_audited)
    }
}
