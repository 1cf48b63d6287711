//! What holds for a coordinator of transactions. The checks are for builds with debug assertions;
//! every build checks each change of state as it is written.

use super::{Effects, Name, State, Transactions};

impl Transactions {
    /// Checks all transactional ids of a coordinator that serves.
    pub fn check_invariants(&self) {
        self.ids.keys().for_each(|id| self.check_id(id));
        self.check_totals();
    }

    /// Checks what a step has touched.
    pub fn check_step(&self, effects: &Effects) {
        for record in &effects.records {
            self.check_id(&record.id);
        }
        self.check_totals();
    }

    /// A coordinator that replays its log sends no markers and aborts no transactions.
    pub fn check_replayed(&self) {
        assert_eq!(self.markers.committed(u64::MAX).count(), 0);
        assert!(self.deadlines.is_empty(), "a follower has deadlines");
    }

    /// Exactly the decided transactions wait for markers, and every open one can time out.
    fn check_id(&self, id: &Name) {
        let (unmarked, deadline) = (self.markers.of(id), self.of_ids.get(id));
        if let Some(at) = deadline {
            assert!(self.deadlines.contains(&(*at, id.clone())), "{id}");
        }
        let Some(value) = self.ids.get(id) else {
            let is_forgotten = unmarked.is_none() && deadline.is_none();
            return assert!(is_forgotten, "{id} has expired with work left");
        };
        assert_eq!(unmarked.is_some(), value.state.is_prepared(), "{id}");
        if let Some(unmarked) = unmarked {
            assert!(unmarked.is_subset(&value.partitions), "{id}");
        }
        if value.state.is_idle() {
            assert!(value.partitions.is_empty(), "{id} is idle with partitions");
            assert_eq!(deadline, None, "{id} is idle with a deadline");
        }
        if value.state == State::Ongoing {
            assert!(deadline.is_some(), "{id} has no deadline");
            assert_eq!(value.previous, None, "{id}");
        }
    }

    fn check_totals(&self) {
        assert!(
            self.committed <= self.written,
            "more is committed than written"
        );
        assert_eq!(self.of_ids.len(), self.deadlines.len());
    }
}
