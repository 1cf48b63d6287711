//! The entries of the journal: every change of every log, in order. The format is persisted;
//! numbers of entry kinds are never reused.
//!
//! An entry has one byte of kind, sixteen of topic id and four of partition. Then come the batches
//! of an append, the eight-byte offset of a truncation, restart, log start or skip, a swap, the
//! state of deleted batches, or nothing. Only versions 0.2 and 0.3 write placed appends. Such an
//! entry has the eight-byte journal position before which all placed batches were durable, and the
//! headers of its batches, which are in a segment.

use bytes::Bytes;
use ottla_model::{Offset, PartitionIndex, TopicId, TopicIdPartition};

use crate::partition::Replacement;
use crate::segment::BatchMeta;
use crate::swap::Swap;
use crate::wal::{FilePlace, WalPosition};

/// The size of the kind and the log's id.
pub(crate) const HEADER_BYTES: usize = 21;
const CREATE: u8 = 1;
const APPEND: u8 = 2;
const TRUNCATE: u8 = 3;
const RESTART: u8 = 4;
const LOG_START: u8 = 5;
const DELETE: u8 = 6;
const SET_ASIDE: u8 = 7;
const SWAP: u8 = 8;
const SKIP: u8 = 9;
const PLACED: u8 = 10;
const DELETED_BATCHES: u8 = 11;

/// No log has this id, so an entry with it changes nothing.
pub(crate) const NO_LOG: TopicIdPartition = TopicIdPartition {
    topic: TopicId::from_bytes([0; 16]),
    partition: PartitionIndex(-1),
};

/// A change of one log.
#[derive(Debug, Clone)]
pub(crate) enum Op {
    Create,
    Append {
        ticket: u64,
        batches: Batches,
    },
    /// Truncates the log to this offset, which is the base of a batch or the log's end.
    Truncate(Offset),
    /// Removes all records; the log continues at this offset.
    Restart(Offset),
    LogStart {
        to: Offset,
        /// Reported to the observer when the change is durable, like the ticket of an append.
        ticket: Option<u64>,
    },
    Delete,
    /// A compacted segment replaces others.
    Swap {
        swap: Swap,
        new: Replacement,
    },
    /// Seals the segment with this base. Its entry changes nothing at a replay.
    Seal(Offset),
    /// The log continues at this offset; there are no records between its end and there.
    Skip(Offset),
    /// The log leaves the store. Its files are kept at this path below the store's directory.
    SetAside(String),
    /// Replaces the owner's state of the batches below the log start.
    DeletedBatches(Bytes),
}

/// The batches of an append.
#[derive(Debug, Clone)]
pub(crate) struct Batches {
    pub bytes: Bytes,
    pub metas: Vec<BatchMeta>,
    /// Where the journal has them, if they stay there as an extent of their segment.
    pub retained_at: Option<FilePlace>,
}

impl Batches {
    pub fn new(bytes: Bytes, metas: Vec<BatchMeta>) -> Batches {
        Batches {
            bytes,
            metas,
            retained_at: None,
        }
    }
}

/// The contents of a journal entry, as read back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Entry {
    Create,
    Append(Bytes),
    Truncate(Offset),
    Restart(Offset),
    LogStart(Offset),
    Delete,
    SetAside(String),
    Swap(Swap),
    Skip(Offset),
    DeletedBatches(Bytes),
    /// An append whose batches are in a segment only.
    Placed {
        /// The placed batches of all entries before this position were durable.
        durable: WalPosition,
        headers: Bytes,
    },
}

/// The entry of an append whose batches went straight to a segment.
#[cfg(test)]
pub(crate) fn encode_placed(
    id: TopicIdPartition,
    batches: &Bytes,
    metas: &[BatchMeta],
    durable: WalPosition,
) -> Vec<Bytes> {
    let mut out = Vec::new();
    push_head(&mut out, PLACED, id);
    out.extend(durable.0.to_be_bytes());
    let mut at = 0;
    for meta in metas {
        out.extend_from_slice(&batches[at..at + ottla_model::batch::HEADER_BYTES]);
        at += meta.size;
    }
    vec![Bytes::from(out)]
}

