//! Pauses commits for a restore point. Once the earlier ones have their markers, a transaction is
//! committed either in all of its partitions or in none. Aborts and records go on.

use super::Transactions;

impl Transactions {
    pub fn pause_commits(&mut self, attempt: u64) {
        self.paused_for = Some(attempt);
    }

    /// Whether every transaction that is decided to commit has all of its markers.
    pub fn are_commits_complete(&self) -> bool {
        let mut unmarked = self
            .markers
            .committed(self.written)
            .filter_map(|(id, _)| self.ids.get(id));
        unmarked.all(|it| it.state.outcome() != Some(true))
    }

    /// Returns whether the pause has lasted until now.
    pub fn resume_commits(&mut self, attempt: u64) -> bool {
        self.paused_for.take_if(|it| *it == attempt).is_some()
    }
}
