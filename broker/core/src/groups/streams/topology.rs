//! The topology of a Kafka Streams application: whether it is valid, and which tasks and internal
//! topics it has. Partitions are counted as Kafka Streams itself does, so an application keeps its
//! internal topics when it changes its group protocol.

use std::collections::{BTreeMap, BTreeSet};

use ottla_model::TopicName;

use super::request::{Status, StatusCode};
use super::tasks::{Task, TaskCounts};
use crate::groups::limits::{RECORD_BYTES_MAX, member_bytes};
use crate::groups::partitions::insert;
use crate::groups::record::{Name, Partitions};
use crate::groups::request::Topics;

const SUBTOPOLOGIES_MAX: usize = 1_000;
const SUBTOPOLOGY_ID_BYTES_MAX: usize = 255;
/// Counts each mention of a topic.
const TOPICS_MAX: usize = 10_000;
/// Of all internal topics. More would exceed the memory that reading a record may take.
const CONFIGS_MAX: usize = 20_000;
pub(super) const TASKS_MAX: usize = 100_000;
/// How many topics a status names.
const TOPICS_NAMED: usize = 10;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Topology {
    pub epoch: i32,
    pub subtopologies: Vec<Subtopology>,
}

/// A part of a topology. It has one task for each partition of its largest input topic.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Subtopology {
    pub id: Name,
    pub source_topics: Vec<Name>,
    pub source_patterns: Vec<Name>,
    pub changelog_topics: Vec<InternalTopic>,
    pub repartition_sinks: Vec<Name>,
    pub repartition_sources: Vec<InternalTopic>,
    pub copartition_groups: Vec<CopartitionGroup>,
}

/// A repartition or changelog topic.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InternalTopic {
    pub name: Name,
    /// 0 if it follows from the topology.
    pub partitions: i32,
    /// 0 for the cluster's default.
    pub replication_factor: i16,
    pub configs: BTreeMap<Name, Name>,
}

/// Topics that must have the same number of partitions, as indexes into their subtopology's lists.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CopartitionGroup {
    pub source_topics: Vec<i16>,
    pub repartition_sources: Vec<i16>,
}

/// A topology whose topics all exist with the right partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Layout {
    pub tasks: TaskCounts,
    /// Of all source and internal topics.
    pub partitions: BTreeMap<Name, i32>,
}

/// Why a topology cannot run yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NotReady {
    pub status: Status,
    /// The topics to create, with their partitions.
    pub missing: Vec<InternalTopic>,
}

impl NotReady {
    fn new(code: StatusCode, detail: String) -> NotReady {
        let (status, missing) = (Status { code, detail }, Vec::new());
        NotReady { status, missing }
    }
}

fn wrongly_partitioned(detail: String) -> NotReady {
    NotReady::new(StatusCode::IncorrectlyPartitionedTopics, detail)
}

fn listed(names: impl ExactSizeIterator<Item = impl ToString>) -> String {
    let more = names.len().saturating_sub(TOPICS_NAMED);
    let named: Vec<_> = names.take(TOPICS_NAMED).map(|it| it.to_string()).collect();
    match more {
        0 => named.join(", "),
        _ => format!("{} and {more} more", named.join(", ")),
    }
}

fn picked<'a, T>(all: &'a [T], indexes: &'a [i16]) -> impl Iterator<Item = &'a T> {
    let indexes = indexes.iter().filter_map(|it| usize::try_from(*it).ok());
    indexes.filter_map(|it| all.get(it))
}

impl Subtopology {
    /// The topics that its tasks read.
    pub fn inputs(&self) -> impl Iterator<Item = &Name> {
        let repartitioned = self.repartition_sources.iter().map(|it| &it.name);
        self.source_topics.iter().chain(repartitioned)
    }

    fn internal_topics(&self) -> impl Iterator<Item = &InternalTopic> + Clone {
        (self.repartition_sources.iter()).chain(&self.changelog_topics)
    }

    fn topics(&self) -> impl Iterator<Item = &Name> {
        let changelogs = self.changelog_topics.iter().map(|it| &it.name);
        (self.inputs().chain(&self.repartition_sinks)).chain(changelogs)
    }

