//! The settings that a single broker can have while it runs: its own values of some cluster
//! settings, and its cordoned log directories.

use std::path::Path;

use super::Setting;
use super::cluster::{self, FOLLOWER_RATE, LOG_DIRS_RATE, REFILL_RATE};
use super::key::{ConfigKey, Kind, entries, key};

/// The log directories that get no new replicas.
pub const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";
/// Stored beside a broker's settings while [`CORDONED_LOG_DIRS`] covers all its directories.
/// Controllers do not know the directories. Clients can neither set nor see it.
pub const FULLY_CORDONED: &str = "ottla.fully.cordoned";
/// The limits by which Kafka's tools throttle a reassignment.
pub const THROTTLES: [&str; 3] = [REFILL_RATE, FOLLOWER_RATE, LOG_DIRS_RATE];

const ALL_DIRS: &str = "*";

pub(super) fn keys() -> impl Iterator<Item = ConfigKey> {
    let cordoned = key(
        CORDONED_LOG_DIRS,
        "",
        Kind::List,
        "The log directories that get no new replicas; `*` for all.",
    );
    let inherited = cluster::KEYS
        .iter()
        .filter(|it| it.is_per_broker || !it.has_effect);
    let inherited = inherited.map(|it| it.inherits(vec![(it.name, 1)].leak()));
    inherited.chain([cordoned])
}

/// Turns the settings of the cluster into those of a broker with these own ones. Kafka describes a
/// throttle only while it is set, and tools wait until it is gone.
pub fn with_own_settings(all: &mut Vec<Setting>, own: Vec<Setting>) {
    all.retain(|it| own.iter().all(|own| own.key.name != it.key.name));
    for mut setting in own {
        let is_throttle = THROTTLES.contains(&setting.key.name);
        setting
            .synonyms
            .retain(|it| it.source.is_some() || !is_throttle);
        if setting.source.is_some() || !is_throttle {
            all.push(setting);
        }
    }
    all.sort_by_key(|it| it.key.name);
}

/// A value of [`CORDONED_LOG_DIRS`].
#[derive(Debug, Clone, Copy)]
pub struct Cordoned<'a>(pub &'a str);

impl Cordoned<'_> {
    pub fn contains(self, dir: &Path) -> bool {
        entries(self.0.trim()).any(|it| it == ALL_DIRS || Path::new(it) == dir)
    }

    /// Whether it covers all of a broker's directories. Only that broker knows them, so any other
    /// passes `None`.
    ///
    /// # Errors
    /// If an entry is none of the directories, or cannot be checked.
    pub fn covers(self, dirs: Option<&[&Path]>) -> Result<bool, String> {
        let dirs = match (self.0.trim(), dirs) {
            ("", _) => return Ok(false),
            (ALL_DIRS, _) => return Ok(true),
            (_, Some(dirs)) => dirs,
            (_, None) => {
                return Err(format!(
                    "send {CORDONED_LOG_DIRS} to the broker that has the directories"
                ));
            }
        };
        match entries(self.0).find(|it| !dirs.contains(&Path::new(it))) {
            Some(unknown) => Err(format!(
                "{CORDONED_LOG_DIRS} has {unknown}, but the log directories are {dirs:?}"
            )),
            None => Ok(dirs.iter().all(|it| self.contains(it))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cordoned_directories_must_be_the_brokers() {
        let dirs = [Path::new("/a"), Path::new("/b")];
        for (value, covers) in [
            ("", Some(false)),
            ("*", Some(true)),
            ("/a", Some(false)),
            ("/b/, /a", Some(true)),
            ("/c", None),
            ("*,/a", None),
        ] {
            assert_eq!(Cordoned(value).covers(Some(&dirs)).ok(), covers, "{value}");
        }
        assert!(Cordoned("/a").covers(None).is_err());
    }
}
