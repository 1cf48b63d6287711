//! The publishers of one transaction coordinator with their last calls, in bounded memory.

use std::collections::{BTreeMap, BTreeSet};

use ottla_model::{PartitionIndex, TimestampMs, TopicId};
use serde::{Deserialize, Serialize};

use super::{Leases, PublishCall};
use crate::transactions::{Name, Producer};

/// How many calls of a publisher can be repeated.
pub const CALLS_KEPT: u64 = 32;
const LEDGER_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublisherValue {
    pub nonce: String,
    /// The user that has created the publisher.
    pub user: String,
    pub producer: Producer,
    /// The number of the last call; 0 before the first.
    pub last_sequence: u64,
    /// Kafka's next sequence number, for the partitions that the producer's epoch has used.
    pub next_sequences: BTreeMap<TopicId, BTreeMap<PartitionIndex, i32>>,
    /// When the last call was opened, or a lease was granted.
    pub updated: TimestampMs,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leases: Option<Leases>,
}

impl PublisherValue {
    pub fn partition_count(&self) -> usize {
        self.next_sequences.values().map(BTreeMap::len).sum()
    }
}

/// Replaces the record with the same name and slot. Without a value, it deletes that record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LedgerRecord {
    Publisher {
        name: Name,
        value: Option<PublisherValue>,
    },
    Call {
        name: Name,
        slot: u8,
        value: Option<PublishCall>,
    },
}

impl LedgerRecord {
    pub fn of_call(name: &Name, call: PublishCall) -> LedgerRecord {
        LedgerRecord::Call {
            name: name.clone(),
            slot: slot_of(call.sequence),
            value: Some(call),
        }
    }
}

fn slot_of(sequence: u64) -> u8 {
    (sequence % CALLS_KEPT) as u8
}

#[derive(Debug, Clone, Default)]
struct LedgerEntry {
    /// After compaction, calls may be replayed before it.
    value: Option<PublisherValue>,
    calls: BTreeMap<u8, Box<PublishCall>>,
}

impl LedgerEntry {
    /// An estimate of its memory.
    fn bytes(&self, name: &str) -> usize {
        let calls = self.calls.values().map(|it| {
            size_of::<PublishCall>()
                + size_of_val(&*it.layouts)
                + size_of_val(&*it.batches)
                + it.error().map_or(0, |it| it.message.len())
        });
        let sequences = self.value.as_ref().map_or(0, |it| {
            let leased = it.leases.as_ref().map_or(0, Leases::topic_count);
            200 * (it.next_sequences.len() + leased) + 16 * it.partition_count()
        });
        1_024 + name.len() + sequences + calls.sum::<usize>()
    }
}

#[derive(Debug, Clone, Default)]
struct UserPublishers {
    bytes: usize,
    by_last_use: BTreeSet<(TimestampMs, Name)>,
}

#[derive(Debug, Clone, Default)]
pub struct Ledger {
    entries: BTreeMap<Name, LedgerEntry>,
    users: BTreeMap<String, UserPublishers>,
    bytes: usize,
}

impl Ledger {
    pub fn replay(&mut self, record: &LedgerRecord) {
        let (LedgerRecord::Publisher { name, .. } | LedgerRecord::Call { name, .. }) = record;
        let mut entry = self.remove(name);
        match record.clone() {
            LedgerRecord::Publisher { value, .. } => entry.value = value,
            LedgerRecord::Call {
                slot,
                value: Some(call),
                ..
            } => drop(entry.calls.insert(slot, Box::new(call))),
            LedgerRecord::Call { slot, .. } => drop(entry.calls.remove(&slot)),
        }
        if let Some(value) = &entry.value {
            let (user, bytes) = (
                self.users.entry(value.user.clone()).or_default(),
                entry.bytes(name),
            );
            user.by_last_use.insert((value.updated, name.clone()));
            user.bytes += bytes;
            self.bytes += bytes;
        }
        if entry.value.is_some() || !entry.calls.is_empty() {
            self.entries.insert(name.clone(), entry);
        }
    }

    fn remove(&mut self, name: &Name) -> LedgerEntry {
        let entry = self.entries.remove(name).unwrap_or_default();
        if let Some(value) = &entry.value
            && let Some(user) = self.users.get_mut(&value.user)
        {
            let bytes = entry.bytes(name);
            user.by_last_use.remove(&(value.updated, name.clone()));
            user.bytes -= bytes;
            self.bytes -= bytes;
            if user.by_last_use.is_empty() {
                self.users.remove(&value.user);
            }
        }
        entry
    }

    pub fn publisher(&self, name: &str) -> Option<&PublisherValue> {
        self.entries.get(name)?.value.as_ref()
    }

    pub fn call(&self, name: &str, sequence: u64) -> Option<&PublishCall> {
        let call = self.entries.get(name)?.calls.get(&slot_of(sequence))?;
        (call.sequence == sequence).then_some(call)
    }

    /// In no order.
    pub fn open_calls(&self, name: &str) -> impl Iterator<Item = &PublishCall> {
        let calls = self
            .entries
            .get(name)
            .into_iter()
            .flat_map(|it| it.calls.values());
        calls.map(|it| &**it).filter(|it| it.is_open())
    }

    /// The records that delete a publisher. Its own record is the last, so no call outlives it.
    pub fn tombstones(&self, name: &Name) -> Vec<LedgerRecord> {
        let Some(entry) = self.entries.get(name) else {
            return Vec::new();
        };
        let calls = entry.calls.keys().map(|slot| LedgerRecord::Call {
            name: name.clone(),
            slot: *slot,
            value: None,
        });
        calls
            .chain([LedgerRecord::Publisher {
                name: name.clone(),
                value: None,
            }])
            .collect()
    }

    /// In a full ledger, the least recently used publisher of the user that takes the most memory.
    pub fn to_evict(&self) -> Option<Name> {
        let users = (self.bytes > LEDGER_BYTES_MAX).then(|| self.users.values())?;
        Some(
            users
                .max_by_key(|it| it.bytes)?
                .by_last_use
                .first()?
                .1
                .clone(),
        )
    }

    pub fn unused_since(&self, time: TimestampMs) -> impl Iterator<Item = &Name> {
        let unused = self
            .users
            .values()
            .flat_map(move |user| user.by_last_use.iter().take_while(move |it| it.0 < time));
        unused.map(|(_, name)| name)
    }
}