fn push_head(out: &mut Vec<u8>, kind: u8, id: TopicIdPartition) {
    out.push(kind);
    out.extend(id.topic.as_bytes());
    out.extend(id.partition.0.to_be_bytes());
}

/// The slices that make up the entry's payload.
pub(crate) fn encode(id: TopicIdPartition, op: &Op) -> Vec<Bytes> {
    let (kind, offset) = match op {
        Op::Create => (CREATE, None),
        Op::Append { .. } => (APPEND, None),
        Op::Truncate(to) => (TRUNCATE, Some(*to)),
        Op::Restart(at) => (RESTART, Some(*at)),
        Op::LogStart { to, .. } => (LOG_START, Some(*to)),
        Op::Seal(_) => (LOG_START, Some(Offset::ZERO)),
        Op::Delete => (DELETE, None),
        Op::SetAside(_) => (SET_ASIDE, None),
        Op::Swap { .. } => (SWAP, None),
        Op::Skip(to) => (SKIP, Some(*to)),
        Op::DeletedBatches(_) => (DELETED_BATCHES, None),
    };
    // Exact, or `Bytes` would allocate once more.
    let mut header = Vec::with_capacity(HEADER_BYTES + offset.map_or(0, |_| 8));
    push_head(&mut header, kind, id);
    if let Some(offset) = offset {
        header.extend(offset.0.to_be_bytes());
    }
    if let Op::Swap { swap, .. } = op {
        swap.encode(&mut header);
    }
    match op {
        Op::Append { batches, .. } => vec![Bytes::from(header), batches.bytes.clone()],
        Op::SetAside(name) => vec![Bytes::from(header), Bytes::from(name.clone())],
        Op::DeletedBatches(state) => vec![Bytes::from(header), state.clone()],
        _ => vec![Bytes::from(header)],
    }
}

/// The size of the entry's payload, in bytes.
pub(crate) fn encoded_bytes(op: &Op) -> usize {
    HEADER_BYTES
        + match op {
            Op::Create | Op::Delete => 0,
            Op::Append { batches, .. } => batches.bytes.len(),
            Op::Truncate(_) | Op::Restart(_) | Op::LogStart { .. } | Op::Skip(_) => 8,
            Op::Seal(_) => 8,
            Op::Swap { swap, .. } => swap.encoded_bytes(),
            Op::SetAside(name) => name.len(),
            Op::DeletedBatches(state) => state.len(),
        }
}

