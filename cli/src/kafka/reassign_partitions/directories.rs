//! The directories in which brokers have their replicas, and moves between them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use futures::future::join_all;
use ottla_client::{BrokerTarget, Client, ClientError};
use ottla_model::NodeId;
use ottla_proto::v1::AlterReplicaLogDirRequest;
use tokio::time::sleep;

use super::plan::{At, Copy, name};
use super::{failed, tersely};
use crate::exit::CommandResult;
use crate::output::print_text;

/// How often a broker is asked whether it has a replica.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Where the replicas of some brokers are, and where they are moving to if they are.
#[derive(Debug, Default)]
pub struct Directories(BTreeMap<i32, BTreeMap<At, (String, Option<String>)>>);

impl Directories {
    /// Asks brokers. One that does not answer is left out.
    pub async fn of(client: &Client, brokers: BTreeSet<i32>) -> Directories {
        let cluster = client.cluster();
        let is_up = |id: &i32| {
            cluster
                .brokers
                .get(&NodeId(*id))
                .is_some_and(|it| !it.fenced)
        };
        let asking = brokers.into_iter().filter(is_up).map(async |id| {
            let admin = client.admin();
            let described = admin.describe_broker(BrokerTarget::Node(NodeId(id)));
            let described = described.await.ok()?;
            let replicas = described.replicas.into_iter().filter_map(|it| {
                let named = |path: String| Some(path).filter(|it| !it.is_empty());
                let at = it.partition?;
                Some((
                    (at.topic, at.partition),
                    (it.log_dir, named(it.future_log_dir)),
                ))
            });
            Some((id, replicas.collect()))
        });
        Directories(join_all(asking).await.into_iter().flatten().collect())
    }

    /// Where a broker has its replica of a partition, if it has one.
    pub fn find(&self, broker: i32, at: &At) -> Option<&str> {
        Some(&self.0.get(&broker)?.get(at)?.0)
    }

    fn future(&self, broker: i32, at: &At) -> Option<&str> {
        self.0.get(&broker)?.get(at)?.1.as_deref()
    }

    /// Whether replicas are where they are expected, as a line for each.
    fn compared(&self, expected: &BTreeMap<Copy, String>) -> String {
        let mut text = String::new();
        for (Copy { broker, at }, expected) in expected {
            let partition = name(at);
            // Writing to a string cannot fail.
            let _ = match (self.find(*broker, at), self.future(*broker, at)) {
                (None, _) => writeln!(
                    text,
                    "Partition {partition} is not found in any live log dir on broker {broker}. \
                     There is likely an offline log directory on the broker."
                ),
                (_, Some(future)) if is_same(future, expected) => writeln!(
                    text,
                    "Reassignment of replica {partition}-{broker} is still in progress."
                ),
                (_, Some(future)) => writeln!(
                    text,
                    "Partition {partition} on broker {broker} is being moved to log dir {future} \
                     instead of {expected}."
                ),
                (Some(path), None) if is_same(path, expected) => writeln!(
                    text,
                    "Reassignment of replica {partition}-{broker} completed successfully."
                ),
                (Some(path), None) => writeln!(
                    text,
                    "Partition {partition} on broker {broker} is not being moved from log dir \
                     {path} to {expected}."
                ),
            };
        }
        text
    }
}

/// As a broker compares them: a slash at the end makes no difference.
fn is_same(one: &str, other: &str) -> bool {
    Path::new(one) == Path::new(other)
}

fn brokers(expected: &BTreeMap<Copy, String>) -> BTreeSet<i32> {
    expected.keys().map(|copy| copy.broker).collect()
}

/// Says whether replicas are in the directories that a plan names.
pub async fn verify(client: &Client, expected: &BTreeMap<Copy, String>) -> String {
    let directories = Directories::of(client, brokers(expected)).await;
    match directories.compared(expected) {
        text if text.is_empty() => "\n".to_owned(),
        text => text,
    }
}

async fn alter(client: &Client, copy: &Copy, log_dir: &str) -> Result<(), ClientError> {
    let request = AlterReplicaLogDirRequest {
        topic: copy.at.0.clone(),
        partition: copy.at.1,
        log_dir: log_dir.to_owned(),
    };
    let broker = BrokerTarget::Node(NodeId(copy.broker));
    client.admin().alter_replica_log_dir(broker, request).await
}

/// Those of a plan's replicas that are moving, each with the directory that has it.
pub async fn moving(client: &Client, planned: &BTreeMap<Copy, String>) -> BTreeMap<Copy, String> {
    let directories = Directories::of(client, brokers(planned)).await;
    let present = |copy: &Copy| {
        directories.future(copy.broker, &copy.at)?;
        let path = directories.find(copy.broker, &copy.at)?;
        Some((copy.clone(), path.to_owned()))
    };
    planned.keys().filter_map(present).collect()
}

/// Moves replicas to the directories that a plan names, once their brokers have them.
pub async fn wait(
    client: &Client,
    mut expected: BTreeMap<Copy, String>,
    patience: Duration,
) -> CommandResult {
    let began = Instant::now();
    while !expected.is_empty() {
        let directories = Directories::of(client, brokers(&expected)).await;
        let mut text = String::new();
        let mut missing = BTreeMap::new();
        for (copy, wanted) in expected {
            let partition = name(&copy.at);
            let broker = copy.broker;
            let Some(path) = directories.find(broker, &copy.at) else {
                missing.insert(copy, wanted);
                continue;
            };
            let stays = is_same(path, &wanted) && directories.future(broker, &copy.at).is_none();
            if !stays && let Err(error) = alter(client, &copy, &wanted).await {
                let replica = format!("{partition}-{broker}");
                return Err(failed(format_args!(
                    "Failed to alter dir for {replica}: {error}"
                )));
            }
            text += &format!(
                "Successfully started moving log directory to {wanted} for replica {partition} \
                 with broker {broker} \n"
            );
        }
        print_text(&text)?;
        expected = missing;
        if !expected.is_empty() && began.elapsed() >= patience {
            let plural = if expected.len() == 1 { "" } else { "s" };
            let replicas = expected.keys();
            let replicas = replicas.map(|it| format!("{}-{}", name(&it.at), it.broker));
            let replicas: Vec<String> = replicas.collect();
            return tersely(&format!(
                "Timed out before log directory move{plural} could be started for: {}",
                replicas.join(",")
            ));
        }
        if !expected.is_empty() {
            sleep(LOOK_INTERVAL).await;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_compared_with_a_plan() {
        let at = |partition| ("t".to_owned(), partition);
        let place = |future: Option<&str>| ("/a".to_owned(), future.map(str::to_owned));
        let has = [(0, None), (1, None), (2, Some("/b"))];
        let has = BTreeMap::from(has.map(|(partition, future)| (at(partition), place(future))));
        let directories = Directories(BTreeMap::from([(4, has)]));
        let expected = [(4, 0, "/a/"), (4, 1, "/b"), (4, 2, "/b"), (5, 0, "/a")].map(
            |(broker, partition, path)| {
                let at = at(partition);
                (Copy { broker, at }, path.to_owned())
            },
        );
        let text = directories.compared(&BTreeMap::from(expected));
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines[0],
            "Reassignment of replica t-0-4 completed successfully."
        );
        assert!(lines[1].ends_with("is not being moved from log dir /a to /b."));
        assert!(lines[2].ends_with("t-2-4 is still in progress."));
        assert!(lines[3].contains("t-0 is not found in any live log dir on broker 5."));
    }
}
