//! The pause between two rounds of registration attempts.
//!
//! A pause ends as soon as a node names a newly elected controller. The next pauses are short,
//! because that controller accepts brokers only after a majority has responded to it.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_model::{Backoff, NodeId};
use tokio::sync::watch;
use tokio::time::timeout;

use super::RETRY_PAUSE;

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);

/// The pauses of one search for the active controller.
pub(super) struct RegistrationRetry {
    likely_controller: watch::Receiver<Option<NodeId>>,
    /// Each controller ends only one pause, so contradicting redirects cause no busy loop.
    named: BTreeSet<NodeId>,
    backoff: Backoff,
}

impl RegistrationRetry {
    /// `previous` is the controller that was active before the search.
    pub(super) fn new(
        likely_controller: watch::Receiver<Option<NodeId>>,
        previous: Option<NodeId>,
    ) -> RegistrationRetry {
        let mut backoff = Backoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE);
        backoff.saturate();
        RegistrationRetry {
            likely_controller,
            named: previous.into_iter().collect(),
            backoff,
        }
    }

    pub(super) async fn pause(&mut self) {
        let is_new = |likely: &Option<NodeId>| likely.is_some_and(|id| !self.named.contains(&id));
        let elected = self.likely_controller.wait_for(is_new);
        if let Ok(Ok(elected)) = timeout(self.backoff.on_failure(), elected).await {
            self.named.extend(*elected);
            self.backoff.on_success();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    fn after_losing_controller_1() -> (watch::Sender<Option<NodeId>>, RegistrationRetry) {
        let (sender, likely) = watch::channel(Some(NodeId(1)));
        (sender, RegistrationRetry::new(likely, Some(NodeId(1))))
    }

    async fn pause_ms(retry: &mut RegistrationRetry) -> u128 {
        let began = Instant::now();
        retry.pause().await;
        began.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn an_election_ends_the_pause_and_shortens_the_next_pause() {
        let (likely, mut retry) = after_losing_controller_1();
        assert_eq!(pause_ms(&mut retry).await, 50);
        let elect = async {
            sleep(Duration::from_millis(7)).await;
            likely.send_replace(Some(NodeId(2)));
        };
        assert_eq!(tokio::join!(pause_ms(&mut retry), elect).0, 7);
        assert_eq!(pause_ms(&mut retry).await, 5);
    }

    #[tokio::test(start_paused = true)]
    async fn contradicting_redirects_return_to_the_full_pause() {
        let (likely, mut retry) = after_losing_controller_1();
        let mut pauses = Vec::new();
        for controller in [2, 3].repeat(4) {
            likely.send_replace(Some(NodeId(controller)));
            pauses.push(pause_ms(&mut retry).await);
        }
        assert_eq!(pauses, [0, 0, 5, 10, 20, 40, 50, 50]);
    }
}
