//! What settings belong to, and where the value in effect comes from.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use super::key::ConfigKey;
use super::{cluster, group, mirror, topic};

/// The values that were set for a topic, a group or the cluster, by name.
pub type Overrides<'a> = BTreeMap<&'a str, &'a str>;

/// What a setting belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Topic,
    Group,
    Mirror,
    Cluster,
    /// A single broker.
    Broker,
}

/// A setting was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("there is no {scope} setting '{name}'; known are: {}", scope.known_names())]
    UnknownName { scope: Scope, name: String },
    #[error("the {scope} setting {name} cannot be '{value}': expected {expected}")]
    BadValue {
        scope: Scope,
        name: &'static str,
        value: String,
        expected: String,
    },
}

/// A setting with its value in effect.
#[derive(Debug, Clone)]
pub struct Setting {
    pub key: &'static ConfigKey,
    pub value: String,
    /// Where the value was set; `None` for the built-in default.
    pub source: Option<Scope>,
    /// All values that apply, by precedence (KIP-226).
    pub synonyms: Vec<Synonym>,
}

/// A value that applies to a setting, under the name and in the unit in which it was given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synonym {
    pub name: &'static str,
    pub value: String,
    pub source: Option<Scope>,
}

fn sorted(keys: impl Iterator<Item = ConfigKey>) -> Vec<ConfigKey> {
    let mut keys: Vec<_> = keys.collect();
    keys.sort_by_key(|key| key.name);
    keys
}

impl Scope {
    /// All settings, by name.
    pub fn keys(self) -> &'static [ConfigKey] {
        type Keys = LazyLock<Vec<ConfigKey>>;
        static TOPIC: Keys = LazyLock::new(|| sorted(topic::KEYS.iter().copied()));
        static GROUP: Keys = LazyLock::new(|| sorted(group::KEYS.iter().copied()));
        static MIRROR: Keys = LazyLock::new(|| sorted(mirror::KEYS.iter().copied()));
        static BROKER: Keys = LazyLock::new(|| sorted(super::broker::keys()));
        static CLUSTER: Keys = LazyLock::new(|| {
            let heirs = topic::KEYS.iter().chain(group::KEYS);
            let defaults = heirs.flat_map(ConfigKey::cluster_keys);
            sorted(
                cluster::KEYS
                    .iter()
                    .chain(group::BOUNDS)
                    .copied()
                    .chain(defaults),
            )
        });
        match self {
            Scope::Topic => &TOPIC,
            Scope::Group => &GROUP,
            Scope::Mirror => &MIRROR,
            Scope::Broker => &BROKER,
            Scope::Cluster => &CLUSTER,
        }
    }

    /// The setting of this name.
    pub fn key(self, name: &str) -> Result<&'static ConfigKey, ConfigError> {
        let keys = self.keys();
        match keys.binary_search_by_key(&name, |key| key.name) {
            Ok(at) => Ok(&keys[at]),
            Err(_) => Err(ConfigError::UnknownName {
                scope: self,
                name: name.to_owned(),
            }),
        }
    }

    fn known_names(self) -> String {
        let names: Vec<_> = self.keys().iter().map(|key| key.name).collect();
        names.join(", ")
    }

    /// Checks the name and the value of a setting. Returns the value as it is stored.
    pub fn check<'v>(self, name: &str, value: &'v str) -> Result<&'v str, ConfigError> {
        let key = self.key(name)?;
        key.accepted(value).ok_or_else(|| ConfigError::BadValue {
            scope: self,
            name: key.name,
            value: value.to_owned(),
            expected: key.expected(),
        })
    }

    /// The values that were set for a setting, by precedence, each with its name, the factor of its
    /// unit and its source. Values that this version does not accept are ignored.
    fn given<'v>(
        self,
        key: &ConfigKey,
        own: &Overrides<'v>,
        cluster: &Overrides<'v>,
    ) -> impl Iterator<Item = (&'static str, &'v str, i64, Scope)> {
        let own = own.get(key.name).and_then(|value| key.accepted(value));
        let inherited = key.cluster_names.iter().filter_map(|(name, factor)| {
            let value = Scope::Cluster.check(name, cluster.get(name)?).ok()?;
            Some((*name, value, *factor, Scope::Cluster))
        });
        let own = own.map(|value| (key.name, value, 1, self));
        own.into_iter().chain(inherited)
    }

    /// The value in effect, and where it was set.
    pub(super) fn in_effect<'v>(
        self,
        key: &ConfigKey,
        own: &Overrides<'v>,
        cluster: &Overrides<'v>,
    ) -> (Cow<'v, str>, Option<Scope>) {
        let Some((_, value, factor, source)) = self.given(key, own, cluster).next() else {
            return (key.default.into(), None);
        };
        let value = match value.parse::<i64>() {
            // -1 turns a limit off in any unit.
            Ok(number) if factor > 1 && number > 0 => (number * factor).to_string().into(),
            _ => value.into(),
        };
        (value, Some(source))
    }

    /// All settings of something with these own values, in a cluster with those.
    pub fn describe(self, own: &Overrides<'_>, cluster: &Overrides<'_>) -> Vec<Setting> {
        let describe = |key: &'static ConfigKey| {
            let (value, source) = self.in_effect(key, own, cluster);
            let given = self.given(key, own, cluster);
            let given = given.map(|(name, value, _, source)| (name, value, Some(source)));
            // Kafka names a default where the first of its broker settings has it, or one is set.
            let default = match (self, key.cluster_names) {
                (Scope::Cluster, _) => Some(key.name),
                (_, [(name, _)]) => Some(*name),
                (_, names @ [.., (last, _)])
                    if names.iter().any(|it| cluster.contains_key(it.0)) =>
                {
                    Some(*last)
                }
                _ => None,
            };
            let default = default.and_then(|name| Scope::Cluster.key(name).ok());
            let default = default.filter(|it| !it.default.is_empty());
            let all = given.chain(default.map(|it| (it.name, it.default, None)));
            let synonyms = all.map(|(name, value, source)| Synonym {
                name,
                value: value.to_owned(),
                source,
            });
            Setting {
                key,
                value: value.into_owned(),
                source,
                synonyms: synonyms.collect(),
            }
        };
        self.keys().iter().map(describe).collect()
    }
}

