//! Keeps replicas, bytes and leaders even over the brokers, and empties those that are drained. The
//! active controller plans a few moves at a time, and more when these are done.

use std::sync::Arc;
use std::time::Duration;

use ottla_controller_core::Request;
use ottla_controller_core::balance::{self, Move, Pace, Spread};
use ottla_model::admin::{AdminRequest, Chosen, Reassign};
use ottla_shell::env::spawn_blocking;
use tokio::time::sleep;

use crate::active::Decisions;
use crate::feed::Feed;
use crate::sizes::Sizes;

/// How often the cluster is looked at.
const PAUSE: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The task.
pub struct Balancer {
    decisions: Decisions,
    feed: Arc<Feed>,
    sizes: Sizes,
    pace: Pace,
}

impl Balancer {
    pub fn new(decisions: Decisions, feed: &Arc<Feed>, sizes: Sizes) -> Balancer {
        Balancer {
            decisions,
            feed: Arc::clone(feed),
            sizes,
            pace: Pace::default(),
        }
    }

    /// Runs until the consensus is gone.
    pub async fn run(mut self) {
        let mut status = self.decisions.status();
        loop {
            if !status.borrow().is_leader {
                self.pace = Pace::default();
            }
            if status.wait_for(|now| now.is_leader).await.is_err() {
                return;
            }
            self.look().await;
            sleep(PAUSE).await;
        }
    }

    async fn look(&mut self) {
        let image = self.feed.current().image;
        let now = self.decisions.now();
        if balance::room(&image) == 0 || self.pace.rests(&image, now) {
            return;
        }
        let config = image.cluster_config().clone();
        let sizes = self.sizes.get(&image).await;
        let evens = config.balances && self.pace.evens(config.balance_delay, now);
        let end = image.offset;
        let looking = spawn_blocking(move || {
            let bytes_of = |id| sizes.get(&id).copied().unwrap_or(0);
            let spread = match config.balances {
                true => balance::spread(&image, &bytes_of),
                false => Spread::Even,
            };
            (spread, balance::next_moves(&image, evens, &bytes_of))
        });
        let Ok((spread, moves)) = looking.await else {
            return;
        };
        self.pace.looked(end, spread, evens, moves.is_some(), now);
        if let Some(moves) = moves.filter(|it| !it.is_empty()) {
            self.begin(moves).await;
        }
    }

    async fn begin(&self, moves: Vec<Move>) {
        let count = moves.len();
        let moves = moves.into_iter().map(|it| Reassign {
            id: it.id,
            replicas: Some(it.to),
            chosen: Chosen::ByBalancer,
        });
        let request = Request::Admin(AdminRequest::Reassign(moves.collect()));
        // If this controller is not active any more, the next one plans.
        match self.decisions.ask(request, TIMEOUT).await {
            Ok(_) => tracing::info!(partitions = count, "moving partitions between brokers"),
            Err(error) => tracing::warn!(%error, "cannot move partitions"),
        }
    }
}
