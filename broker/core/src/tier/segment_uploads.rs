//! Reads segments from the local log one after the other, and uploads several at once. Only the
//! segments before the first failure count, so that a manifest has no gap.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_model::error::ApiError;
use ottla_model::tier::{ObjectId, Tier};
use ottla_model::{Instant, Offset};

use super::context::{COMMIT_INTERVAL, LeaderStep};
use super::{Cut, Segment, SegmentSource, TierEffect, TierEvent, TierPermit};

#[derive(Debug)]
pub(super) struct SegmentUploads {
    tier: Tier,
    /// Present if the segments are the tail of this cut.
    cut: Option<Arc<Cut>>,
    began: Instant,
    first_offset: Offset,
    next_offset: Offset,
    reader: ReaderPhase,
    in_flight: BTreeMap<ObjectId, Segment>,
    /// By base offset.
    uploaded: BTreeMap<Offset, Segment>,
    upload_error: Option<ApiError>,
    read_error: Option<ApiError>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReaderPhase {
    /// The next segment ends at `limit` at the latest.
    AwaitingPermit {
        limit: Offset,
    },
    Reading,
    Stopped,
}

impl SegmentUploads {
    pub fn begin(
        step: &mut LeaderStep<'_>,
        tier: Tier,
        cut: Option<Arc<Cut>>,
        from: Offset,
    ) -> SegmentUploads {
        let mut uploads = SegmentUploads {
            tier,
            cut,
            began: step.now,
            first_offset: from,
            next_offset: from,
            reader: ReaderPhase::Stopped,
            in_flight: BTreeMap::new(),
            uploaded: BTreeMap::new(),
            upload_error: None,
            read_error: None,
        };
        uploads.plan_segment(step);
        uploads
    }

    pub fn on_event(&mut self, step: &mut LeaderStep<'_>, event: TierEvent) {
        match (self.reader, event) {
            (_, TierEvent::SegmentUploaded { id, result }) => {
                let segment = self.in_flight.remove(&id).expect("an upload under way");
                match result {
                    Ok(()) => drop(self.uploaded.insert(segment.entry.base, segment)),
                    Err(error) => drop(self.upload_error.get_or_insert(error)),
                }
            }
            (ReaderPhase::AwaitingPermit { limit }, TierEvent::Done) => self.on_permit(step, limit),
            (ReaderPhase::Reading, TierEvent::SegmentRead(segment)) => {
                self.next_offset = segment.entry.end;
                self.in_flight.insert(segment.entry.id, segment);
                step.effects.push(TierEffect::UploadSegment);
                self.plan_segment(step);
            }
            (_, other) => {
                self.read_error = Some(other.into_error());
                self.stop_reading(step);
            }
        }
    }

    pub fn is_finished(&self) -> bool {
        self.reader == ReaderPhase::Stopped && self.in_flight.is_empty()
    }

    /// Adds the segments before the first failure to `stored`, and returns that failure.
    pub fn finish(mut self, stored: &mut Vec<Segment>) -> Option<ApiError> {
        let mut end = self.first_offset;
        while let Some(segment) = self.uploaded.remove(&end) {
            end = segment.entry.end;
            stored.push(segment);
        }
        self.upload_error.or(self.read_error)
    }

    fn plan_segment(&mut self, step: &mut LeaderStep<'_>) {
        let limit = match &self.cut {
            Some(cut) => (self.next_offset < cut.end).then_some(cut.end),
            None => step.log.plan.next_object(self.next_offset),
        };
        self.reader = match limit {
            Some(limit) => {
                let permit = TierPermit::SegmentUpload;
                step.effects.push(TierEffect::Acquire(permit));
                ReaderPhase::AwaitingPermit { limit }
            }
            None => ReaderPhase::Stopped,
        };
    }

    fn on_permit(&mut self, step: &mut LeaderStep<'_>, limit: Offset) {
        let is_commit_due =
            self.next_offset > self.first_offset && step.now.since(self.began) > COMMIT_INTERVAL;
        if is_commit_due || self.upload_error.is_some() {
            return self.stop_reading(step);
        }
        let source = SegmentSource {
            id: step.new_object(&self.tier),
            base: self.next_offset,
            limit,
            cut: self.cut.clone(),
        };
        step.effects.push(TierEffect::ReadSegment(source));
        self.reader = ReaderPhase::Reading;
    }

    fn stop_reading(&mut self, step: &mut LeaderStep<'_>) {
        let permit = TierPermit::SegmentUpload;
        step.effects.push(TierEffect::Release(permit));
        self.reader = ReaderPhase::Stopped;
    }
}
