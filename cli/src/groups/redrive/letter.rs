//! What a dead letter says, what is sent for it, and how far a redrive has come. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_client::v1::CommittedOffset;
use ottla_client::{ConsumedRecord, ProducerRecord};
use ottla_model::dead_letter::HEADER_PREFIX;

/// Half of the default of `max.message.bytes`.
const LARGE_BYTES: usize = 512 << 10;

/// Where the record of a dead letter was.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    pub topic: Arc<str>,
    pub partition: i32,
    pub offset: i64,
}

fn header<'a>(letter: &'a ConsumedRecord, name: &str) -> Option<&'a str> {
    let mut headers = letter.headers.iter();
    let header = headers.find(|it| it.key.strip_prefix(HEADER_PREFIX) == Some(name))?;
    std::str::from_utf8(header.value.as_deref()?).ok()
}

pub fn is_of(letter: &ConsumedRecord, group: &str) -> bool {
    header(letter, "group") == Some(group)
}

/// `None` if a header is missing or malformed.
pub fn source(letter: &ConsumedRecord) -> Option<Source> {
    Some(Source {
        topic: header(letter, "topic").filter(|it| !it.is_empty())?.into(),
        partition: header(letter, "partition")?
            .parse()
            .ok()
            .filter(|it| *it >= 0)?,
        offset: header(letter, "offset")?
            .parse()
            .ok()
            .filter(|it| *it >= 0)?,
    })
}

/// Whether a dead letter has the key, value and headers of its record.
pub fn is_copy(letter: &ConsumedRecord) -> bool {
    letter.key.is_some() || letter.value.is_some()
}

/// Whether a record may have fitted into its topic only because it was compressed.
pub fn is_large(record: &ProducerRecord) -> bool {
    let parts = [&record.key, &record.value].into_iter().flatten();
    parts.map(|it| it.len()).sum::<usize>() > LARGE_BYTES
}

/// The record to produce: to its source, or by its key to another topic. It gets a new timestamp,
/// so that retention does not remove it at once.
pub fn resent(content: &ConsumedRecord, source: &Source, to_topic: Option<&str>) -> ProducerRecord {
    let headers = content
        .headers
        .iter()
        .filter(|it| !it.key.starts_with(HEADER_PREFIX));
    ProducerRecord {
        topic: to_topic.map_or_else(|| Arc::clone(&source.topic), Arc::from),
        partition: to_topic
            .is_none()
            .then_some(ottla_model::PartitionIndex(source.partition)),
        key: content.key.clone(),
        value: content.value.clone(),
        headers: headers.cloned().collect(),
        timestamp: None,
    }
}

/// How far a redrive has come in a partition of the dead-letter topic.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Progress {
    /// The dead letters below are dealt with.
    pub next: i64,
    /// Those above that were sent while an earlier one failed. They are the commit's metadata.
    sent: BTreeSet<i64>,
}

impl Progress {
    pub fn of(committed: &CommittedOffset) -> Progress {
        let sent = committed.metadata.split(',').flat_map(str::parse);
        Progress {
            next: committed.offset,
            sent: sent.collect(),
        }
    }

    pub fn committed(&self, topic: &str, partition: i32) -> CommittedOffset {
        let sent: Vec<String> = self.sent.range(self.next..).map(i64::to_string).collect();
        CommittedOffset {
            topic: topic.to_owned(),
            partition,
            offset: self.next,
            metadata: sent.join(","),
            leader_epoch: None,
        }
    }

    pub fn has_sent(&self, offset: i64) -> bool {
        self.sent.contains(&offset)
    }

    /// Moves on to `end`, or only to the first dead letter that failed. `outcomes` has the offsets
    /// of those that were tried, in order, and whether they were sent.
    pub fn advance(&mut self, outcomes: &[(i64, bool)], end: i64) {
        let failed = outcomes.iter().find(|(_, is_sent)| !is_sent);
        self.next = failed.map_or(end, |(offset, _)| *offset);
        self.sent
            .extend(outcomes.iter().filter(|it| it.1).map(|it| it.0));
        self.sent = self.sent.split_off(&self.next);
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::RecordHeader;
    use ottla_model::{Offset, PartitionIndex, TimestampMs};

    use super::*;

    fn letter(headers: &[(&str, &'static str)]) -> ConsumedRecord {
        let headers = headers.iter().map(|(name, value)| RecordHeader {
            key: name.replace('~', HEADER_PREFIX),
            value: Some((*value).into()),
        });
        ConsumedRecord {
            topic: "dlq.t".into(),
            partition: PartitionIndex(0),
            offset: Offset(0),
            timestamp: TimestampMs(1),
            key: None,
            value: Some("v".into()),
            headers: headers.collect(),
        }
    }

    #[test]
    fn a_record_goes_back_with_its_own_headers_only() {
        let whole = [
            ("own", "1"),
            ("~topic", "t"),
            ("~partition", "2"),
            ("~offset", "7"),
        ];
        let from = source(&letter(&whole)).unwrap();
        let back = resent(&letter(&whole), &from, None);
        assert_eq!(
            (&*back.topic, back.partition),
            ("t", Some(PartitionIndex(2)))
        );
        assert_eq!(back.headers, letter(&whole[..1]).headers);
        let elsewhere = resent(&letter(&whole), &from, Some("u"));
        assert_eq!((&*elsewhere.topic, elsewhere.partition), ("u", None));
        assert_eq!(source(&letter(&whole[..3])), None);
        assert_eq!(
            source(&letter(&[whole[1], whole[2], ("~offset", "-1")])),
            None
        );
    }

    #[test]
    fn what_was_sent_after_a_failure_is_remembered_until_the_position_has_passed_it() {
        let mut progress = Progress::default();
        progress.advance(
            &[(1, true), (3, false), (4, true), (6, false), (7, true)],
            9,
        );
        let committed = progress.committed("dlq.t", 0);
        assert_eq!((committed.offset, committed.metadata.as_str()), (3, "4,7"));
        let mut progress = Progress::of(&committed);
        assert!(progress.has_sent(4) && !progress.has_sent(6));
        progress.advance(&[(3, true)], 5);
        assert_eq!(progress.committed("dlq.t", 0).metadata, "7");
    }
}