impl Setting {
    /// The setting with a default that depends on the topic or the cluster.
    #[must_use]
    pub fn with_default(mut self, default: usize) -> Setting {
        let value = default.to_string();
        if self.source.is_none() {
            self.value.clone_from(&value);
        }
        self.synonyms.push(Synonym {
            name: self.key.name,
            value,
            source: None,
        });
        self
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Scope::Topic => "topic",
            Scope::Group => "group",
            Scope::Mirror => "mirror",
            Scope::Broker => "broker",
            Scope::Cluster => "cluster",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Scope; 4] = [Scope::Topic, Scope::Group, Scope::Mirror, Scope::Cluster];

    fn retention(own: &[(&str, &str)], cluster: &[(&str, &str)]) -> Setting {
        let (own, cluster) = (own.iter().copied(), cluster.iter().copied());
        let mut all = Scope::Topic.describe(&own.collect(), &cluster.collect());
        all.retain(|it| it.key.name == "retention.ms");
        all.remove(0)
    }

    #[test]
    fn names_are_unique_and_defaults_are_permitted() {
        for scope in ALL {
            assert!(scope.keys().is_sorted_by(|a, b| a.name < b.name), "{scope}");
            for key in scope.keys().iter().filter(|key| !key.default.is_empty()) {
                assert_eq!(scope.check(key.name, key.default), Ok(key.default));
            }
        }
        let hours = Scope::Cluster.key("log.retention.hours").unwrap();
        assert_eq!(hours.default, "168");
    }

    #[test]
    fn a_topic_goes_before_the_cluster_and_a_small_unit_before_a_large_one() {
        let hours = ("log.retention.hours", "3");
        let minutes = ("log.retention.minutes", "2");
        let of = |own, cluster| {
            let setting = retention(own, cluster);
            (setting.value, setting.source)
        };
        assert_eq!(of(&[], &[]), ("604800000".to_owned(), None));
        let inherited = |value: &str| (value.to_owned(), Some(Scope::Cluster));
        assert_eq!(
            of(&[], &[("log.retention.hours", "3")]),
            inherited("10800000")
        );
        assert_eq!(of(&[], &[("log.retention.hours", "-1")]), inherited("-1"));
        assert_eq!(retention(&[], &[hours, minutes]).value, "120000");
        let all = retention(&[("retention.ms", "5")], &[hours, minutes]);
        assert_eq!((&*all.value, all.source), ("5", Some(Scope::Topic)));
        let synonyms: Vec<_> = all
            .synonyms
            .iter()
            .map(|it| (it.name, &*it.value))
            .collect();
        assert_eq!(
            synonyms,
            [("retention.ms", "5"), minutes, hours, (hours.0, "168")]
        );
    }

    #[test]
    fn values_are_read_and_printed_as_by_kafka() {
        for (name, given, printed) in [
            ("preallocate", " TRUE ", "true"),
            ("retention.ms", " +60", "60"),
            ("retention.bytes", "-2", "-2"),
            ("cleanup.policy", "compact, delete", "compact,delete"),
            ("cleanup.policy", "", ""),
            ("min.cleanable.dirty.ratio", "1", "1.0"),
            ("leader.replication.throttled.replicas", "*", "*"),
        ] {
            let stored = Scope::Topic.check(name, given).unwrap();
            let key = Scope::Topic.key(name).unwrap();
            assert_eq!(key.printed(stored).unwrap(), printed);
        }
    }

    #[test]
    fn a_refusal_says_what_is_expected() {
        for (scope, name, value, hint) in [
            (Scope::Topic, "retention.hours", "1", "retention.ms"),
            (Scope::Topic, "retention.ms", "soon", "whole number"),
            (Scope::Topic, "segment.bytes", "1", "1024"),
            (Scope::Topic, "cleanup.policy", "compress", "compact,delete"),
            (Scope::Topic, "cleanup.policy", "compact,", "compact,delete"),
            (Scope::Topic, "min.cleanable.dirty.ratio", "1.5", "0 to 1"),
            (Scope::Topic, "min.cleanable.dirty.ratio", "NaN", "0 to 1"),
            (
                Scope::Topic,
                "remote.storage.enable",
                "yes",
                "true or false",
            ),
            (Scope::Cluster, "num.partition", "1", "num.partitions"),
            (Scope::Cluster, "num.partitions", "0", "whole number from 1"),
            (Scope::Cluster, "log.roll.hours", "2147483648", "2147483647"),
        ] {
            let refused = scope.check(name, value).unwrap_err().to_string();
            assert!(refused.contains(hint), "{refused}");
        }
    }

    #[test]
    fn a_setting_without_effect_says_so() {
        for key in ALL.iter().flat_map(|scope| scope.keys()) {
            assert_eq!(key.documentation().contains("No effect"), !key.has_effect);
        }
    }
}
