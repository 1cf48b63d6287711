//! The declaration of one setting: its type, default and permitted values.

use std::borrow::Cow;
use std::net::IpAddr;

use super::OffsetReset;
use crate::TopicName;

/// A setting and its documentation.
#[derive(Debug, Clone, Copy)]
pub struct ConfigKey {
    pub name: &'static str,
    /// The built-in default, as text. Empty if there is none, or if it depends on the topic or the
    /// cluster.
    pub default: &'static str,
    /// What an empty default stands for.
    pub default_in_words: &'static str,
    /// False for a tuning knob of Kafka's that is stored and described, and nothing else.
    pub has_effect: bool,
    /// The cluster settings that give it a default. The first one that is set wins.
    pub(super) cluster_names: &'static [ClusterName],
    /// For such a cluster setting, the setting whose default it is.
    pub default_of: Option<&'static str>,
    doc: &'static str,
    pub(super) kind: Kind,
    /// Whether a single broker may have its own value of this cluster setting.
    pub(super) is_per_broker: bool,
    /// Whether Kafka's configuration files cannot set it, as in Kafka.
    pub is_dynamic_only: bool,
}

/// A name in the cluster's settings, and the factor from its unit to that of the setting.
pub(super) type ClusterName = (&'static str, i64);

/// The type of a setting's value, in Kafka's words.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigType {
    Boolean,
    Text,
    Int,
    Long,
    Double,
    List,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Integer {
        min: i64,
        max: i64,
    },
    Boolean,
    OneOf(&'static [&'static str]),
    /// A number from 0 to 1.
    Ratio,
    /// Any of these, separated by commas.
    ListOf(&'static [&'static str]),
    List,
    Text,
    /// Milliseconds: -1 for none, or at least a second.
    Timeout,
    /// `address:count`, separated by commas.
    AddressLimits,
    /// See [`OffsetReset`].
    OffsetReset,
    /// A topic whose name does not begin with `__`, or nothing.
    OptionalTopic,
}

pub(super) const fn between(min: i64, max: i64) -> Kind {
    Kind::Integer { min, max }
}

pub(super) const fn int_from(min: i64) -> Kind {
    between(min, i32::MAX as i64)
}

pub(super) const fn long_from(min: i64) -> Kind {
    between(min, i64::MAX)
}

/// Declares a setting.
pub(super) const fn key(
    name: &'static str,
    default: &'static str,
    kind: Kind,
    doc: &'static str,
) -> ConfigKey {
    ConfigKey {
        name,
        default,
        default_in_words: "none",
        has_effect: true,
        cluster_names: &[],
        default_of: None,
        doc,
        kind,
        is_per_broker: false,
        is_dynamic_only: false,
    }
}

/// The entries of a list.
pub(super) fn entries(value: &str) -> impl Iterator<Item = &str> {
    let entries = value.split(',').map(str::trim);
    entries.filter(|_| !value.is_empty())
}

pub(super) fn address_limit(entry: &str) -> Option<(IpAddr, usize)> {
    let (address, count) = entry.rsplit_once(':')?;
    let address: IpAddr = address.trim_matches(['[', ']']).parse().ok()?;
    Some((address.to_canonical(), count.parse().ok()?))
}

impl ConfigKey {
    pub(super) const fn inherits(mut self, names: &'static [ClusterName]) -> ConfigKey {
        self.cluster_names = names;
        self
    }

    pub(super) const fn by_default(mut self, words: &'static str) -> ConfigKey {
        self.default_in_words = words;
        self
    }

    pub(super) const fn per_broker(mut self) -> ConfigKey {
        self.is_per_broker = true;
        self
    }

    pub(super) const fn dynamic_only(mut self) -> ConfigKey {
        self.is_dynamic_only = true;
        self
    }

    pub(super) const fn without_effect(mut self) -> ConfigKey {
        self.has_effect = false;
        self
    }

    /// The cluster settings that give this one a default. As in Kafka, the last of them has the
    /// built-in default.
    pub(super) fn cluster_keys(&'static self) -> impl Iterator<Item = ConfigKey> {
        let last = self.cluster_names.last();
        self.cluster_names.iter().map(move |it @ (name, factor)| {
            let in_larger_unit = |ms: i64| &*(ms / factor).to_string().leak();
            let (kind, default) = match (self.kind, self.default.parse()) {
                (Kind::Integer { min, .. }, Ok(ms)) if *factor > 1 => {
                    (int_from(min), in_larger_unit(ms))
                }
                _ => (self.kind, self.default),
            };
            ConfigKey {
                name,
                default: if Some(it) == last { default } else { "" },
                cluster_names: &[],
                default_of: Some(self.name),
                kind,
                ..*self
            }
        })
    }

