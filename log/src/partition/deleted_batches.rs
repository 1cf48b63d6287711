//! What the log's owner must remember of batches below the log start. No batch can restore that
//! state, so the journal and the checkpoint hold it. Only the owner knows its meaning.

use bytes::Bytes;

use super::PartitionLog;
use crate::entry::Op;
use crate::error::LogError;
use crate::wal::WalPosition;

impl PartitionLog {
    pub fn deleted_batches(&self) -> Bytes {
        self.lock().deleted_batches.clone()
    }

    /// Replaces the state. It is durable no later than the next change of the log, so call this
    /// before the change that deletes the batches.
    pub fn set_deleted_batches(&self, encoded: &Bytes) -> Result<(), LogError> {
        let mut state = self.lock_present()?;
        if state.deleted_batches != *encoded {
            self.enqueue(Op::DeletedBatches(encoded.clone()), None)?;
            state.deleted_batches = encoded.clone();
        }
        Ok(())
    }

    pub(crate) fn apply_deleted_batches(&self, encoded: Bytes, applied: WalPosition) {
        let physical = &mut self.lock().physical;
        (physical.deleted_batches, physical.applied) = (encoded, applied);
    }
}
