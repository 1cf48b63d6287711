//! One partition of a share group, over ranges of offsets. It knows nothing of batches.
//!
//! A change counts at once, and raises the version. The leader lets nobody learn of it before that
//! version is stored, so nothing is ever rolled back.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use ottla_model::config::GroupConfig;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Instant, LeaderEpoch, Offset, TimestampMs};

use super::spans::Spans;
use super::{AckType, Acknowledgement, Cause, Progress, Span, State, Unfinished};
use crate::groups::Name;

const AVAILABLE: State = State::Available {
    from: Instant::ZERO,
};
/// By how many records the rest of a batch may exceed the limit of unfinished ones.
const OVERSHOOT_MAX: i64 = 10_000;
/// A member that holds nothing and has not asked for so long does not count as a consumer.
const CONSUMER_TIMEOUT: Duration = Duration::from_secs(5);

/// What a step may look at.
#[derive(Clone, Copy)]
pub struct Now<'a> {
    pub time: Instant,
    pub wall: TimestampMs,
    pub config: &'a GroupConfig,
}

/// What a fetch still takes.
#[derive(Debug, Clone)]
pub struct Demand {
    pub member: Name,
    pub records: i64,
    /// Whether it stops within an offer, instead of taking the rest of it.
    pub is_strict: bool,
    /// How many records it has, of all partitions.
    pub taken: i64,
    /// It has a record's last attempt, and takes nothing else.
    pub is_closed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acquired {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
}

/// What has happened to records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    pub delivered: i64,
    pub accepted: i64,
    pub released: i64,
    pub rejected: i64,
    pub lock_expired: i64,
    pub dead_lettered: i64,
    /// Given up without a dead-letter topic.
    pub discarded: i64,
    /// Deleted from the log before they were finished.
    pub deleted: i64,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, more: Counts) {
        self.delivered += more.delivered;
        self.accepted += more.accepted;
        self.released += more.released;
        self.rejected += more.rejected;
        self.lock_expired += more.lock_expired;
        self.dead_lettered += more.dead_lettered;
        self.discarded += more.discarded;
        self.deleted += more.deleted;
    }
}

#[derive(Debug, Clone)]
pub struct SharePartition {
    next: Offset,
    log_start: Offset,
    spans: Spans,
    /// When each member last asked for records.
    members: BTreeMap<Name, Instant>,
    /// How many of them share the locks.
    consumers: i64,
    version: u64,
    has_news: bool,
    /// The leader takes them after each step.
    pub counts: Counts,
}

impl SharePartition {
    /// Continues from stored progress. Offsets from `valid_end` on were truncated from the log.
    /// Deliveries that were under way count as failed, but none as a record's last. Ranges that
    /// are empty or were never delivered are ignored.
    pub fn load(now: Now<'_>, stored: &Progress, valid_end: Offset) -> SharePartition {
        let mut spans = Spans::default();
        let next = stored.next.min(valid_end).max(Offset::ZERO);
        for it in &stored.unfinished {
            let offsets = it.offsets.start.max(Offset::ZERO)..it.offsets.end.min(next);
            if offsets.is_empty() {
                continue;
            }
            let (delivery_count, state) = match it.archiving {
                Some(cause) => (it.delivery_count, State::Archiving(cause)),
                None => (
                    it.delivery_count.min(now.config.delivery_limit - 1),
                    backing_off(now, it.delivery_count),
                ),
            };
            spans.set(Span {
                offsets,
                delivery_count: delivery_count.max(0),
                state,
            });
        }
        SharePartition {
            next,
            log_start: Offset::ZERO,
            spans,
            members: BTreeMap::new(),
            consumers: 0,
            version: 0,
            has_news: false,
            counts: Counts::default(),
        }
    }

    pub fn progress(&self, log_epoch: LeaderEpoch) -> Progress {
        let mut unfinished: Vec<Unfinished> = Vec::new();
        for span in self.spans.iter() {
            let archiving = match span.state {
                State::Archiving(cause) => Some(cause),
                _ => None,
            };
            let (offsets, delivery_count) = (span.offsets.clone(), span.delivery_count);
            match unfinished.last_mut() {
                Some(it)
                    if (it.offsets.end, it.delivery_count, it.archiving)
                        == (offsets.start, delivery_count, archiving) =>
                {
                    it.offsets.end = offsets.end
                }
                _ => unfinished.push(Unfinished {
                    offsets,
                    delivery_count,
                    archiving,
                }),
            }
        }
        Progress {
            next: self.next,
            log_epoch,
            unfinished,
        }
    }

    pub fn version(&self) -> u64 {
        self.version
    }

