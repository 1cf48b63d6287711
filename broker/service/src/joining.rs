//! Batches of transactions: the coordinator confirms that their partitions belong to them, before
//! the first one is written (KIP-890).

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use ottla_broker_base::Caller;
use ottla_broker_cluster::router::{Place, leader_of};
use ottla_broker_coordinators::{Coordinator, Machine as _};
use ottla_broker_core::partition::{Confirmed, Writer};
use ottla_broker_core::transactions::{Add, Added, Partitions, Producer, Version};
use ottla_broker_replicas::replica::Replica;
use ottla_model::ErrorCode;
use ottla_model::batch::BatchHeader;
use ottla_model::error::ApiError;

use super::coordinator::state_of;
use super::lookup::PartitionError;
use super::produce::ProducePart;
use super::transactions;
use crate::TransactionCoordinator;

/// The transaction of a request's batches.
#[derive(Debug, Clone, Copy)]
pub struct InTransaction<'a> {
    pub id: &'a str,
    pub version: Version,
}

/// A batch for a partition, and where it is to be written.
pub type Accepted<'a> = (
    ProducePart<'a>,
    Result<(Arc<Replica>, BatchHeader), PartitionError>,
);

/// How often the coordinator is asked about one batch. The marker of the previous transaction makes
/// the first answer void if it is written while the coordinator waits for it.
pub const ASKED_MAX: usize = 3;

/// Says as what each batch is written. Those that do not belong to a transaction are refused.
pub async fn join(
    coordinator: &TransactionCoordinator,
    caller: &Caller,
    transaction: Option<InTransaction<'_>>,
    all: &mut [Accepted<'_>],
) -> Vec<Writer> {
    let mut writers = vec![Writer::PLAIN; all.len()];
    let is_transactional = |(_, it): &&mut Accepted<'_>| {
        it.as_ref()
            .is_ok_and(|(_, header)| header.attributes.is_transactional())
    };
    let mut transactional = all.iter_mut().filter(is_transactional).peekable();
    if transactional.peek().is_none() {
        return writers;
    }
    let transaction = match permitted(coordinator, caller, transaction) {
        Ok(transaction) => transaction,
        Err(error) => {
            transactional.for_each(|(_, it)| *it = Err(error.clone().into()));
            return writers;
        }
    };
    for _ in 0..ASKED_MAX {
        let asked = unconfirmed(all, &writers);
        if asked.is_empty() {
            break;
        }
        confirm_all(coordinator, caller, transaction, all, &mut writers, asked).await;
    }
    writers
}

/// Every batch of a transaction needs Write on its transactional id, not only the first.
fn permitted<'a>(
    coordinator: &TransactionCoordinator,
    caller: &Caller,
    transaction: Option<InTransaction<'a>>,
) -> Result<InTransaction<'a>, ApiError> {
    let transaction = transaction.ok_or_else(|| {
        let message = "a batch is part of a transaction, but the request has no transactional id";
        ApiError::new(ErrorCode::TransactionalIdAuthorizationFailed, message)
    })?;
    transactions::permit_write(coordinator, caller, transaction.id)?;
    Ok(transaction)
}

/// The batches that the coordinator has to confirm, each with its ticket.
type Asked = BTreeMap<Producer, Vec<(usize, u64)>>;

fn unconfirmed(all: &[Accepted<'_>], writers: &[Writer]) -> Asked {
    let mut asked: BTreeMap<Producer, Vec<(usize, u64)>> = BTreeMap::new();
    for (index, (_, accepted)) in all.iter().enumerate() {
        let Ok((replica, header)) = accepted else {
            continue;
        };
        if !header.attributes.is_transactional() {
            continue;
        }
        let (id, epoch) = (header.producer_id, header.producer_epoch);
        let ticket = replica.begin_confirmation(id, epoch, Some(header.base_sequence));
        let given = match writers[index] {
            Writer::Producer { confirmed } => confirmed.map(|it| it.ticket),
            _ => None,
        };
        if let Some(ticket) = ticket.filter(|_| ticket != given) {
            let of_producer = asked.entry(Producer { id, epoch }).or_default();
            of_producer.push((index, ticket));
        }
    }
    asked
}

async fn confirm_all(
    coordinator: &TransactionCoordinator,
    caller: &Caller,
    transaction: InTransaction<'_>,
    all: &mut [Accepted<'_>],
    writers: &mut [Writer],
    asked: Asked,
) {
    let has_own_epoch = transaction.version == Version::Two;
    for (producer, indexes) in asked {
        let ids = indexes.iter().filter_map(|(index, _)| {
            let accepted = all[*index].1.as_ref().ok();
            accepted.map(|(replica, _)| replica.id)
        });
        let added = confirm(coordinator, caller, transaction, producer, ids.collect()).await;
        for (index, ticket) in indexes {
            let (writer, accepted) = (&mut writers[index], &mut all[index].1);
            let Ok((replica, _)) = accepted else {
                continue;
            };
            match &added {
                Ok(added) if !added.missing.contains(&replica.id) => {
                    let transaction = added.number.0;
                    let confirmed = Some(Confirmed {
                        ticket,
                        transaction,
                        begins_at_zero: has_own_epoch,
                    });
                    *writer = Writer::Producer { confirmed };
                }
                Ok(_) => {
                    let message = "the partition does not belong to the producer's transaction";
                    let error = ApiError::new(ErrorCode::TransactionAbortable, message);
                    *accepted = Err(error.into());
                }
                Err(error) => *accepted = Err(error.clone().into()),
            }
        }
    }
}

/// Asks the coordinator whether partitions belong to a transaction.
pub fn confirm<'a>(
    coordinator: &'a TransactionCoordinator,
    caller: &'a Caller,
    transaction: InTransaction<'a>,
    producer: Producer,
    partitions: Partitions,
) -> BoxFuture<'a, Result<Added, ApiError>> {
    Box::pin(async move {
        let add = Add {
            id: transaction.id.into(),
            producer,
            partitions,
            verify_only: transaction.version == Version::One,
            version: transaction.version,
        };
        transactions::permit_write(coordinator, caller, transaction.id)?;
        // Also for a write that another broker has forwarded. The coordinator forwards nothing.
        let state = state_of(coordinator, caller, Coordinator::TOPIC, transaction.id).await?;
        let leader = leader_of(&coordinator.image.current(), state);
        match coordinator.router.to_broker(leader, caller)? {
            Place::Here => transactions::add(coordinator, caller, &add).await,
            Place::At(mut peer) => peer.join_transaction(&add).await,
        }
    })
}
