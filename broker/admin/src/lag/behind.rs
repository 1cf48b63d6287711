//! The groups that are behind, the longest delay first.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::Caller;
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_core::groups::Name;
use ottla_broker_service::groups::{may_describe_topic, may_list};
use ottla_model::Offset;
use ottla_model::error::ApiError;
use tokio::time::timeout;

use super::{Lag, Progress, committed, uncommitted};
use crate::Broker;

/// How long the first question may wait for the ends of logs that other brokers lead.
const FIRST_LOOK_MAX: Duration = Duration::from_millis(500);

/// How far a group is behind, over all partitions that it reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Behind {
    pub group: Name,
    pub records: i64,
    /// For how long the oldest of them has waited; at least that long, if it was there before this
    /// broker began to look.
    pub age: Duration,
    /// Where it is.
    pub topic: Name,
    pub partition: i32,
    pub offset: Offset,
}

/// The groups of this broker that are behind, at most so many. Only groups and topics count that
/// the caller may see.
pub async fn behind(
    broker: &Arc<Broker>,
    caller: Caller,
    most: usize,
) -> Result<Vec<Behind>, ApiError> {
    let ends = &broker.log_ends;
    ends.ask(broker.clock.now());
    let mut noted = ends.noted.subscribe();
    // Without them, groups are missing whose partitions have no replica here.
    let _ = timeout(FIRST_LOOK_MAX, noted.wait_for(|noted| *noted)).await;
    let broker = Arc::clone(broker);
    let look = move || {
        let mut read = committed(&broker);
        read.extend(uncommitted(&broker));
        read.retain(|it| {
            may_list(&broker, &caller, &it.group) && may_describe_topic(&broker, &caller, &it.topic)
        });
        worst(&read, most)
    };
    // It looks at many partitions.
    read_blocking(look).await
}

fn worst(read: &[Progress], most: usize) -> Vec<Behind> {
    let mut groups: BTreeMap<&Name, Behind> = BTreeMap::new();
    let late = read.iter().filter_map(|it| Some((it, it.lag?)));
    for (progress, Lag { records, age }) in late.filter(|(_, lag)| lag.records > 0) {
        let here = Behind {
            group: Name::clone(&progress.group),
            records,
            age,
            topic: Name::clone(&progress.topic),
            partition: progress.partition,
            offset: progress.offset,
        };
        let Some(group) = groups.get_mut(&progress.group) else {
            groups.insert(&progress.group, here);
            continue;
        };
        let records = group.records + here.records;
        if here.age > group.age {
            *group = here;
        }
        group.records = records;
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| std::cmp::Reverse((group.age, group.records)));
    groups.truncate(most);
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_come_in_the_order_of_their_delay_with_the_partition_that_waits_longest() {
        let read = |group, partition, records, seconds| Progress {
            group: Name::from(group),
            topic: Name::from("t"),
            partition,
            offset: Offset(7),
            lag: Some(Lag {
                records,
                age: Duration::from_secs(seconds),
            }),
        };
        let unknown = Progress {
            lag: None,
            ..read("new", 0, 0, 0)
        };
        let all = [
            read("a", 0, 10, 1),
            read("b", 0, 1, 5),
            read("b", 1, 2, 60),
            read("b", 2, 4, 7),
            read("c", 0, 0, 0),
            read("d", 0, 11, 1),
            unknown,
        ];
        let told = |most| {
            let worst = worst(&all, most).into_iter();
            worst
                .map(|it| {
                    (
                        it.group.to_string(),
                        it.records,
                        it.partition,
                        it.age.as_secs(),
                    )
                })
                .collect::<Vec<_>>()
        };
        let row = |group: &str, records, partition, seconds| {
            (group.to_owned(), records, partition, seconds)
        };
        assert_eq!(
            told(9),
            [row("b", 7, 1, 60), row("d", 11, 0, 1), row("a", 10, 0, 1)]
        );
        assert_eq!(told(1), [row("b", 7, 1, 60)]);
    }
}