    pub fn spans(&self) -> impl Iterator<Item = &Span> {
        self.spans.iter()
    }

    /// Whether, since the last call, something has happened that waiting members should look at.
    pub fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    /// Raises the version. Only a write shows that the group's offsets were altered or deleted.
    pub fn store_again(&mut self) {
        self.version += 1;
    }

    /// Notes that a member asks for records. Returns whether it is new. Then the version rises: the
    /// group's offsets may have been altered before it joined, which only a write shows.
    pub fn attend(&mut self, now: Instant, member: &Name) -> bool {
        let before = self.members.insert(member.clone(), now);
        self.consumers += i64::from(before.is_none_or(|it| it + CONSUMER_TIMEOUT <= now));
        self.version += u64::from(before.is_none());
        before.is_none()
    }

    /// The member no longer reads this partition. It keeps its locks.
    pub fn forget(&mut self, member: &str) {
        self.consumers -= i64::from(self.members.remove(member).is_some());
    }

    /// How many records one member takes at once, so that a few do not take all locks.
    pub fn fair_share(&self, config: &GroupConfig) -> i64 {
        (config.record_locks_max / self.consumers.max(1)).max(1)
    }

    fn room(&self, config: &GroupConfig) -> i64 {
        config.record_locks_max - self.spans.records()
    }

    /// The first offset from `from` on that the demand can get, if the log has it.
    pub fn wanted(&self, now: Now<'_>, from: Offset, demand: &Demand) -> Option<Offset> {
        if demand.records <= 0 || demand.is_closed {
            return None;
        }
        let mut again = self
            .spans
            .iter()
            .filter(|it| it.offsets.end > from && may_take(now, it, demand));
        let new = (self.room(now.config) > 0 && self.next >= from).then_some(self.next);
        again.next().map(|it| it.offsets.start.max(from)).or(new)
    }

    /// Locks those of these offsets that are available, and adds them to `acquired`. Offers come in
    /// ascending order, from [`SharePartition::wanted`] on, and [`SharePartition::skip`] gets the
    /// offsets between them.
    pub fn acquire(
        &mut self,
        now: Now<'_>,
        offer: Range<Offset>,
        demand: &mut Demand,
        acquired: &mut Vec<Acquired>,
    ) {
        let mut candidates = Vec::from_iter(self.spans.within(offer.clone()));
        let room = self.room(now.config);
        if offer.contains(&self.next) && room > 0 {
            let most = if demand.is_strict {
                room
            } else {
                room + OVERSHOOT_MAX
            };
            let offsets = self.next..offer.end.min(self.next + most);
            candidates.push(Span {
                offsets,
                delivery_count: 0,
                state: AVAILABLE,
            });
        }
        for span in candidates {
            if demand.records <= 0 || demand.is_closed || !may_take(now, &span, demand) {
                continue;
            }
            let safe = safe_count(now.config, &span);
            let count = if demand.is_strict {
                safe.min(demand.records)
            } else {
                safe
            };
            demand.is_closed = is_last_attempt(now.config, &span);
            demand.records = if safe < span.records() {
                0
            } else {
                demand.records - count
            };
            demand.taken += count;
            let (offsets, delivery_count) = (
                span.offsets.start..span.offsets.start + count,
                span.delivery_count + 1,
            );
            self.next = self.next.max(offsets.end);
            self.version += 1;
            let state = locked(now, &demand.member, now.wall);
            self.spans.set(Span {
                offsets: offsets.clone(),
                delivery_count,
                state,
            });
            match acquired.last_mut() {
                Some(it)
                    if (it.offsets.end, it.delivery_count) == (offsets.start, delivery_count) =>
                {
                    it.offsets.end = offsets.end
                }
                _ => acquired.push(Acquired {
                    offsets,
                    delivery_count,
                }),
            }
        }
    }

    /// Finishes offsets at which the log has nothing to deliver. They need no locks.
    pub fn skip(&mut self, config: &GroupConfig, offsets: Range<Offset>) -> i64 {
        let mut skipped = 0;
        for span in Vec::from_iter(self.spans.within(offsets.clone())) {
            if matches!(span.state, State::Available { .. }) {
                skipped += span.records();
                self.finish(config, &span.offsets);
            }
        }
        if offsets.contains(&self.next) {
            skipped += offsets.end - self.next;
            self.next = offsets.end;
            self.version += 1;
        }
        skipped
    }

    /// Follows the start of the log. Members keep what they hold, and dead letters are still due.
    pub fn trim(&mut self, config: &GroupConfig, log_start: Offset) {
        if log_start > self.log_start {
            self.log_start = log_start;
            self.counts.deleted += self.skip(config, Offset::ZERO..log_start);
        }
    }

