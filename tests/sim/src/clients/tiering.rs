//! Tiers topics while they are in use, and makes the object store fail. The other workloads must
//! not notice where their records are.

use ottla_model::TopicId;

use super::{Client, admin, read};
use crate::check::{Partition, TopicKind};
use crate::heal::Check;
use crate::plan::Workload;
use crate::world::dice::{self, Delay};
use crate::world::store::{self, Conditions};
use crate::world::trace;

pub async fn run(mut client: Client) {
    let local = dice::pick(&[
        ("local.retention.bytes", "0"),
        ("local.retention.bytes", "3000"),
        ("local.retention.ms", "0"),
        ("local.retention.ms", "1000"),
    ]);
    let unwell = dice::pick(&[0, 20, 60]);
    // A distant store stays slow between its faults.
    let mut usual = store::HEALTHY;
    if dice::percent(50) {
        usual.delay = Delay {
            usual: 300,
            rare: 1_000,
        };
    }
    while client.rest(1_500).await {
        store::state().conditions = match dice::percent(unwell) {
            true => Conditions {
                delay: Delay {
                    usual: dice::pick(&[10, 500]),
                    rare: 8_000,
                },
                failing: dice::pick(&[0, 20, 100]),
            },
            false => usual,
        };
        let Some(partition) = client.run.topics.borrow().pick(|_| true) else {
            continue;
        };
        if client.run.plan.has(Workload::Backup) && partition.kind != TopicKind::Retained {
            continue;
        }
        // Only this kind may lose its oldest records at any time.
        let (what, is_on) = match partition.kind == TopicKind::Retained && dice::percent(10) {
            true => ("tiering disabled", "false"),
            false => ("tiering enabled", "true"),
        };
        let consent = ("remote.log.delete.on.disable", "true");
        let configs = [("remote.storage.enable", is_on), consent, local];
        admin::alter(&mut client, what, partition.name(), &configs).await;
        if partition.kind == TopicKind::Plain
            && let Ok(found @ 1..) = read::list_offset(&mut client, partition, 0).await
        {
            trace::violation(
                "I1",
                format_args!("by time, {partition:?} begins at {found}"),
            );
        }
    }
    store::state().conditions = store::HEALTHY;
}

/// Whether the store has at most so many objects of a partition whose names end so.
pub fn has_at_most(partition: Partition, most: usize, ending: &str) -> Check {
    let folder = format!(
        "/{}/{}/",
        TopicId::from_bytes(partition.topic),
        partition.index
    );
    let mut keys: Vec<_> = store::state().objects.keys().cloned().collect();
    keys.retain(|it| it.contains(&folder) && it.ends_with(ending));
    match keys.len() <= most {
        true => Ok(()),
        false => Err(format!("the store keeps {keys:?}")),
    }
}
