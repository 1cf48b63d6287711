//! Which settings of a source's topic are set here. The effective ones count: a source whose
//! brokers keep records forever must not get this cluster's default retention.

use ottla_model::config::{Overrides, Scope, is_mirrored_setting};
use ottla_model::limits::BATCH_BYTES_MAX;

/// An effective setting of a topic at the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceSetting {
    pub name: String,
    pub value: String,
    /// Whether it is set for the topic itself.
    pub is_own: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FollowedSettings {
    pub set: Vec<(String, String)>,
    pub unset: Vec<String>,
    /// What does not carry over.
    pub notes: Vec<String>,
}

/// The changes for a topic with the settings `own`, in a cluster with those of `cluster`.
pub fn follow_settings(
    source: &[SourceSetting],
    own: &Overrides<'_>,
    cluster: &Overrides<'_>,
) -> FollowedSettings {
    let inherited = Scope::Topic.describe(&Overrides::new(), cluster);
    let mut followed = FollowedSettings::default();
    for setting in source {
        let (name, value) = (setting.name.as_str(), setting.value.as_str());
        followed.notes.extend(risk(name, value));
        let inherited = inherited.iter().find(|it| it.key.name == name);
        let inherited = inherited.filter(|_| is_mirrored_setting(name));
        let (Some(inherited), Ok(value)) = (inherited, Scope::Topic.check(name, value)) else {
            if setting.is_own || inherited.is_some() {
                followed.notes.push(format!("{name}={value} is not copied"));
            }
            continue;
        };
        let key = inherited.key;
        let is_needed = setting.is_own || key.printed(value) != key.printed(&inherited.value);
        match own.get(name) {
            None if !is_needed => {}
            Some(_) if !is_needed => followed.unset.push(name.to_owned()),
            Some(known) if *known == value => {}
            _ => followed.set.push((name.to_owned(), value.to_owned())),
        }
    }
    followed
}

/// What a setting tells of records that cannot be mirrored as they are.
fn risk(name: &str, value: &str) -> Option<String> {
    let is_old = |version: &str| {
        ["0.8", "0.9", "0.10"]
            .iter()
            .any(|it| version.starts_with(it))
    };
    let what = match name {
        "max.message.bytes" if value.parse().is_ok_and(|it: usize| it > BATCH_BYTES_MAX) => {
            "a batch above 100 MiB would stop the topic"
        }
        "message.format.version" if is_old(value) => {
            "a batch in a format before v2 would stop the topic"
        }
        "remote.storage.enable" if value == "true" => {
            "tiered records are copied to local disks; their size is unknown"
        }
        "unclean.leader.election.enable" if value == "true" => {
            "an unclean election at the source can stop the topic"
        }
        _ => return None,
    };
    Some(format!("{name}={value}: {what}"))
}
