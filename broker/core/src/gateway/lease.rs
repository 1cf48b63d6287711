//! Leases let brokers store a publisher's calls without its coordinator.
//!
//! All attempts of a call must split it in the same way, at brokers whose metadata differ. So the
//! coordinator fixes a topic's layout for some call numbers ahead, and a new layout begins behind
//! them. A lease never becomes wrong: brokers may keep it.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Instant, ProducerId, TimestampMs, TopicId};
use serde::{Deserialize, Serialize};

use super::{CALLS_KEPT, Layout, PublisherId};
use crate::producers::numbered::CALL_NUMBER_MAX;

/// The numbers in a lease, for each of the publisher's topics: of single calls, and in a stream.
const CALLS: u64 = 64;
const STREAMED_CALLS: u64 = 512;
/// With more topics, a lease has one number, so that the publisher's record stays small.
const TOPICS_WITH_LONG_LEASES_MAX: usize = 64;
/// Only a client that uses one call number for many topics reaches this limit.
const TOPICS_MAX: usize = 256;
/// After so long, a broker asks again, so that the coordinator knows that the publisher is in use.
const CACHE_TIME: Duration = Duration::from_secs(60);
/// The precision with which the age of calls is known.
const AGE_STEP_MS: i64 = 3_600_000;
const CACHED_MAX: usize = 20_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRequest {
    pub id: PublisherId,
    pub sequence: u64,
    /// By the metadata of the broker that asks.
    pub layout: Layout,
    pub is_streamed: bool,
}

/// The layouts of one topic, up to a call number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub producer: ProducerId,
    /// Each with the first number to which it applies. Never empty.
    layouts: Vec<(u64, Layout)>,
    through: u64,
}

impl Lease {
    pub fn layout_of(&self, sequence: u64) -> Option<Layout> {
        let found = self.layouts.iter().rfind(|(from, _)| *from <= sequence);
        found.filter(|_| sequence <= self.through).map(|it| it.1)
    }

    fn is_outdated_by(&self, layout: &Layout) -> bool {
        self.layouts.last().is_some_and(|(_, last)| {
            layout.known_at > last.known_at
                && (layout.partitions, layout.batch_bytes) != (last.partitions, last.batch_bytes)
        })
    }

    fn answers(&self, request: &LeaseRequest) -> bool {
        self.layout_of(request.sequence).is_some() && !self.is_outdated_by(&request.layout)
    }
}

/// A publisher's leases, as its coordinator stores them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leases {
    producer: ProducerId,
    /// Calls with a lower number are in the ledger.
    pub first: u64,
    /// The lowest number that can be repeated.
    oldest: u64,
    topics: BTreeMap<TopicId, Lease>,
    /// The calls from each number on had no attempt before its time. Ascending.
    not_before: Vec<(u64, TimestampMs)>,
}

impl Leases {
    pub fn new(producer: ProducerId, first: u64) -> Leases {
        Leases {
            producer,
            first,
            oldest: first,
            topics: BTreeMap::new(),
            not_before: Vec::new(),
        }
    }

    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// Refuses from now on the calls that may have had an attempt before `deadline`, because
    /// partitions forget them. `sequence` is asked for, and the previous request came at `asked`.
    pub fn expire(&mut self, sequence: u64, asked: TimestampMs, deadline: TimestampMs) {
        let is_next =
            |(from, time): &(u64, TimestampMs)| sequence > *from && asked.0 - time.0 >= AGE_STEP_MS;
        if self.not_before.last().is_none_or(is_next) {
            self.not_before.push((sequence, asked));
        }
        let expired = self.not_before.partition_point(|it| it.1 < deadline);
        if expired == 0 {
            return;
        }
        let oldest = match self.not_before.get(expired) {
            Some((from, _)) => *from,
            None => self.not_before[expired - 1].0.saturating_add(1),
        };
        self.forget_before(oldest);
        for lease in self.topics.values_mut() {
            lease.layouts[0].0 = lease.layouts[0].0.max(oldest);
        }
    }