/// Decodes an entry; `None` if this version does not know it.
pub(crate) fn decode(payload: &Bytes) -> Option<(TopicIdPartition, Entry)> {
    let header: &[u8; HEADER_BYTES] = payload.first_chunk()?;
    let topic = TopicId::from_slice(&header[1..17])?;
    let partition = PartitionIndex(i32::from_be_bytes(*header[17..].first_chunk()?));
    let rest = payload.slice(HEADER_BYTES..);
    let offset = || {
        let bytes: [u8; 8] = rest[..].try_into().ok()?;
        Some(Offset(i64::from_be_bytes(bytes)))
    };
    let entry = match header[0] {
        CREATE if rest.is_empty() => Entry::Create,
        APPEND => Entry::Append(rest),
        TRUNCATE => Entry::Truncate(offset()?),
        RESTART => Entry::Restart(offset()?),
        LOG_START => Entry::LogStart(offset()?),
        DELETE if rest.is_empty() => Entry::Delete,
        SWAP => Entry::Swap(Swap::decode(&rest)?),
        SKIP => Entry::Skip(offset()?),
        // A slice would keep the buffer of a whole journal file.
        DELETED_BATCHES => Entry::DeletedBatches(Bytes::copy_from_slice(&rest)),
        PLACED => Entry::Placed {
            durable: WalPosition(u64::from_be_bytes(*rest.first_chunk()?)),
            headers: rest.slice(8..),
        },
        SET_ASIDE => Entry::SetAside(String::from_utf8(rest.to_vec()).ok()?),
        _ => return None,
    };
    Some((TopicIdPartition::new(topic, partition), entry))
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::empty_batches;
    use ottla_model::{LeaderEpoch, TimestampMs};

    use super::*;
    use crate::segment::split_batches;

    fn swap() -> Swap {
        Swap {
            token: 9,
            end: Offset(20),
            bytes: 300,
            last_batch_at: 200,
            first_timestamp: TimestampMs(10),
            max_timestamp: TimestampMs(11),
            replaced: vec![Offset(6), Offset(12)],
        }
    }

    #[test]
    fn the_bytes_of_an_entry_never_change() {
        let id = TopicIdPartition::new(TopicId::from_bytes([7; 16]), PartitionIndex(258));
        let head = |kind: &str| format!("{kind}{}00000102", "07".repeat(16));
        let append = Op::Append {
            ticket: 1,
            batches: Batches::new(Bytes::from_static(&[0xab]), Vec::new()),
        };
        let swap = swap();
        let cases = [
            (Op::Create, Entry::Create, head("01")),
            (
                append,
                Entry::Append(Bytes::from_static(&[0xab])),
                head("02") + "ab",
            ),
            (
                Op::Truncate(Offset(5)),
                Entry::Truncate(Offset(5)),
                head("03") + "0000000000000005",
            ),
            (
                Op::Restart(Offset(6)),
                Entry::Restart(Offset(6)),
                head("04") + "0000000000000006",
            ),
            (
                Op::LogStart {
                    to: Offset(7),
                    ticket: Some(3),
                },
                Entry::LogStart(Offset(7)),
                head("05") + "0000000000000007",
            ),
            (Op::Delete, Entry::Delete, head("06")),
            (
                Op::DeletedBatches(Bytes::from_static(&[0xcd])),
                Entry::DeletedBatches(Bytes::from_static(&[0xcd])),
                head("0b") + "cd",
            ),
            (
                Op::SetAside("a".to_owned()),
                Entry::SetAside("a".to_owned()),
                head("07") + "61",
            ),
            (
                Op::Swap {
                    swap: swap.clone(),
                    new: Replacement {
                        index: crate::segment::SparseIndex::new(Offset(6)),
                        fingerprint: Default::default(),
                        reason: crate::partition::SwapReason::Compaction,
                    },
                },
                Entry::Swap(swap),
                head("08")
                    + "00000000000000090000000000000014000000000000012c00000000000000c8"
                    + "000000000000000a000000000000000b0000000000000006000000000000000c",
            ),
            (
                Op::Skip(Offset(8)),
                Entry::Skip(Offset(8)),
                head("09") + "0000000000000008",
            ),
        ];
        for (op, entry, expected) in cases {
            let payload = encode(id, &op).concat();
            let hex: String = payload.iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(hex, expected);
            assert_eq!(payload.len(), encoded_bytes(&op));
            assert_eq!(decode(&Bytes::from(payload)), Some((id, entry)));
        }
    }

    #[test]
    fn a_placed_append_has_the_headers_of_its_batches() {
        let id = TopicIdPartition::new(TopicId::from_bytes([7; 16]), PartitionIndex(258));
        let mut batches = empty_batches(Offset(0), Offset(5), LeaderEpoch(1));
        batches.extend(empty_batches(Offset(5), Offset(9), LeaderEpoch(2)));
        let metas = split_batches(&batches).unwrap();
        assert_eq!(metas.len(), 2);
        let headers = Bytes::from(batches.clone());
        let payload = encode_placed(id, &headers, &metas, WalPosition(5)).concat();
        let head = format!("0a{}00000102{:016x}", "07".repeat(16), 5);
        let hex: String = payload[..29]
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        assert_eq!(hex, head);
        let durable = WalPosition(5);
        let entry = Entry::Placed { durable, headers };
        assert_eq!(decode(&Bytes::from(payload)), Some((id, entry)));
    }
}
