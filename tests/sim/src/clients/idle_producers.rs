//! Idempotent producers that write a few batches, stay idle until they may have expired, and then
//! continue with their next sequence number. Compaction may remove their last batches meanwhile.

use super::Client;
use super::produce::{self, Session};
use crate::check::{Partition, TopicKind};
use crate::world::{dice, os, trace};

/// The most producers of one client.
const PRODUCERS_MAX: usize = 20;

struct IdleProducer {
    session: Session,
    partition: Partition,
    continues_at: u64,
}

pub async fn run(mut client: Client) {
    let expiration_ms = client.run.plan.settings.producer_expiration_ms as u64;
    let mut idle: Vec<IdleProducer> = Vec::new();
    while client.think().await {
        let due = idle.iter().position(|it| it.continues_at <= os::now());
        let (mut session, partition) = match due.map(|it| idle.swap_remove(it)) {
            Some(it) => (it.session, it.partition),
            None if idle.len() >= PRODUCERS_MAX => continue,
            None => match begin(&mut client).await {
                Some(begun) => begun,
                None => continue,
            },
        };
        if write(&mut client, &mut session, partition).await {
            if due.is_some() {
                trace::count(&format!("idle producer: continued on {:?}", partition.kind));
            }
            // A replica removes a producer after one to three expiration periods.
            let continues_at = os::now() + dice::range(expiration_ms..6 * expiration_ms);
            idle.push(IdleProducer {
                session,
                partition,
                continues_at,
            });
        }
    }
}

async fn begin(client: &mut Client) -> Option<(Session, Partition)> {
    let takes_any = dice::percent(25);
    let accepts = |kind| takes_any || kind == TopicKind::Compacted;
    let partition = client.run.topics.borrow().pick(accepts)?;
    Some((produce::begin(client).await.ok()?, partition))
}

/// Whether all batches were acknowledged.
async fn write(client: &mut Client, session: &mut Session, partition: Partition) -> bool {
    // A failed batch is not retried, so it goes to the newest known leader.
    client.doubt_leader(partition);
    for _ in 0..dice::range(2..=3) {
        let appended = session.append(client, partition, None, || &[]).await;
        if appended.is_err() {
            return false;
        }
    }
    true
}
