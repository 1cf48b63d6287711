//! One attempt to write the dead letters that are due in a share partition: which go together in a
//! batch, and what happens to a record that cannot be read or is too large.
//!
//! The dead letters of a failed write go first, and alone. That write may be in the log, and only
//! the same batch is known as a duplicate. The round ends at the first write that fails.

use std::collections::VecDeque;

use ottla_model::Offset;
use ottla_model::batch::Record;
use ottla_model::compression::Compression;

use super::{Cause, DeadLetterBatch, Span, State};

/// A batch takes no further dead letter once it has so many, or so many bytes of the source's
/// batches stay in memory for it.
const BATCH_RECORDS_MAX: usize = 1_000;
const SOURCE_BYTES_MAX: usize = 4 << 20;

/// A record that waits for its dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ArchivingRecord {
    pub offset: Offset,
    pub delivery_count: i16,
    pub cause: Cause,
}

/// A dead letter that is ready for a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreparedDeadLetter {
    pub offset: Offset,
    pub headers: [(String, String); 6],
    /// `None` if records are not copied, or the log no longer has this one.
    pub original: Option<Record>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum DeadLetterInput {
    Begin,
    Prepared {
        dead_letter: PreparedDeadLetter,
        /// The most that it takes in a batch.
        bytes: usize,
        /// The bytes of the source's records that were read for it.
        source_bytes: usize,
    },
    /// The record cannot be read, for this reason.
    Unreadable(String),
    Committed,
    /// The batch exceeds `max.message.bytes`, and was not sent.
    TooLarge(String),
    WriteFailed(String),
}

#[derive(Debug, PartialEq, Eq)]
pub enum DeadLetterEffect {
    Prepare(ArchivingRecord),
    Write(Vec<PreparedDeadLetter>, Compression),
    /// With an error, some records stay unfinished until a later round.
    End {
        error: Option<String>,
    },
}

#[derive(Debug)]
pub struct DeadLetterRound {
    /// The records of the failed write, and then the others. Both are ascending.
    unconfirmed: VecDeque<ArchivingRecord>,
    others: VecDeque<ArchivingRecord>,
    /// Until the unconfirmed dead letters are all written.
    is_retry: bool,
    /// The offset that is being prepared.
    current: Offset,
    /// The room for records in a batch of the dead-letter topic.
    batch_bytes_max: usize,
    batch: Vec<PreparedDeadLetter>,
    batch_bytes: usize,
    source_bytes: usize,
    /// Why a record was passed over.
    skipped: Option<String>,
}

impl DeadLetterRound {
    pub fn new(due: &[Span], last_sent: Option<&DeadLetterBatch>, batch_bytes_max: usize) -> Self {
        let records = due.iter().flat_map(|span| {
            (span.offsets.start.0..span.offsets.end.0).filter_map(|offset| match span.state {
                State::Archiving(cause) => Some(ArchivingRecord {
                    offset: Offset(offset),
                    delivery_count: span.delivery_count,
                    cause,
                }),
                State::Available { .. } | State::Acquired { .. } => None,
            })
        });
        let (unconfirmed, others) =
            records.partition(|record| last_sent.is_some_and(|sent| sent.contains(record.offset)));
        DeadLetterRound {
            unconfirmed,
            others,
            is_retry: true,
            current: Offset::ZERO,
            batch_bytes_max,
            batch: Vec::new(),
            batch_bytes: 0,
            source_bytes: 0,
            skipped: None,
        }
    }

    /// Each step has one effect, whose result is the next input.
    pub fn step(&mut self, input: DeadLetterInput) -> DeadLetterEffect {
        let effect = match input {
            DeadLetterInput::Begin | DeadLetterInput::Committed => self.go_on(),
            DeadLetterInput::Prepared {
                dead_letter,
                bytes,
                source_bytes,
            } => {
                self.source_bytes += source_bytes;
                self.add(dead_letter, bytes)
            }
            DeadLetterInput::Unreadable(error) if !self.is_retry => self.pass_over(error),
            DeadLetterInput::TooLarge(error) => {
                self.skipped = Some(error);
                self.go_on()
            }
            DeadLetterInput::Unreadable(error) | DeadLetterInput::WriteFailed(error) => {
                DeadLetterEffect::End { error: Some(error) }
            }
        };
        self.check_invariants(&effect);
        effect
    }

