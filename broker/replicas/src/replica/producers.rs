//! Saves the producer state with the log, and restores it from there and from the batches appended
//! since.

use ottla_broker_core::producers::Producers;
use ottla_log::{LogError, PartitionLog, ReadError};

use super::Replica;

/// The producer state: the saved one, updated with the batches since. Reads all batches if there is
/// no valid saved state.
pub fn load_producers(log: &PartitionLog) -> Result<Producers, ReadError> {
    loop {
        let saved = log.saved_producers();
        let known = saved
            .as_ref()
            .and_then(|saved| Some((saved.upto, Producers::decode(&saved.state)?)));
        let log_start = log.log_start();
        let (from, mut producers) = known.unwrap_or_else(|| {
            let deleted = Producers::at_log_start(&log.deleted_batches(), log_start);
            (log_start, deleted)
        });
        log.for_each_header(from.max(log_start), &mut |header| producers.observe(header))?;
        // Compaction may have rewritten the log during the read.
        let holds = saved.is_none_or(|saved| log.holds_saved_producers(&saved));
        if holds {
            return Ok(producers);
        }
    }
}

impl Replica {
    /// Whether [`Replica::save_producers`] would make the next start much faster.
    pub fn saved_producers_lag(&self) -> bool {
        self.log().saved_producers_lag()
    }

    /// Saves the producer state with the log, unless the log already has it, or it is being read
    /// from the log. Blocks.
    pub fn save_producers(&self) -> Result<(), LogError> {
        self.save_producers_in(&self.log())
    }

    /// The same with a log that is this replica's, or its mirror.
    pub fn save_producers_in(&self, log: &PartitionLog) -> Result<(), LogError> {
        if log.has_saved_producers() {
            return Ok(());
        }
        let (moment, state) = {
            // The log and the core change together under this lock.
            let inner = self.inner.lock();
            // The source of a move that has just ended is behind the core.
            let is_current = std::ptr::eq(log, &*self.log()) || inner.durability.is_mirror(log);
            let producers = inner.core.producers();
            let Some(producers) = producers.filter(|_| is_current && !inner.broken) else {
                return Ok(());
            };
            (log.moment(), producers.encode())
        };
        log.save_producers(moment, &state).map(drop)
    }
}

#[cfg(test)]
mod tests;