    fn check(&self) -> Result<(), String> {
        let id = &self.id;
        if id.len() > SUBTOPOLOGY_ID_BYTES_MAX {
            return Err(format!(
                "a subtopology's id exceeds {SUBTOPOLOGY_ID_BYTES_MAX} bytes"
            ));
        }
        for topic in self.topics() {
            let name = TopicName::new(&**topic).map_err(|it| format!("subtopology {id}: {it}"))?;
            if name.is_internal() {
                return Err(format!("subtopology {id} uses the internal topic {name}"));
            }
        }
        if self.inputs().next().is_none() {
            return Err(format!("subtopology {id} has no source topic"));
        }
        if let Some(it) = self.changelog_topics.iter().find(|it| it.partitions != 0) {
            return Err(format!(
                "changelog topic {} must leave its partitions open",
                it.name
            ));
        }
        if let Some(it) = self.repartition_sources.iter().find(|it| it.partitions < 0) {
            return Err(format!(
                "topic {} cannot have {} partitions",
                it.name, it.partitions
            ));
        }
        let is_whole = |it: &CopartitionGroup| {
            picked(&self.source_topics, &it.source_topics).count()
                + picked(&self.repartition_sources, &it.repartition_sources).count()
                == it.source_topics.len() + it.repartition_sources.len()
        };
        match self.copartition_groups.iter().all(is_whole) {
            true => Ok(()),
            false => Err(format!(
                "subtopology {id} co-partitions a topic that it does not read"
            )),
        }
    }

    /// Gives the repartition topics of a group the partitions of its source topics; without any,
    /// those of a topic that names its number, or else of the largest.
    fn copartition(
        &self,
        group: &CopartitionGroup,
        partitions: &mut BTreeMap<Name, i32>,
        topics: &dyn Topics,
    ) -> Result<(), NotReady> {
        let count = |name: &Name| {
            let existing = topics.by_name(name).map(|(_, count)| count);
            existing.or(partitions.get(name).copied()).unwrap_or(0)
        };
        let repartitioned = || picked(&self.repartition_sources, &group.repartition_sources);
        let fixed = repartitioned().filter(|it| it.partitions != 0);
        let fixed =
            picked(&self.source_topics, &group.source_topics).chain(fixed.map(|it| &it.name));
        let fixed: BTreeMap<_, _> = fixed.map(|name| (name, count(name))).collect();
        let first = fixed.values().next().copied();
        if fixed.values().any(|it| Some(*it) != first) {
            let counts = fixed.iter().map(|(name, it)| format!("{name} has {it}"));
            return Err(wrongly_partitioned(format!(
                "Co-partitioned topics need the same number of partitions: {}.",
                listed(counts)
            )));
        }
        let common = first.or_else(|| repartitioned().map(|it| count(&it.name)).max());
        for topic in repartitioned().filter(|it| it.partitions == 0) {
            partitions.insert(topic.name.clone(), common.unwrap_or(0));
        }
        Ok(())
    }
}

impl Topology {
    /// Orders the subtopologies by the numbers that Kafka Streams gives them: upstream first.
    pub fn new(epoch: i32, mut subtopologies: Vec<Subtopology>) -> Topology {
        subtopologies.sort_by_key(|it| (it.id.len(), it.id.clone()));
        Topology {
            epoch,
            subtopologies,
        }
    }

    /// Every topic that it names, some more than once.
    pub fn topics(&self) -> impl Iterator<Item = &Name> {
        self.subtopologies.iter().flat_map(Subtopology::topics)
    }

    pub(super) fn subtopology(&self, id: &str) -> Option<&Subtopology> {
        let found =
            (self.subtopologies).binary_search_by_key(&(id.len(), id), |it| (it.id.len(), &it.id));
        self.subtopologies.get(found.ok()?)
    }

    /// Why it could not run with any topics.
    pub(super) fn check(&self) -> Result<(), String> {
        let all = &self.subtopologies;
        let groups = all.iter().flat_map(|it| &it.copartition_groups);
        let copartitioned =
            groups.map(|it| 1 + it.source_topics.len() + it.repartition_sources.len());
        let configs = all.iter().flat_map(Subtopology::internal_topics);
        let configs = configs
            .flat_map(|it| &it.configs)
            .flat_map(|(key, value)| [key, value]);
        // The rest of a record is for ids and numbers.
        let bytes_max = RECORD_BYTES_MAX - (1 << 20);
        if all.len() > SUBTOPOLOGIES_MAX
            || self.topics().count().max(copartitioned.sum()) > TOPICS_MAX
            || configs.clone().count() > 2 * CONFIGS_MAX
            || member_bytes(self.topics().chain(configs), &[]) > bytes_max
        {
            return Err(format!(
                "a topology may have {SUBTOPOLOGIES_MAX} subtopologies, {TOPICS_MAX} topics, \
                 {CONFIGS_MAX} topic settings and {bytes_max} bytes"
            ));
        }
        all.iter().try_for_each(Subtopology::check)?;
        if let Some(twice) = all.windows(2).find(|it| it[0].id == it[1].id) {
            return Err(format!("two subtopologies have the id {}", twice[0].id));
        }
        let sources = all.iter().flat_map(|it| &it.source_topics);
        let derived = self.with_repartition_topics(sources.map(|it| (it.clone(), 1)).collect());
        let mut repartitioned = all.iter().flat_map(|it| &it.repartition_sources);
        match repartitioned.find(|it| !derived.contains_key(&it.name)) {
            Some(it) => Err(format!(
                "no source topic leads to repartition topic {}",
                it.name
            )),
            None => Ok(()),
        }
    }

