//! Which transactions in some segment files are known to be committed.

use std::collections::BTreeMap;

use ottla_model::batch::{BatchHeader, Ending};
use ottla_model::{Offset, ProducerId};

/// A larger batch is no transaction marker.
const MARKER_BYTES_MAX: usize = 96;

#[derive(Debug, Default)]
pub struct CommittedTransactions {
    /// The first offset of each transaction, by its producer and its marker.
    committed: BTreeMap<(ProducerId, Offset), Offset>,
    open: BTreeMap<ProducerId, Offset>,
    /// Absent after a corrupt batch.
    next: Option<Offset>,
    /// Transactions whose marker may be lost.
    doubtful: usize,
}

impl CommittedTransactions {
    /// Takes the batches in the order of their offsets.
    pub fn observe(&mut self, header: &BatchHeader, is_intact: bool) {
        let may_hide_marker = match is_intact {
            true => self.next.is_some_and(|next| next != header.base_offset),
            false => header.size <= MARKER_BYTES_MAX,
        };
        if may_hide_marker {
            self.skip_unreadable();
        }
        self.next = is_intact.then(|| header.next_offset());
        if !is_intact || !header.attributes.is_transactional() {
            return;
        }
        let (producer, offset) = (header.producer_id, header.base_offset);
        let Some(ending) = header.ends() else {
            self.open.entry(producer).or_insert(offset);
            return;
        };
        let first = self
            .open
            .remove(&producer)
            .filter(|_| ending == Ending::Committed);
        self.committed
            .extend(first.map(|first| ((producer, offset), first)));
    }

    /// Bytes that cannot be read may have ended any open transaction.
    pub fn skip_unreadable(&mut self) {
        self.doubtful += std::mem::take(&mut self.open).len();
    }

    /// The transactions whose outcome the files do not tell.
    pub fn undecided(&self) -> usize {
        self.doubtful + self.open.len()
    }

    /// Also true for a batch outside any transaction.
    pub fn contains(&self, header: &BatchHeader) -> bool {
        let (producer, offset) = (header.producer_id, header.base_offset);
        let next = self.committed.range((producer, offset)..).next();
        !header.attributes.is_transactional()
            || next.is_some_and(|((of, _), first)| *of == producer && *first <= offset)
    }
}
