//! Files that say which brokers are to have a partition, in the format of Kafka's tool. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Display};

use serde::{Deserialize, Serialize};

use crate::exit::{CommandError, CommandResult};

/// The directory of a replica for which any will do.
const ANY: &str = "any";
/// The version of the formats.
const VERSION: i64 = 1;

/// A partition: its topic and its index.
pub type At = (String, i32);

/// A partition as people read it.
pub fn name((topic, partition): &At) -> String {
    format!("{topic}-{partition}")
}

/// Partitions as people read them, in a list.
pub fn names<'p>(partitions: impl IntoIterator<Item = &'p At>) -> String {
    let names: Vec<String> = partitions.into_iter().map(name).collect();
    names.join(",")
}

/// A partition's replica on one broker. Replicas are ordered by broker.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Copy {
    pub broker: i32,
    pub at: At,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default = "first_version")]
    version: i64,
    #[serde(default)]
    partitions: Vec<Entry>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    log_dirs: Option<Vec<String>>,
    /// With these two, `ottla partition reassign plan` explains a move.
    #[serde(default, rename = "from", skip_serializing)]
    _from: Vec<i32>,
    #[serde(default, rename = "bytes", skip_serializing)]
    _bytes: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Topics {
    #[serde(default = "first_version")]
    version: i64,
    #[serde(default)]
    topics: Vec<NamedTopic>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NamedTopic {
    topic: String,
}

fn first_version() -> i64 {
    VERSION
}

fn check_version(version: i64) -> CommandResult {
    match version {
        VERSION => Ok(()),
        other => Err(CommandError::usage(format_args!(
            "Not supported version field value {other}"
        ))),
    }
}

/// Where partitions are to be.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// As in the file. The first replica is the preferred leader.
    pub partitions: Vec<(At, Vec<i32>)>,
    /// The directories of replicas that are to be in a certain one.
    pub directories: BTreeMap<Copy, String>,
}

impl Plan {
    /// Reads a file.
    pub fn parse(text: &str) -> CommandResult<Plan> {
        let file: File = serde_json::from_str(text).map_err(CommandError::usage)?;
        check_version(file.version)?;
        let mut plan = Plan::default();
        for entry in file.partitions {
            let at = (entry.topic, entry.partition);
            let directories = entry.log_dirs.unwrap_or_default();
            if !directories.is_empty() && directories.len() != entry.replicas.len() {
                return Err(CommandError::usage(format_args!(
                    "Size of replicas list {:?} is different from size of log dirs list [{}] for \
                     partition {}",
                    entry.replicas,
                    directories.join(", "),
                    name(&at)
                )));
            }
            for (broker, directory) in entry.replicas.iter().zip(directories) {
                if directory != ANY {
                    let (broker, at) = (*broker, at.clone());
                    plan.directories.insert(Copy { broker, at }, directory);
                }
            }
            plan.partitions.push((at, entry.replicas));
        }
        Ok(plan)
    }

    /// Refuses what cannot be executed.
    pub fn check(&self) -> CommandResult {
        let refuse = |reason: String| Err(CommandError::usage(reason));
        if self.partitions.is_empty() {
            return refuse("Partition reassignment list cannot be empty".to_owned());
        }
        if self.partitions.iter().any(|(_, it)| it.is_empty()) {
            return refuse("Partition replica list cannot be empty".to_owned());
        }
        let twice = duplicates(self.partitions.iter().map(|(at, _)| at));
        if !twice.is_empty() {
            return refuse(format!(
                "Partition reassignment contains duplicate topic partitions: {}",
                names(twice)
            ));
        }
        let twice = self.partitions.iter().filter_map(|(at, replicas)| {
            let twice = listed(&duplicates(replicas));
            let text = format!("{} contains multiple entries for {twice}", name(at));
            (!twice.is_empty()).then_some(text)
        });
        let twice: Vec<String> = twice.collect();
        match twice.is_empty() {
            true => Ok(()),
            false => refuse(format!(
                "Partition replica lists may not contain duplicate entries: {}",
                twice.join(". ")
            )),
        }
    }

    /// The partitions, in order.
    pub fn named(&self) -> BTreeSet<&At> {
        self.partitions.iter().map(|(at, _)| at).collect()
    }
}

/// Writes a file. `directory` knows where a replica is.
pub fn to_json<'d>(
    partitions: &BTreeMap<At, Vec<i32>>,
    directory: impl Fn(i32, &At) -> Option<&'d str>,
) -> String {
    let entry = |(at, replicas): (&At, &Vec<i32>)| {
        let directories = replicas
            .iter()
            .map(|broker| directory(*broker, at).unwrap_or(ANY).to_owned());
        Entry {
            topic: at.0.clone(),
            partition: at.1,
            replicas: replicas.clone(),
            log_dirs: Some(directories.collect()),
            ..Entry::default()
        }
    };
    let file = File {
        version: VERSION,
        partitions: partitions.iter().map(entry).collect(),
    };
    serde_json::to_string(&file).expect("texts and numbers are JSON")
}