    /// Those of the acquired offsets that the member still has from that acquisition.
    fn still_held(&self, member: &str, acquired: &[Acquired]) -> Vec<Span> {
        let each = acquired.iter().flat_map(|it| {
            let spans = self.spans.within(it.offsets.clone());
            spans.filter(|span| span.is_held_by(member) && span.delivery_count == it.delivery_count)
        });
        each.collect()
    }

    /// Hands over a stored acquisition. Its locks begin now. Returns what is left of it.
    pub fn deliver(&mut self, now: Now<'_>, member: &Name, acquired: &[Acquired]) -> Vec<Acquired> {
        let held = self.still_held(member, acquired).into_iter();
        let delivered = held.map(|span| {
            self.counts.delivered += span.records();
            self.spans.set(Span {
                state: locked(now, member, now.wall),
                ..span.clone()
            });
            Acquired {
                offsets: span.offsets,
                delivery_count: span.delivery_count,
            }
        });
        delivered.collect()
    }

    /// Takes back an acquisition that its member never got. It does not count as an attempt.
    pub fn put_back(&mut self, config: &GroupConfig, member: &str, acquired: &[Acquired]) {
        for span in self.still_held(member, acquired) {
            self.make_available(
                config,
                Span {
                    delivery_count: span.delivery_count - 1,
                    state: AVAILABLE,
                    ..span
                },
            );
        }
    }

    /// Applies all of the acknowledgements, or none. As in Kafka, offsets below the start offset
    /// are passed over.
    pub fn acknowledge(
        &mut self,
        now: Now<'_>,
        member: &Name,
        all: &[Acknowledgement],
    ) -> Result<(), ApiError> {
        let start = self
            .spans
            .iter()
            .next()
            .map_or(self.next, |it| it.offsets.start);
        let mut changes = Vec::new();
        for it in all.iter().filter(|it| it.offsets.end > start) {
            let offsets = it.offsets.start.max(start)..it.offsets.end;
            let refuse = |code, why: &str| {
                let (first, last) = (offsets.start, offsets.end + -1);
                Err(ApiError::new(
                    code,
                    format!("offsets {first} to {last}: {why}"),
                ))
            };
            if offsets.end > self.next && self.spans.records() > 0 {
                return refuse(ErrorCode::InvalidRequest, "not all of them were delivered");
            }
            let held = Vec::from_iter(
                self.spans
                    .within(offsets.clone())
                    .filter(|it| it.is_held_by(member)),
            );
            if held.iter().map(Span::records).sum::<i64>() < offsets.end - offsets.start {
                let why = "the member does not hold all of them; a lock has expired, or the leader has changed";
                return refuse(ErrorCode::InvalidRecordState, why);
            }
            if it.kind == AckType::Renew && !now.config.renews_locks {
                return refuse(
                    ErrorCode::InvalidRecordState,
                    "share.renew.acknowledge.enable is false",
                );
            }
            changes.extend(held.into_iter().map(|span| (span, it.kind)));
        }
        for (span, kind) in changes {
            self.apply(now, member, span, kind);
        }
        // A renewal is stored, too: a leader that was replaced cannot confirm it.
        self.version += 1;
        Ok(())
    }

    fn apply(&mut self, now: Now<'_>, member: &Name, span: Span, kind: AckType) {
        match (kind, &span.state) {
            (AckType::Renew, State::Acquired { at, .. }) => {
                self.spans.set(Span {
                    state: locked(now, member, *at),
                    ..span
                });
            }
            (AckType::Release, _) => {
                self.counts.released += span.records();
                self.fail(now, span);
            }
            (AckType::Reject, _) => {
                self.counts.rejected += span.records();
                self.archive(now.config, span, Cause::Rejected);
            }
            _ => {
                self.counts.accepted += if kind == AckType::Accept {
                    span.records()
                } else {
                    0
                };
                self.finish(now.config, &span.offsets);
            }
        }
    }

    /// Releases all that a member holds. It counts as an attempt: the record may have crashed it.
    pub fn release_all(&mut self, now: Now<'_>, member: &Name) {
        self.forget(member);
        for span in Vec::from_iter(
            self.spans
                .iter()
                .filter(|it| it.is_held_by(member))
                .cloned(),
        ) {
            self.apply(now, member, span, AckType::Release);
        }
    }