    /// Changes nothing if an earlier lease answers the request.
    pub fn grant(&mut self, request: &LeaseRequest) -> Result<Lease, ApiError> {
        let LeaseRequest {
            sequence, layout, ..
        } = *request;
        if let Some(lease) = self
            .topics
            .get(&layout.topic)
            .filter(|it| it.answers(request))
        {
            return Ok(lease.clone());
        }
        self.check(sequence)?;
        self.forget_before((sequence + 1).saturating_sub(CALLS_KEPT));
        let calls = match self.topics.len() {
            TOPICS_WITH_LONG_LEASES_MAX.. => 1,
            topics if request.is_streamed => STREAMED_CALLS * topics.max(1) as u64,
            topics => CALLS * topics.max(1) as u64,
        };
        let lease = self.topics.entry(layout.topic).or_insert_with(|| Lease {
            producer: self.producer,
            layouts: vec![(self.oldest, layout)],
            through: 0,
        });
        if lease.is_outdated_by(&layout) {
            let from = lease.through + 1;
            lease.layouts.retain(|it| it.0 < from);
            lease.layouts.push((from, layout));
        }
        if sequence > lease.through {
            lease.through = (sequence + calls - 1).min(CALL_NUMBER_MAX);
        }
        Ok(lease.clone())
    }

    fn check(&self, sequence: u64) -> Result<(), ApiError> {
        let (code, reason) = if sequence > CALL_NUMBER_MAX {
            let reason = "is too high: number the calls 1, 2, 3 and so on".to_owned();
            (ErrorCode::OutOfOrderSequenceNumber, reason)
        } else if sequence < self.oldest {
            let reason = format!(
                "is too old: only the last {CALLS_KEPT} calls can be repeated, and only for as \
                 long as transactional.id.expiration.ms"
            );
            (ErrorCode::DuplicateSequenceNumber, reason)
        } else if self.topics.len() >= TOPICS_MAX && sequence < self.oldest + CALLS_KEPT {
            let reason = "was used for other topics".to_owned();
            (ErrorCode::DuplicateSequenceNumber, reason)
        } else {
            return Ok(());
        };
        Err(ApiError::new(code, format!("sequence {sequence} {reason}")).in_field("sequence"))
    }

    fn forget_before(&mut self, sequence: u64) {
        self.oldest = self.oldest.max(sequence);
        let begun = self.not_before.partition_point(|it| it.0 <= self.oldest);
        self.not_before.drain(..begun.saturating_sub(1));
        self.topics.retain(|_, lease| {
            let begun = lease.layouts.partition_point(|it| it.0 <= self.oldest);
            lease.layouts.drain(..begun.saturating_sub(1));
            lease.through >= self.oldest
        });
    }
}

/// The leases that a broker has been granted.
#[derive(Debug, Default)]
pub struct LeaseCache(BTreeMap<(String, TopicId), CachedLease>);

#[derive(Debug)]
struct CachedLease {
    lease: Lease,
    user: String,
    until: Instant,
}

impl LeaseCache {
    pub fn get(&self, now: Instant, user: &str, request: &LeaseRequest) -> Option<Lease> {
        let cached = self
            .0
            .get(&(request.id.nonce.clone(), request.layout.topic))?;
        (now < cached.until && cached.user == user && cached.lease.answers(request))
            .then(|| cached.lease.clone())
    }

