//! Effects of a change on a topic's existing records that its user may not expect. Pure.

use std::collections::BTreeMap;

use ottla_model::config::{TopicConfig, shown_value};

use super::{Described, DescribedPartition};

/// Its change gets a warning, as does that of `remote.storage.enable`.
pub const CLEANUP_POLICY: &str = "cleanup.policy";

/// The state of a topic that the warnings depend on.
#[derive(Debug, Clone, PartialEq)]
pub struct State {
    /// The settings in effect, by name.
    pub configs: BTreeMap<String, String>,
    /// `None` if unknown.
    pub partitions: Option<usize>,
    /// Whether it holds records; true if unknown.
    pub has_records: bool,
}

impl Default for State {
    /// A topic about which nothing is known.
    fn default() -> State {
        State {
            configs: BTreeMap::new(),
            partitions: None,
            has_records: true,
        }
    }
}

impl From<Described> for State {
    fn from(topic: Described) -> State {
        let is_empty = |partition: &DescribedPartition| {
            let offsets = partition.start_offset.zip(partition.end_offset);
            offsets.is_some_and(|(start, end)| start >= end)
        };
        let configs = topic.configs.into_iter();
        State {
            partitions: Some(topic.partitions.len()),
            has_records: !topic.partitions.iter().all(is_empty),
            configs: configs.map(|config| (config.name, config.value)).collect(),
        }
    }
}

impl State {
    /// The state with these settings changed.
    pub fn changed(&self, set: &[(String, String)], unset: &[String]) -> State {
        let mut changed = self.clone();
        for name in unset {
            changed.configs.remove(name);
        }
        for (key, value) in set {
            changed.configs.insert(key.clone(), value.clone());
        }
        changed
    }

    fn config(&self) -> TopicConfig {
        let configs = self.configs.iter();
        TopicConfig::resolve(configs.map(|(name, value)| (name.as_str(), value.as_str())))
    }
}

/// The warnings for a change from one state to the other.
pub fn warnings(topic: &str, before: &State, after: &State) -> Vec<String> {
    let mut found = Vec::new();
    if !before.has_records {
        return found;
    }
    let (was, is) = (before.config(), after.config());
    if is.cleanup.compact && !was.cleanup.compact {
        found.push(format!(
            "compaction will delete the records of {topic} that have no key, and of each key all \
             but the last record"
        ));
    }
    if let Some(retention) = is.retention_ms
        && is.cleanup.delete
        && !was.cleanup.delete
    {
        let retention = shown_value("retention.ms", &retention.to_string());
        found.push(format!(
            "records of {topic} older than {retention} will be deleted (retention.ms)"
        ));
    }
    if was.is_tiered && !is.is_tiered {
        found.push(format!(
            "the records of {topic} that are only in the object store will be deleted"
        ));
    }
    if after.partitions > before.partitions {
        let kept = match is.cleanup.compact {
            true => "; compaction keeps the last record of a key in each partition",
            false => "",
        };
        found.push(format!(
            "new records of a key may go to another partition of {topic} than its earlier ones, \
             and order holds only within a partition{kept}"
        ));
    }
    found
}

/// The warnings for retention limits that a change lowers.
pub fn retention_warnings(topic: &str, before: &State, after: &State) -> Vec<String> {
    let limit = |state: &State, name: &str| state.configs.get(name)?.parse::<u64>().ok();
    let warning = |name: &str| {
        // A setting that is reset gets the cluster's default, which is not known here.
        if !after.configs.contains_key(name) {
            return before.configs.contains_key(name).then(|| {
                format!(
                    "records of {topic} beyond the cluster's default for {name} will be deleted"
                )
            });
        }
        let new =
            limit(after, name).filter(|new| limit(before, name).is_none_or(|old| *new < old))?;
        let new = shown_value(name, &new.to_string());
        Some(format!(
            "records of {topic} beyond {name}={new} will be deleted"
        ))
    };
    let deletes = before.has_records && after.config().cleanup.delete;
    let names = ["retention.ms", "retention.bytes"].into_iter();
    names.filter(|_| deletes).filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(policy: &str, partitions: usize) -> State {
        let policy = (CLEANUP_POLICY.to_owned(), policy.to_owned());
        State {
            configs: BTreeMap::from([policy]),
            partitions: Some(partitions),
            has_records: true,
        }
    }

    fn told(before: &State, after: &State) -> String {
        warnings("t", before, after).join("\n")
    }

    #[test]
    fn compacting_a_topic_warns_of_records_without_a_key() {
        let told_of = |before: &str, after: &str| told(&state(before, 1), &state(after, 1));
        assert!(told_of("delete", "compact").contains("no key"));
        assert!(told_of("delete", "compact,delete").contains("no key"));
        assert_eq!(told_of("compact", "compact"), "");
        assert_eq!(told_of("delete", "delete"), "");
        let pair = (CLEANUP_POLICY.to_owned(), "compact".to_owned());
        let unknown = State::default();
        let after = unknown.changed(&[pair], &[]);
        assert!(told(&unknown, &after).contains("no key"));
    }

    #[test]
    fn deleting_by_age_what_was_only_compacted_warns_of_old_records() {
        let compacted = state("compact", 1);
        let told = told(
            &compacted,
            &compacted.changed(&[], &[CLEANUP_POLICY.to_owned()]),
        );
        assert!(told.contains("older than 7d"), "{told}");
        let mut kept = state("delete", 1);
        kept.configs
            .insert("retention.ms".to_owned(), "-1".to_owned());
        assert_eq!(warnings("t", &compacted, &kept), Vec::<String>::new());
    }

    #[test]
    fn only_a_retention_that_may_be_lower_is_warned_of() {
        let with =
            |ms: &str| state("delete", 1).changed(&[("retention.ms".into(), ms.into())], &[]);
        for (old, new, count) in [("9", "8", 1), ("-1", "8", 1), ("8", "9", 0), ("8", "-1", 0)] {
            assert_eq!(retention_warnings("t", &with(old), &with(new)).len(), count);
        }
        assert_eq!(
            retention_warnings("t", &with("-1"), &state("delete", 1)).len(),
            1
        );
    }

    #[test]
    fn more_partitions_warn_of_keys_that_move() {
        let told_of = |policy: &str| told(&state(policy, 1), &state(policy, 2));
        assert!(told_of("delete").contains("order holds only within a partition"));
        assert!(told_of("compact").contains("last record of a key in each partition"));
        let unknown = State {
            partitions: None,
            ..state("delete", 1)
        };
        assert!(told(&unknown, &state("delete", 2)).contains("another partition"));
    }

    #[test]
    fn a_topic_without_records_has_nothing_to_lose() {
        let empty = State {
            has_records: false,
            ..state("delete", 1)
        };
        assert_eq!(
            warnings("t", &empty, &state("compact", 6)),
            Vec::<String>::new()
        );
    }
}
