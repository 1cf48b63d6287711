//! Tells a subscriber when its start is fixed, and which partitions it has.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use ottla_broker_core::gateway::Start;
use ottla_model::PartitionIndex;
use tokio::time::timeout;

use super::Subscription;

/// How long a partition without a leader, or a group without a coordinator, delays the start.
const START_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    /// A record that is appended now may be skipped.
    Starting,
    Reading(BTreeSet<PartitionIndex>),
}

impl Subscription {
    /// Runs the subscription's work, and keeps nobody waiting for its start without a limit.
    pub(super) async fn starting_in_time<T>(&self, work: impl Future<Output = T>) -> T {
        self.update_status();
        let mut work = pin!(work);
        let early = timeout(START_TIMEOUT, &mut work).await;
        self.announce_partitions();
        match early {
            Ok(result) => result,
            Err(_) => work.await,
        }
    }

    /// To be called when cursors were added, removed or resolved.
    pub(super) fn update_status(&self) {
        if self.started_at.get().is_some() || self.is_start_fixed() {
            self.announce_partitions();
        }
    }

    fn is_start_fixed(&self) -> bool {
        let member = self.member.as_ref();
        self.request.start != Start::Latest
            || (member.is_none_or(|it| it.has_joined())
                && (self.cursors.lock().values()).all(|it| it.is_start_fixed(member.is_some())))
    }

    fn announce_partitions(&self) {
        self.started_at.get_or_init(|| self.broker.clock.wall());
        let status = Status::Reading(match &self.member {
            Some(member) => member.owned(),
            None => self.cursors.lock().keys().copied().collect(),
        });
        if *self.status.borrow() != status {
            self.status.send_replace(status);
        }
    }
}