    /// Ends locks and back-offs that are due. Returns when the next one is.
    pub fn tick(&mut self, now: Now<'_>) -> Option<Instant> {
        let is_due = |it: &&Span| match it.state {
            State::Archiving(_) => now.config.dead_letter_topic.is_none(),
            _ => deadline(it).is_some_and(|at| at <= now.time),
        };
        for span in Vec::from_iter(self.spans.iter().filter(is_due).cloned()) {
            match span.state {
                State::Available { .. } => {
                    self.spans.set(Span {
                        state: AVAILABLE,
                        ..span
                    });
                    self.has_news = true;
                }
                State::Acquired { .. } => {
                    self.counts.lock_expired += span.records();
                    self.fail(now, span);
                }
                State::Archiving(cause) => self.archive(now.config, span, cause),
            }
        }
        // One that has been silent for longer may have left the group, and counts as new.
        let remembered = now.config.share_session_timeout / 2;
        self.members.retain(|_, at| now.time < *at + remembered);
        let consumers = self.members.iter().filter(|(member, at)| {
            now.time < **at + CONSUMER_TIMEOUT || self.spans.iter().any(|it| it.is_held_by(member))
        });
        self.consumers = consumers.count() as i64;
        self.spans.iter().filter_map(deadline).min()
    }

    /// Finishes records whose dead letters are committed.
    pub fn archived(&mut self, config: &GroupConfig, offsets: Range<Offset>) {
        for span in Vec::from_iter(self.spans.within(offsets)) {
            if matches!(span.state, State::Archiving(_)) {
                self.counts.dead_lettered += span.records();
                self.finish(config, &span.offsets);
            }
        }
    }

    pub fn check_invariants(&self) {
        let (log_start, next) = (self.log_start, self.next);
        assert!(log_start <= next, "{next} is below the log's start");
        self.spans.check_invariants(log_start..next);
    }

    fn fail(&mut self, now: Now<'_>, span: Span) {
        match span.delivery_count >= now.config.delivery_limit {
            true => self.archive(now.config, span, Cause::DeliveryLimit),
            false => self.make_available(
                now.config,
                Span {
                    state: backing_off(now, span.delivery_count),
                    ..span
                },
            ),
        }
    }

    fn make_available(&mut self, config: &GroupConfig, span: Span) {
        self.has_news |= span.state == AVAILABLE;
        self.version += 1;
        let deleted = span.offsets.start..self.log_start.min(span.offsets.end);
        self.spans.set(span);
        self.counts.deleted += self.skip(config, deleted);
    }

    fn archive(&mut self, config: &GroupConfig, span: Span, cause: Cause) {
        if config.dead_letter_topic.is_some() {
            self.version += 1;
            self.spans.set(Span {
                state: State::Archiving(cause),
                ..span
            });
        } else {
            self.counts.discarded += span.records();
            self.finish(config, &span.offsets);
        }
    }

    fn finish(&mut self, config: &GroupConfig, offsets: &Range<Offset>) {
        self.has_news |= self.room(config) <= 0;
        self.version += 1;
        self.spans.remove(offsets);
    }
}

fn locked(now: Now<'_>, member: &Name, at: TimestampMs) -> State {
    State::Acquired {
        member: member.clone(),
        at,
        until: now.time + now.config.lock_duration,
    }
}

/// The state of a record after so many failed deliveries.
fn backing_off(now: Now<'_>, failures: i16) -> State {
    let factor = 1_u32 << (failures - 1).clamp(0, 31);
    let backoff = now
        .config
        .backoff
        .saturating_mul(factor)
        .min(now.config.backoff_max);
    match backoff.is_zero() || failures == 0 {
        true => AVAILABLE,
        false => State::Available {
            from: now.time + backoff,
        },
    }
}

fn deadline(span: &Span) -> Option<Instant> {
    match span.state {
        State::Available { from } => Some(from).filter(|it| *it != Instant::ZERO),
        State::Acquired { until, .. } => Some(until),
        State::Archiving(_) => None,
    }
}

/// With a limit of two, Kafka makes no exception for the last attempt.
fn is_last_attempt(config: &GroupConfig, span: &Span) -> bool {
    span.delivery_count >= (config.delivery_limit - 1).max(2)
}

fn may_take(now: Now<'_>, span: &Span, demand: &Demand) -> bool {
    matches!(span.state, State::Available { from } if from <= now.time)
        && (demand.taken == 0 || !is_last_attempt(now.config, span))
}

/// How many of these records go out together. One of them may be what makes all fail, so from half
/// of the delivery limit on they are halved, and the last attempt is alone.
fn safe_count(config: &GroupConfig, span: &Span) -> i64 {
    let halvings = span.delivery_count - ((config.delivery_limit + 1) / 2).max(2) + 1;
    match is_last_attempt(config, span) {
        true => 1,
        false => (span.records() >> halvings.clamp(0, 62)).max(1),
    }
}