    fn add(&mut self, dead_letter: PreparedDeadLetter, bytes: usize) -> DeadLetterEffect {
        if bytes > self.batch_bytes_max {
            // It may fit when compressed, as its record may have been. Once a record was passed
            // over, the round fails anyway, and spends no more time on compression.
            return match self.skipped {
                None => DeadLetterEffect::Write(vec![dead_letter], Compression::Zstd),
                Some(_) => self.go_on(),
            };
        }
        let is_full = self.batch_bytes + bytes > self.batch_bytes_max;
        let full = is_full.then(|| self.flush()).flatten();
        self.batch_bytes += bytes;
        self.batch.push(dead_letter);
        full.unwrap_or_else(|| self.go_on())
    }

    /// The records that follow without a gap are passed over, too: each would wait for the same
    /// error.
    fn pass_over(&mut self, error: String) -> DeadLetterEffect {
        self.skipped = Some(error);
        while let Some(next) = self.others.front()
            && next.offset == self.current + 1
        {
            self.current = next.offset;
            self.others.pop_front();
        }
        self.go_on()
    }

    fn go_on(&mut self) -> DeadLetterEffect {
        if let Some(record) = self.unconfirmed.pop_front() {
            return DeadLetterEffect::Prepare(record);
        }
        let is_closed = std::mem::take(&mut self.is_retry)
            || self.batch.len() >= BATCH_RECORDS_MAX
            || self.source_bytes >= SOURCE_BYTES_MAX
            || self.others.is_empty();
        if is_closed && let Some(write) = self.flush() {
            return write;
        }
        match self.others.pop_front() {
            Some(record) => {
                self.current = record.offset;
                DeadLetterEffect::Prepare(record)
            }
            None => DeadLetterEffect::End {
                error: self.skipped.take(),
            },
        }
    }

    fn flush(&mut self) -> Option<DeadLetterEffect> {
        let batch = std::mem::take(&mut self.batch);
        (self.batch_bytes, self.source_bytes) = (0, 0);
        (!batch.is_empty()).then_some(DeadLetterEffect::Write(batch, Compression::None))
    }