    /// The names of the cluster settings that give this one a default, by precedence.
    pub fn inherited_from(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.cluster_names.iter().map(|(name, _)| *name)
    }

    /// For a setting without effect, the reason.
    pub fn why_no_effect(&self) -> &'static str {
        self.doc.trim_end_matches('.')
    }

    pub fn documentation(&self) -> String {
        match (self.default_of, self.has_effect) {
            (None, true) => self.doc.to_owned(),
            (None, false) => format!("No effect: {}", self.doc),
            (Some(name), true) => format!("The default of {name}."),
            (Some(name), false) => format!("The default of {name}. No effect: {}", self.doc),
        }
    }

    pub fn config_type(&self) -> ConfigType {
        match self.kind {
            Kind::Integer { max, .. } if max <= i64::from(i32::MAX) => ConfigType::Int,
            Kind::Integer { .. } | Kind::Timeout => ConfigType::Long,
            Kind::Boolean => ConfigType::Boolean,
            Kind::OneOf(_)
            | Kind::AddressLimits
            | Kind::Text
            | Kind::OffsetReset
            | Kind::OptionalTopic => ConfigType::Text,
            Kind::Ratio => ConfigType::Double,
            Kind::ListOf(_) | Kind::List => ConfigType::List,
        }
    }

    /// The permitted values, in words.
    pub fn expected(&self) -> String {
        match self.kind {
            Kind::Integer { min: i64::MIN, .. } => "a whole number".to_owned(),
            Kind::Integer { min, max } => format!("a whole number from {min} to {max}"),
            Kind::Boolean => "true or false".to_owned(),
            Kind::OneOf(allowed) => allowed.join(" or "),
            Kind::Ratio => "a number from 0 to 1".to_owned(),
            Kind::ListOf(allowed) => format!("{} or {}", allowed.join(", "), allowed.join(",")),
            Kind::List => "a list".to_owned(),
            Kind::Text => "text".to_owned(),
            Kind::Timeout => "-1, or a whole number from 1000".to_owned(),
            Kind::AddressLimits => "a list of IP:count".to_owned(),
            Kind::OffsetReset => "latest, earliest, or such as by_duration:PT1H".to_owned(),
            Kind::OptionalTopic => "a topic name that does not begin with __".to_owned(),
        }
    }

    /// The value as it is stored, if it is permitted. As in Kafka, blanks around it and the case of
    /// a boolean do not matter.
    pub(super) fn accepted<'v>(&self, value: &'v str) -> Option<&'v str> {
        let value = value.trim();
        let spelt = |word: &&str| value.eq_ignore_ascii_case(word);
        let is_permitted = match self.kind {
            Kind::Boolean => return ["true", "false"].into_iter().find(spelt),
            Kind::Integer { min, max } => value.parse().is_ok_and(|it| (min..=max).contains(&it)),
            Kind::OneOf(allowed) => allowed.contains(&value),
            Kind::Ratio => value
                .parse::<f64>()
                .is_ok_and(|it| (0.0..=1.0).contains(&it)),
            Kind::ListOf(allowed) => entries(value).all(|entry| allowed.contains(&entry)),
            Kind::List | Kind::Text => true,
            Kind::Timeout => value.parse().is_ok_and(|it: i64| it == -1 || it >= 1_000),
            Kind::AddressLimits => entries(value).all(|it| address_limit(it).is_some()),
            Kind::OffsetReset => OffsetReset::parse(value).is_some(),
            Kind::OptionalTopic => {
                value.is_empty() || (TopicName::new(value).is_ok() && !value.starts_with("__"))
            }
        };
        is_permitted.then_some(value)
    }

    /// A stored value as Kafka prints it; `None` for null.
    pub fn printed<'v>(&self, value: &'v str) -> Option<Cow<'v, str>> {
        let printed = match self.kind {
            Kind::ListOf(_) | Kind::List => Some(entries(value).collect::<Vec<_>>().join(",")),
            Kind::OptionalTopic => None,
            _ if value.is_empty() => return None,
            Kind::Integer { .. } | Kind::Timeout => {
                value.parse().ok().map(|it: i64| it.to_string())
            }
            Kind::Ratio => value.parse().ok().map(|it: f64| format!("{it:?}")),
            Kind::Boolean
            | Kind::OneOf(_)
            | Kind::AddressLimits
            | Kind::Text
            | Kind::OffsetReset => None,
        };
        Some(printed.map_or(value.into(), Cow::Owned))
    }
}