    pub fn insert(&mut self, now: Instant, user: &str, request: &LeaseRequest, lease: Lease) {
        if self.0.len() >= CACHED_MAX {
            self.0.clear();
        }
        let (user, until) = (user.to_owned(), now + CACHE_TIME);
        let key = (request.id.nonce.clone(), request.layout.topic);
        self.0.insert(key, CachedLease { lease, user, until });
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::{MetadataOffset, PartitionIndex};
    use proptest::prelude::*;

    use super::*;

    /// The topic has as many partitions as the offset of the broker's metadata.
    fn request(sequence: u64, topic: u8, known_at: i32) -> LeaseRequest {
        LeaseRequest {
            id: PublisherId::new(1, None),
            sequence,
            layout: Layout {
                topic: TopicId::from_bytes([topic; 16]),
                known_at: MetadataOffset(known_at.into()),
                partitions: known_at,
                keyless: PartitionIndex(0),
                batch_bytes: 100,
            },
            is_streamed: false,
        }
    }

    fn partitions(leases: &mut Leases, request: &LeaseRequest) -> Result<i32, ErrorCode> {
        let lease = leases.grant(request).map_err(|it| it.code)?;
        Ok(lease.layout_of(request.sequence).unwrap().partitions)
    }

    #[test]
    fn a_new_layout_begins_behind_the_lease_and_an_old_one_never_returns() {
        let mut leases = Leases::new(ProducerId(1), 1);
        let mut changes = 0;
        for sequence in 1..=200 {
            let before = leases.clone();
            let known_at = if sequence < 10 || sequence % 2 == 0 {
                2
            } else {
                3
            };
            let found = partitions(&mut leases, &request(sequence, 0, known_at));
            assert_eq!(found, Ok(if sequence <= CALLS { 2 } else { 3 }));
            changes += usize::from(leases != before);
        }
        assert_eq!(changes, 5);
    }

    #[test]
    fn a_publisher_of_many_topics_has_a_small_record() {
        let mut leases = Leases::new(ProducerId(1), 1);
        for sequence in 1..5_000 {
            partitions(&mut leases, &request(sequence, sequence as u8, 1)).unwrap();
            assert!(leases.topic_count() <= TOPICS_WITH_LONG_LEASES_MAX + CALLS_KEPT as usize);
        }
    }

    #[test]
    fn a_call_is_refused_before_partitions_forget_it_and_new_calls_go_on() {
        let day = |number: u64| TimestampMs(number as i64 * 86_400_000);
        let mut leases = Leases::new(ProducerId(1), 1);
        // Call n is made on day n.
        for today in 1..=100_u64 {
            for sequence in (1..=today).rev() {
                let asked = day(today - u64::from(sequence == today));
                leases.expire(sequence, asked, TimestampMs(day(today).0 - day(7).0));
                let found = partitions(&mut leases, &request(sequence, 0, 2));
                let expected = match today - sequence {
                    ..7 => Ok(2),
                    _ => Err(ErrorCode::DuplicateSequenceNumber),
                };
                assert_eq!(found, expected, "call {sequence} on day {today}");
            }
            assert!(leases.not_before.len() <= 8);
        }
    }

    proptest! {
        /// Brokers with any metadata ask for new, recent and ancient calls.
        #[test]
        fn a_number_never_gets_two_layouts(
            steps in prop::collection::vec((0..40_u64, 0..120_u64, 0..3_u8, 0..3), 1..200),
        ) {
            let (mut leases, mut newest) = (Leases::new(ProducerId(1), 1), 1);
            let mut granted = BTreeMap::new();
            for ((advance, age, topic, lag), step) in steps.into_iter().zip(0..) {
                newest += advance;
                let sequence = newest.saturating_sub(age.saturating_sub(60)).max(1);
                let Ok(lease) = leases.grant(&request(sequence, topic, 3 + step / 5 - lag)) else {
                    prop_assert!(sequence + CALLS_KEPT <= newest);
                    continue;
                };
                prop_assert!(lease.layout_of(sequence).is_some());
                for number in newest.saturating_sub(150)..=lease.through {
                    if let Some(Layout { partitions, .. }) = lease.layout_of(number) {
                        let first = granted.entry((topic, number)).or_insert(partitions);
                        prop_assert_eq!(*first, partitions);
                    }
                }
            }
        }
    }
}
