//! The source's transactional ids whose last transaction is committed.

use std::cmp::Reverse;

use ottla_kafka::Text;
use ottla_kafka::messages::transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, DescribedTransaction,
    ListTransactionsRequest, ListTransactionsResponse,
};
use ottla_model::mirror::MirroredCommit;
use ottla_model::{ErrorCode, ProducerEpoch, ProducerId};

use super::{Source, SourceError, check_code};

const COMMITTED: [&str; 2] = ["PrepareCommit", "CompleteCommit"];
const IDS_PER_REQUEST: usize = 2_000;

impl Source {
    /// The newest of those that the mirror's user may describe, at most so many.
    pub async fn commits(&self, most: usize) -> Result<Vec<MirroredCommit>, SourceError> {
        let mut newest: Vec<(Reverse<i64>, MirroredCommit)> = Vec::new();
        for broker in self.brokers().into_iter().filter(|_| most > 0) {
            let request = ListTransactionsRequest {
                state_filters: COMMITTED.map(Text::from_static).to_vec(),
                ..ListTransactionsRequest::default()
            };
            let (listed, _): (ListTransactionsResponse, _) =
                self.call(broker, 0..=0, &request).await?;
            check_code("ListTransactions", listed.error_code)?;
            for some in listed.transaction_states.chunks(IDS_PER_REQUEST) {
                let transactional_ids = some.iter().map(|it| it.transactional_id.clone()).collect();
                let request = DescribeTransactionsRequest { transactional_ids };
                let (described, _): (DescribeTransactionsResponse, _) =
                    self.call(broker, 0..=0, &request).await?;
                for it in described.transaction_states {
                    newest
                        .extend(commit(&it)?.map(|of| (Reverse(it.transaction_start_time_ms), of)));
                }
                newest.sort_by_key(|(started, _)| *started);
                newest.truncate(most);
            }
        }
        Ok(newest.into_iter().map(|(_, it)| it).collect())
    }
}

/// `None` if the id has expired or gone on since it was listed.
fn commit(it: &DescribedTransaction) -> Result<Option<MirroredCommit>, SourceError> {
    if it.error_code != ErrorCode::TransactionalIdNotFound.number() {
        check_code("DescribeTransactions", it.error_code)?;
    }
    let is_committed = COMMITTED.contains(&&*it.transaction_state);
    Ok(is_committed.then(|| MirroredCommit {
        transactional_id: it.transactional_id.to_string(),
        producer_id: ProducerId(it.producer_id),
        producer_epoch: ProducerEpoch(it.producer_epoch),
    }))
}
