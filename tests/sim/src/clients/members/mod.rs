//! Members of groups, in each protocol. They commit the partitions that they own, and now and then
//! restart.

pub mod classic;
pub mod consumer;
pub mod streams;

use ottla_kafka::Text;

use super::Client;
use super::commits::Committer;
use super::transactions::Producer;
use crate::check::{Grant, Partition};
use crate::world::{dice, trace};

const SESSION_TIMEOUT_MS: i32 = 6_000;
const REBALANCE_TIMEOUT_MS: i32 = 5_000;

struct Member {
    client: Client,
    number: usize,
    /// The share of the rounds after which it restarts, in percent.
    restarts: u32,
    committer: Committer,
    producer: Option<Producer>,
}

impl Member {
    fn new(client: Client, group: &'static str, number: usize) -> Member {
        let mut committer = Committer::new(group);
        if dice::percent(50) {
            trace::count("static member");
            committer.instance_id = Some(Text::from(format!("instance-{number}")));
        }
        let producer = dice::percent(50).then(|| Producer::new(&client));
        Member {
            client,
            number,
            restarts: dice::pick(&[1, 3, 20]),
            committer,
            producer,
        }
    }

    fn subscription(&self) -> Vec<Text> {
        let kinds = self.client.run.plan.topics.iter();
        kinds.map(|kind| kind.name()).collect()
    }

    /// The coordinator has assigned these partitions in the current epoch.
    fn own(&mut self, is_assigned: impl Fn(Partition) -> bool) {
        let (run, committer) = (&self.client.run, &mut self.committer);
        let grant = Grant {
            member: self.number,
            epoch: committer.epoch,
        };
        let topics = run.topics.borrow();
        committer.owned = topics
            .live()
            .iter()
            .filter(|it| is_assigned(**it))
            .map(|it| (*it, grant))
            .collect();
        for partition in committer.owned.keys() {
            run.commits
                .borrow_mut()
                .granted(committer.group, *partition, grant);
        }
    }

    async fn work(&mut self) {
        let owned: Vec<_> = self.committer.owned.keys().copied().collect();
        if !owned.is_empty() {
            self.committer
                .work(&mut self.client, self.producer.as_mut(), dice::pick(&owned))
                .await;
        }
    }
}
