//! Transactional ids with their last transaction.

use std::collections::BTreeSet;

use ottla_client::{Client, ClientError, v1};
use serde::Serialize;

use crate::clock::now_ms;
use crate::timestamp;

/// A transactional id with its last transaction.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Transaction {
    pub transactional_id: String,
    pub state: &'static str,
    /// Counts the transactions of the id.
    pub number: i64,
    pub producer_id: i64,
    pub producer_epoch: i32,
    /// The broker that coordinates the id.
    pub coordinator: i32,
    pub timeout_ms: u32,
    /// When the last transaction began; absent if there was none.
    pub started: Option<String>,
    /// How long it has been open; absent if it is complete.
    pub open_ms: Option<i64>,
    /// The partitions of a transaction that is not complete.
    pub partitions: Vec<Partition>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Partition {
    pub topic: String,
    pub partition: i32,
    /// Whether consumers know there how the transaction has ended.
    pub has_marker: bool,
}

/// A state as Kafka names it.
fn state(state: v1::TransactionState) -> &'static str {
    use v1::TransactionState as S;
    match state {
        S::Unspecified => "Unknown",
        S::Empty => "Empty",
        S::Ongoing => "Ongoing",
        S::PrepareCommit => "PrepareCommit",
        S::PrepareAbort => "PrepareAbort",
        S::CompleteCommit => "CompleteCommit",
        S::CompleteAbort => "CompleteAbort",
    }
}

fn each(topics: &[v1::TopicPartitions]) -> impl Iterator<Item = (&str, i32)> {
    topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| (topic.topic.as_str(), *partition))
    })
}

fn transaction(view: &v1::TransactionView, now_ms: i64) -> Transaction {
    use v1::TransactionState as S;
    let producer = view.producer.unwrap_or_default();
    let is_open = matches!(
        view.state(),
        S::Ongoing | S::PrepareCommit | S::PrepareAbort
    );
    let unmarked: BTreeSet<_> = each(&view.unmarked).collect();
    let partitions = each(&view.partitions).map(|at| Partition {
        topic: at.0.to_owned(),
        partition: at.1,
        has_marker: view.state() != S::Ongoing && !unmarked.contains(&at),
    });
    Transaction {
        transactional_id: view.transactional_id.clone(),
        state: state(view.state()),
        number: view.number,
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        coordinator: view.coordinator_id,
        timeout_ms: view.timeout_ms,
        started: (view.started_ms > 0).then(|| timestamp::show(view.started_ms)),
        open_ms: is_open.then(|| (now_ms - view.started_ms).max(0)),
        partitions: partitions.collect(),
    }
}

/// All transactional ids, by name.
pub async fn list(client: &Client) -> Result<Vec<Transaction>, ClientError> {
    let listed = client.transactions().list().await?;
    let now = now_ms();
    Ok(listed.iter().map(|it| transaction(it, now)).collect())
}

pub async fn describe(client: &Client, id: &str) -> Result<Transaction, ClientError> {
    let described = client.transactions().describe(id).await?;
    Ok(transaction(&described, now_ms()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decided_transaction_is_open_until_each_partition_has_its_marker() {
        let of = |partitions: &[i32]| {
            vec![v1::TopicPartitions {
                topic: "t".to_owned(),
                partitions: partitions.to_vec(),
                ..v1::TopicPartitions::default()
            }]
        };
        let mut view = v1::TransactionView {
            state: v1::TransactionState::PrepareCommit.into(),
            started_ms: 1_000,
            partitions: of(&[0, 1]),
            unmarked: of(&[1]),
            ..v1::TransactionView::default()
        };
        let decided = transaction(&view, 3_000);
        let marked = decided.partitions.iter().map(|it| it.has_marker);
        assert_eq!(marked.collect::<Vec<_>>(), [true, false]);
        assert_eq!(
            (decided.state, decided.open_ms),
            ("PrepareCommit", Some(2_000))
        );
        view.set_state(v1::TransactionState::CompleteCommit);
        assert_eq!(transaction(&view, 3_000).open_ms, None);
    }
}
