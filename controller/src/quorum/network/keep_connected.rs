//! Keeps both connections to each voter open, so that an election waits for no login.

use std::time::Duration;

use ottla_shell::tasks::Task;
use tokio::task::JoinSet;

use super::{CALL_TIMEOUT, Peers, greet_over};

const INTERVAL: Duration = Duration::from_secs(2);

impl Peers {
    pub fn keep_connected(&self, tasks: &mut JoinSet<()>) {
        if self.dialer().follows_listeners() {
            Task::lasting("raft-connections", self.clone().greet_voters()).start_in(tasks);
        }
    }

    async fn greet_voters(self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let mut greetings = Vec::new();
            for way in self.voters().into_iter().filter_map(|it| self.book.way(it)) {
                greetings.push(greet_over(way.urgent, None, CALL_TIMEOUT));
                greetings.push(greet_over(way.bulk, None, CALL_TIMEOUT));
            }
            futures::future::join_all(greetings).await;
        }
    }
}