/// The topics that a file names.
pub fn topics(text: &str) -> CommandResult<Vec<String>> {
    let file: Topics = serde_json::from_str(text).map_err(CommandError::usage)?;
    check_version(file.version)?;
    let topics: Vec<String> = file.topics.into_iter().map(|it| it.topic).collect();
    match duplicates(&topics) {
        twice if twice.is_empty() => Ok(topics),
        twice => Err(CommandError::usage(format_args!(
            "List of topics to reassign contains duplicate entries: [{}]",
            listed(&twice)
        ))),
    }
}

/// The brokers of `--broker-list`.
pub fn brokers(text: &str) -> CommandResult<Vec<i32>> {
    let ids = text.split(',').map(|id| {
        let wrong = |_| CommandError::usage(format_args!("For input string: \"{id}\""));
        id.parse().map_err(wrong)
    });
    let ids = ids.collect::<CommandResult<Vec<i32>>>()?;
    match duplicates(&ids) {
        twice if twice.is_empty() => Ok(ids),
        twice => Err(CommandError::usage(format_args!(
            "Broker list contains duplicate entries: [{}]",
            listed(&twice)
        ))),
    }
}

fn duplicates<T: Ord + Clone>(all: impl IntoIterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    let again = all.into_iter().filter(|it| !seen.insert(it.clone()));
    again.collect()
}

fn listed<T: Display + Debug>(all: &BTreeSet<T>) -> String {
    let texts: Vec<String> = all.iter().map(T::to_string).collect();
    texts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(partition: i32) -> At {
        ("t".to_owned(), partition)
    }

    #[test]
    fn what_is_written_is_read() {
        let partitions = BTreeMap::from([(at(0), vec![2, 1]), (at(10), vec![3])]);
        let known = |broker, _: &At| (broker == 2).then_some("/data");
        let text = to_json(&partitions, known);
        assert_eq!(
            text,
            "{\"version\":1,\"partitions\":[{\"topic\":\"t\",\"partition\":0,\"replicas\":[2,1],\
             \"log_dirs\":[\"/data\",\"any\"]},{\"topic\":\"t\",\"partition\":10,\"replicas\":[3],\
             \"log_dirs\":[\"any\"]}]}"
        );
        let plan = Plan::parse(&text).unwrap();
        assert_eq!(plan.partitions, partitions.into_iter().collect::<Vec<_>>());
        let copy = Copy {
            broker: 2,
            at: at(0),
        };
        assert_eq!(
            plan.directories,
            BTreeMap::from([(copy, "/data".to_owned())])
        );
    }

    #[test]
    fn a_plan_that_makes_no_sense_is_refused_with_its_fault() {
        let entry = |partition: i32, rest: &str| {
            format!("{{\"topic\":\"t\",\"partition\":{partition},\"replicas\":{rest}}}")
        };
        for (entries, fault) in [
            (vec![], "list cannot be empty"),
            (vec![entry(0, "[]")], "replica list cannot be empty"),
            (
                vec![entry(1, "[1]"), entry(1, "[2]")],
                "topic partitions: t-1",
            ),
            (
                vec![entry(1, "[4,4]")],
                "t-1 contains multiple entries for 4",
            ),
            (
                vec![entry(1, "[4],\"log_dirs\":[\"a\",\"b\"]")],
                "Size of replicas list [4]",
            ),
            (vec![entry(1, "[\"x\"]")], "invalid type"),
            (vec![entry(1, "[4],\"logdirs\":[]")], "unknown field"),
        ] {
            let text = format!("{{\"partitions\":[{}]}}", entries.join(","));
            let refused = Plan::parse(&text).and_then(|plan| plan.check());
            let refused = refused.unwrap_err().to_string();
            assert!(refused.contains(fault), "{refused}");
        }
        let newer = Plan::parse("{\"version\":2}").unwrap_err().to_string();
        assert_eq!(newer, "Not supported version field value 2");
    }

    #[test]
    fn topics_and_brokers_are_named_once() {
        let named = topics("{\"topics\":[{\"topic\":\"b\"},{\"topic\":\"a\"}]}").unwrap();
        assert_eq!(named, ["b", "a"]);
        assert_eq!(brokers("4,5").unwrap(), [4, 5]);
        let refused = |text| brokers(text).unwrap_err().to_string();
        assert_eq!(
            refused("4,5,4"),
            "Broker list contains duplicate entries: [4]"
        );
        assert_eq!(refused("4,x"), "For input string: \"x\"");
    }
}