    fn check_invariants(&self, effect: &DeadLetterEffect) {
        let (bytes, bytes_max) = (self.batch_bytes, self.batch_bytes_max);
        assert!(bytes <= bytes_max, "{bytes} bytes exceed {bytes_max}");
        match effect {
            // The leader searches the offsets of a batch when it is retried.
            DeadLetterEffect::Write(batch, _) => debug_assert!(
                batch.is_sorted_by(|first, second| first.offset < second.offset),
                "the offsets of a batch do not rise"
            ),
            DeadLetterEffect::End { error: None } => {
                let left = self.unconfirmed.len() + self.others.len() + self.batch.len();
                assert_eq!(left, 0, "a round succeeds with dead letters left");
            }
            DeadLetterEffect::Prepare(_) | DeadLetterEffect::End { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use ottla_model::{PartitionIndex, ProducerId, TopicId, TopicIdPartition};

    use super::*;

    /// The source and the dead-letter topic, whose batches have room for 10,000 bytes.
    #[derive(Default)]
    struct Topics {
        /// Of each dead letter, unless it is listed as oversized.
        bytes: usize,
        source_bytes: usize,
        oversized: Vec<i64>,
        is_incompressible: bool,
        unreadable: Range<i64>,
        /// The number of the write that fails, from 1.
        failing_write: usize,
        prepared: Vec<i64>,
        writes: Vec<Vec<i64>>,
    }

    impl Topics {
        /// Returns the round's error.
        fn round(&mut self, due: &[Range<i64>], unconfirmed: &[i64]) -> Option<String> {
            let due = Vec::from_iter(due.iter().map(|offsets| Span {
                offsets: Offset(offsets.start)..Offset(offsets.end),
                delivery_count: 1,
                state: State::Archiving(Cause::Rejected),
            }));
            let to = TopicIdPartition::new(TopicId::from_bytes([1; 16]), PartitionIndex(0));
            let offsets = Vec::from_iter(unconfirmed.iter().copied().map(Offset));
            let last = DeadLetterBatch::first(ProducerId(1), to, &offsets);
            let mut round = DeadLetterRound::new(&due, Some(&last), 10_000);
            let mut input = DeadLetterInput::Begin;
            loop {
                input = match round.step(input) {
                    DeadLetterEffect::Prepare(record) => self.prepare(record.offset),
                    DeadLetterEffect::Write(_, Compression::Zstd) if self.is_incompressible => {
                        DeadLetterInput::TooLarge("too large".to_owned())
                    }
                    DeadLetterEffect::Write(batch, _) => {
                        self.writes
                            .push(batch.iter().map(|it| it.offset.0).collect());
                        match self.writes.len() == self.failing_write {
                            true => DeadLetterInput::WriteFailed("failed".to_owned()),
                            false => DeadLetterInput::Committed,
                        }
                    }
                    DeadLetterEffect::End { error } => return error,
                };
            }
        }

        fn prepare(&mut self, offset: Offset) -> DeadLetterInput {
            self.prepared.push(offset.0);
            if self.unreadable.contains(&offset.0) {
                return DeadLetterInput::Unreadable("unreadable".to_owned());
            }
            let is_oversized = self.oversized.contains(&offset.0);
            DeadLetterInput::Prepared {
                dead_letter: PreparedDeadLetter {
                    offset,
                    headers: Default::default(),
                    original: None,
                },
                bytes: if is_oversized { 10_001 } else { self.bytes },
                source_bytes: self.source_bytes,
            }
        }
    }

    #[test]
    fn a_batch_is_limited_by_its_bytes_its_records_and_the_memory_of_its_source() {
        for (bytes, source_bytes, size) in [(25, 0, 400), (1, 0, 1_000), (1, 8 << 10, 512)] {
            let mut topics = Topics {
                bytes,
                source_bytes,
                ..Topics::default()
            };
            assert_eq!(topics.round(&[0..1_000, 1_000..1_100], &[]), None);
            let all = Vec::from_iter(0..1_100);
            assert_eq!(topics.writes, Vec::from_iter(all.chunks(size)));
        }
    }

    #[test]
    fn a_failed_write_ends_the_round_and_is_repeated_first_and_alone() {
        let mut topics = Topics {
            bytes: 4_000,
            failing_write: 2,
            ..Topics::default()
        };
        assert_eq!(topics.round(&[2..5, 7..9], &[]).unwrap(), "failed");
        assert_eq!(topics.writes, [[2, 3], [4, 7]]);
        topics.bytes = 1;
        assert_eq!(topics.round(&[0..1, 4..9], &[4, 7]), None);
        assert_eq!(topics.writes[2..], [vec![4, 7], vec![0, 5, 6, 8]]);
    }

    #[test]
    fn an_unreadable_record_holds_up_only_its_neighbours_unless_it_is_unconfirmed() {
        let mut topics = Topics {
            unreadable: 1..2,
            ..Topics::default()
        };
        assert_eq!(topics.round(&[0..4, 5..6], &[]).unwrap(), "unreadable");
        assert_eq!(topics.prepared, [0, 1, 5]);
        assert_eq!(topics.writes, [[0, 5]]);
        assert_eq!(topics.round(&[0..4, 5..6], &[0, 1]).unwrap(), "unreadable");
        assert_eq!(topics.writes.len(), 1);
    }

    #[test]
    fn an_oversized_dead_letter_is_compressed_alone_and_holds_up_no_other() {
        let mut topics = Topics {
            oversized: vec![1, 2],
            ..Topics::default()
        };
        assert_eq!(topics.round(&[0..2, 2..4], &[]), None);
        assert_eq!(topics.writes, [vec![1], vec![2], vec![0, 3]]);
        topics.is_incompressible = true;
        assert_eq!(topics.round(&[0..2, 2..4], &[]).unwrap(), "too large");
        assert_eq!(topics.writes[3..], [[0, 3]]);
    }
}
