//! What a broker remembers of its log directories, outside of them: which it has used, what waits
//! for one that is offline, and which replicas move. Pure. A broker that never had `log.dirs` has
//! no ledger.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use ottla_model::checksum::crc32c;
use ottla_model::{DirectoryId, NodeId, TopicIdPartition};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A partition, as the name of its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Log(pub TopicIdPartition);

impl From<Log> for String {
    fn from(log: Log) -> String {
        log.0.to_string()
    }
}

impl TryFrom<String> for Log {
    type Error = String;

    fn try_from(name: String) -> Result<Log, String> {
        name.parse().map(Log).map_err(|_| name)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ledger {
    /// The directories besides the data directory that may hold replicas.
    pub dirs: Vec<Known>,
    /// Where replicas are to move.
    pub moves: BTreeMap<Log, DirectoryId>,
    /// Logs that are not the replica: the target of a move, and after it the source.
    pub spare_copies: BTreeSet<(Log, DirectoryId)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Known {
    pub id: DirectoryId,
    pub path: PathBuf,
    /// Rises with each start. A directory with a lower one is an older copy.
    pub generation: u64,
    /// Set when the controllers know that the directory is offline: the partitions that have no
    /// other complete replica and wait for it. Its other logs are outdated from then on.
    pub awaited: Option<BTreeSet<Log>>,
}

/// The file by which a log directory is recognised, wherever it is mounted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Marker {
    pub node_id: NodeId,
    pub id: DirectoryId,
    pub generation: u64,
}

/// What a start finds at the path of a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    Marked(Marker),
    /// A store without a valid marker.
    Unmarked,
    Empty,
    Unreadable(String),
}

/// What a start does with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Open(DirectoryId),
    Offline(Option<DirectoryId>, String),
    Create,
    /// Its logs may be older than what this broker has acknowledged, so they are set aside.
    Replace,
}

impl Ledger {
    pub fn known(&self, id: DirectoryId) -> Option<&Known> {
        self.dirs.iter().find(|it| it.id == id)
    }

    pub fn awaits(&self, id: TopicIdPartition) -> bool {
        let mut awaited = self.dirs.iter().filter_map(|it| it.awaited.as_ref());
        awaited.any(|it| it.contains(&Log(id)))
    }

    /// The partitions that wait for one of these directories.
    pub fn awaited(&self, of: impl Fn(DirectoryId) -> bool) -> BTreeSet<TopicIdPartition> {
        let dirs = self.dirs.iter().filter(|it| of(it.id));
        let all = dirs.flat_map(|it| &it.awaited).flatten();
        all.map(|it| it.0).collect()
    }

    pub fn stop_awaiting(&mut self, has_ended: impl Fn(TopicIdPartition) -> bool) {
        for awaited in self.dirs.iter_mut().flat_map(|it| &mut it.awaited) {
            awaited.retain(|it| !has_ended(it.0));
        }
    }

    /// Forgets directories, and all that refers to them.
    pub fn forget(&mut self, is_gone: impl Fn(DirectoryId) -> bool) {
        self.dirs.retain(|it| !is_gone(it.id));
        self.moves.retain(|_, to| !is_gone(*to));
        self.spare_copies.retain(|(_, at)| !is_gone(*at));
    }

    /// Decides about each of the configured directories.
    pub fn verdicts(&self, found: &[(PathBuf, Found)]) -> Vec<Verdict> {
        let current = |found: &Found| match found {
            Found::Marked(marker) => self
                .known(marker.id)
                .filter(|it| it.generation <= marker.generation),
            _ => None,
        };
        let is_here = |known: &Known| found.iter().any(|(_, it)| current(it) == Some(known));
        let verdict = |(path, found): &(PathBuf, Found)| {
            // Disks may have swapped their mount points.
            let missing = self.dirs.iter().find(|it| it.path == *path && !is_here(it));
            let is_needed = |it: &&Known| it.awaited.as_ref().is_none_or(|it| !it.is_empty());
            match (found, current(found), missing.filter(is_needed)) {
                (_, Some(known), _) => Verdict::Open(known.id),
                (Found::Unreadable(why), ..) => {
                    Verdict::Offline(missing.map(|it| it.id), why.clone())
                }
                (Found::Empty, _, Some(known)) => {
                    let why = "it held replicas and is empty now; is its disk mounted?";
                    Verdict::Offline(Some(known.id), why.to_owned())
                }
                (Found::Empty, ..) => Verdict::Create,
                (Found::Marked(_) | Found::Unmarked, ..) => Verdict::Replace,
            }
        };
        found.iter().map(verdict).collect()
    }
}

/// A line of JSON, and a line with its checksum.
pub fn encode(value: &impl Serialize) -> std::io::Result<Vec<u8>> {
    let json = serde_json::to_string(value)?;
    Ok(format!("{json}\n{:08x}\n", crc32c(json.as_bytes())).into_bytes())
}

/// `None` if the bytes are corrupt.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (json, checksum) = std::str::from_utf8(bytes).ok()?.split_once('\n')?;
    let is_intact = checksum == format!("{:08x}\n", crc32c(json.as_bytes()));
    is_intact.then(|| serde_json::from_str(json).ok())?
}

#[cfg(test)]
mod tests {
    use ottla_model::PartitionIndex;

    use super::*;
    use crate::fixture::TOPIC;

    const LOG: Log = Log(TopicIdPartition::new(TOPIC, PartitionIndex(3)));

    fn id(number: u128) -> DirectoryId {
        DirectoryId::from_random(number)
    }

    fn ledger(awaited: Option<&[Log]>) -> Ledger {
        let known = Known {
            id: id(1),
            path: "/a".into(),
            generation: 5,
            awaited: awaited.map(|it| it.iter().copied().collect()),
        };
        Ledger {
            dirs: vec![known],
            moves: BTreeMap::from([(LOG, id(1))]),
            spare_copies: BTreeSet::from([(LOG, id(1))]),
        }
    }

    fn marked(number: u128, generation: u64) -> Found {
        Found::Marked(Marker {
            node_id: NodeId(1),
            id: id(number),
            generation,
        })
    }

    #[test]
    fn only_the_directory_that_was_last_used_is_opened() {
        let verdict = |found| ledger(None).verdicts(&[("/a".into(), found)]).remove(0);
        assert_eq!(verdict(marked(1, 5)), Verdict::Open(id(1)));
        assert_eq!(verdict(marked(1, 6)), Verdict::Open(id(1)));
        for other in [marked(1, 4), marked(2, 5), Found::Unmarked] {
            assert_eq!(verdict(other), Verdict::Replace);
        }
    }

    #[test]
    fn an_empty_directory_is_used_only_when_nothing_waits_for_the_old_one() {
        let is_created =
            |awaited| ledger(awaited).verdicts(&[("/a".into(), Found::Empty)]) == [Verdict::Create];
        assert!(!is_created(None) && !is_created(Some(&[LOG])) && is_created(Some(&[])));
    }

    #[test]
    fn a_disk_is_recognised_at_another_mount_point() {
        let found = [("/a".into(), Found::Empty), ("/b".into(), marked(1, 5))];
        let verdicts = ledger(None).verdicts(&found);
        assert_eq!(verdicts, [Verdict::Create, Verdict::Open(id(1))]);
    }

    #[test]
    fn every_changed_byte_of_a_file_is_noticed() {
        let ledger = ledger(Some(&[LOG]));
        let bytes = encode(&ledger).unwrap();
        assert_eq!(decode(&bytes), Some(ledger));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!(decode::<Ledger>(&changed), None, "{at}");
        }
    }
}