    /// Adds the repartition topics to the partitions of the source topics. One that names no number
    /// gets that of the largest input of the subtopology that writes it.
    fn with_repartition_topics(&self, mut partitions: BTreeMap<Name, i32>) -> BTreeMap<Name, i32> {
        let repartitioned = self
            .subtopologies
            .iter()
            .flat_map(|it| &it.repartition_sources);
        let fixed = repartitioned.filter(|it| it.partitions != 0);
        partitions.extend(fixed.map(|it| (it.name.clone(), it.partitions)));
        let mut open: Vec<_> = self.subtopologies.iter().collect();
        loop {
            let before = open.len();
            open.retain(|it| {
                let known = it.inputs().filter_map(|name| partitions.get(name));
                let Some(largest) = known.max().copied() else {
                    return true;
                };
                for sink in &it.repartition_sinks {
                    partitions.entry(sink.clone()).or_insert(largest);
                }
                false
            });
            if open.len() == before {
                return partitions;
            }
        }
    }

    /// The tasks of a checked topology, with the topics as they are now.
    pub(super) fn layout(&self, topics: &dyn Topics) -> Result<Layout, NotReady> {
        let existing = |name: &Name| topics.by_name(name).map(|(_, count)| count);
        let all = &self.subtopologies;
        let sources = || all.iter().flat_map(|it| &it.source_topics);
        let missing: BTreeSet<_> = sources().filter(|it| existing(it).is_none()).collect();
        if !missing.is_empty() {
            let detail = format!("Source topics {} are missing.", listed(missing.iter()));
            return Err(NotReady::new(StatusCode::MissingSourceTopics, detail));
        }
        let sources = sources().filter_map(|it| Some((it.clone(), existing(it)?)));
        let mut partitions = self.with_repartition_topics(sources.collect());
        for it in all {
            let mut groups = it.copartition_groups.iter();
            groups.try_for_each(|group| it.copartition(group, &mut partitions, topics))?;
        }
        let mut tasks = TaskCounts::new();
        for it in all {
            let counts = it.inputs().filter_map(|name| partitions.get(name));
            let count = counts.max().copied().unwrap_or(0);
            tasks.insert(it.id.clone(), count);
            partitions.extend(
                it.changelog_topics
                    .iter()
                    .map(|it| (it.name.clone(), count)),
            );
        }
        let total: i64 = tasks.values().copied().map(i64::from).sum();
        if total > TASKS_MAX as i64 {
            let detail = format!("The topology has {total} tasks; the limit is {TASKS_MAX}.");
            return Err(wrongly_partitioned(detail));
        }
        let layout = Layout { tasks, partitions };
        self.check_internal_topics(&layout, topics)?;
        Ok(layout)
    }

    fn check_internal_topics(&self, layout: &Layout, topics: &dyn Topics) -> Result<(), NotReady> {
        let mut missing = BTreeMap::new();
        for topic in self
            .subtopologies
            .iter()
            .flat_map(Subtopology::internal_topics)
        {
            let (name, partitions) = (&topic.name, layout.partitions_of(&topic.name));
            match topics.by_name(name) {
                None => drop(missing.insert(
                    name,
                    InternalTopic {
                        partitions,
                        ..topic.clone()
                    },
                )),
                Some((_, count)) if count != partitions => {
                    return Err(wrongly_partitioned(format!(
                        "Internal topic {name} has {count} partitions, but needs {partitions}."
                    )));
                }
                Some(_) => {}
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        let detail = format!("Internal topics are missing: {}", listed(missing.keys()));
        Err(NotReady {
            missing: missing.into_values().collect(),
            ..NotReady::new(StatusCode::MissingInternalTopics, detail)
        })
    }

    /// The partitions that these tasks read.
    pub(super) fn partitions(&self, tasks: &BTreeSet<Task>, topics: &dyn Topics) -> Partitions {
        let mut partitions = Partitions::new();
        for (id, partition) in tasks {
            let inputs = self
                .subtopology(id)
                .into_iter()
                .flat_map(Subtopology::inputs);
            for (topic, count) in inputs.filter_map(|name| topics.by_name(name)) {
                if *partition < count {
                    insert(&mut partitions, topic, *partition);
                }
            }
        }
        partitions
    }
}

impl Layout {
    pub fn partitions_of(&self, topic: &str) -> i32 {
        self.partitions.get(topic).copied().unwrap_or(0)
    }
}
