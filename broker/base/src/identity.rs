//! The identity file of a broker's directory: written once, and checked at every start.

use std::io::IoSlice;
use std::path::{Path, PathBuf};

use ottla_log::disk::{Disk, OpenMode, is_want_of_room};
use ottla_model::{BrokerEpoch, ClusterId, DirectoryId, NodeId};
use serde::{Deserialize, Serialize};

/// The file in a broker's directory.
const IDENTITY_FILE: &str = "identity.json";
/// The version of the directory's layout. It rises when older versions could not read the
/// directory.
const FORMAT_VERSION: u32 = 2;

/// The contents of the file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BrokerIdentity {
    pub format_version: u32,
    pub node_id: NodeId,
    pub directory_id: DirectoryId,
    /// `None` until the broker has first received its cluster's metadata.
    pub cluster_id: Option<ClusterId>,
    /// The last broker epoch that was granted. It is written before the broker does anything under
    /// it, so that an older copy of the directory can be detected. `None` before the first
    /// registration, and before the next one if the file has format version 1, which does not
    /// record it.
    #[serde(default)]
    pub last_broker_epoch: Option<BrokerEpoch>,
}

/// Why a directory cannot be used by this broker.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("cannot use {}", path.display())]
    Io {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error(
        "{} is missing, but the directory contains a broker's data; restore the file, or empty the \
         directory to copy its data from the other replicas", path.display()
    )]
    Missing { path: PathBuf },
    #[error(
        "{} is corrupt ({reason}); restore it, or empty the directory to copy its data from the \
         other replicas", path.display()
    )]
    Damaged { path: PathBuf, reason: String },
    #[error(
        "{} belongs to node {found}, but this node is {wanted}; correct node.id or data_dir",
        path.display()
    )]
    OtherNode {
        path: PathBuf,
        found: NodeId,
        wanted: NodeId,
    },
    #[error(
        "{} has format version {found}, but this program supports versions up to {FORMAT_VERSION}; \
         use a newer version of ottla",
        path.display()
    )]
    Format { path: PathBuf, found: u32 },
}

impl BrokerIdentity {
    /// Reads the identity of a directory. A new directory gets one, made from the caller's random
    /// number.
    pub fn open(
        disk: &dyn Disk,
        dir: &Path,
        node: NodeId,
        random: u128,
    ) -> Result<BrokerIdentity, IdentityError> {
        let path = dir.join(IDENTITY_FILE);
        let io = |source| IdentityError::Io {
            path: path.clone(),
            source,
        };
        disk.create_synced_path(dir)
            .map_err(|source| IdentityError::Io {
                path: dir.to_path_buf(),
                source,
            })?;
        let bytes = match disk.read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                // With a new identity, old data would count as an up-to-date replica's.
                let entries = disk.list(dir).map_err(io)?;
                if entries
                    .iter()
                    .any(|it| dir.join(&it.name) != temporary_name(&path))
                {
                    return Err(IdentityError::Missing { path });
                }
                let identity = BrokerIdentity {
                    format_version: FORMAT_VERSION,
                    node_id: node,
                    directory_id: DirectoryId::from_random(random),
                    cluster_id: None,
                    last_broker_epoch: None,
                };
                identity.save(disk, dir).map_err(io)?;
                return Ok(identity);
            }
            Err(error) => return Err(io(error)),
        };
        let identity: BrokerIdentity =
            serde_json::from_slice(&bytes).map_err(|error| IdentityError::Damaged {
                path: path.clone(),
                reason: error.to_string(),
            })?;
        if identity.format_version > FORMAT_VERSION {
            return Err(IdentityError::Format {
                path,
                found: identity.format_version,
            });
        }
        if identity.node_id != node {
            return Err(IdentityError::OtherNode {
                path,
                found: identity.node_id,
                wanted: node,
            });
        }
        Ok(identity)
    }

    /// Writes the identity, durably. If there is no space for a second file, it overwrites the
    /// current one: a broker must be able to start on a full disk. The file is small enough for one
    /// sector.
    pub fn save(&self, disk: &dyn Disk, dir: &Path) -> std::io::Result<()> {
        let path = dir.join(IDENTITY_FILE);
        let current = BrokerIdentity {
            format_version: FORMAT_VERSION,
            ..self.clone()
        };
        let text = serde_json::to_string_pretty(&current).map_err(std::io::Error::other)?;
        match disk.replace(&path, text.as_bytes()) {
            Err(error) if is_want_of_room(&error) && disk.exists(&path)? => {
                overwrite(disk, &path, &text)
            }
            replaced => replaced,
        }
    }
}

/// Overwrites the file in place. If the old text is longer, spaces fill the rest, which JSON
/// allows, so that the file never has to be truncated.
fn overwrite(disk: &dyn Disk, path: &Path, text: &str) -> std::io::Result<()> {
    let file = disk.open(path, OpenMode::Existing)?;
    let length = file.size()? as usize;
    file.write_at(&[IoSlice::new(format!("{text:length$}").as_bytes())], 0)?;
    file.sync_data()
}

/// The name of the file while it is written.
fn temporary_name(path: &Path) -> PathBuf {
    path.with_extension("tmp")
}

#[cfg(test)]
mod tests {
    use ottla_log::RealDisk;

    use super::*;

    #[test]
    fn a_new_directory_survives_a_power_failure() {
        let (disk, dir) = (ottla_log::SimDisk::new(), Path::new("/var/ottla/broker"));
        let made = BrokerIdentity::open(&disk, dir, NodeId(1), 7).unwrap();
        disk.crash();
        assert_eq!(
            BrokerIdentity::open(&disk, dir, NodeId(1), 8).unwrap(),
            made
        );
    }

    #[test]
    fn a_directory_keeps_its_identity_and_refuses_another_node() {
        let dir = tempfile::tempdir().unwrap();
        let made = BrokerIdentity::open(&RealDisk, dir.path(), NodeId(4), 7).unwrap();
        assert_eq!(
            BrokerIdentity::open(&RealDisk, dir.path(), NodeId(4), 8).unwrap(),
            made
        );
        let refused = BrokerIdentity::open(&RealDisk, dir.path(), NodeId(5), 9)
            .unwrap_err()
            .to_string();
        assert!(
            refused.contains("belongs to node 4") && refused.contains("data_dir"),
            "{refused}"
        );
    }

    #[test]
    fn a_directory_that_lost_its_identity_is_refused_and_one_that_never_had_it_is_not() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("identity.tmp"), "{").unwrap();
        BrokerIdentity::open(&RealDisk, dir.path(), NodeId(1), 1).unwrap();
        std::fs::remove_file(dir.path().join(IDENTITY_FILE)).unwrap();
        std::fs::create_dir(dir.path().join("log")).unwrap();
        let refused = BrokerIdentity::open(&RealDisk, dir.path(), NodeId(1), 2).unwrap_err();
        assert!(
            matches!(refused, IdentityError::Missing { .. }),
            "{refused}"
        );
    }

    #[test]
    fn an_identity_that_is_written_over_a_longer_or_shorter_one_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(IDENTITY_FILE);
        let made = BrokerIdentity::open(&RealDisk, dir.path(), NodeId(1), 7).unwrap();
        for epoch in [Some(BrokerEpoch(1_234_567)), None, Some(BrokerEpoch(9))] {
            let noted = BrokerIdentity {
                last_broker_epoch: epoch,
                ..made.clone()
            };
            overwrite(
                &RealDisk,
                &path,
                &serde_json::to_string_pretty(&noted).unwrap(),
            )
            .unwrap();
            let read = BrokerIdentity::open(&RealDisk, dir.path(), NodeId(1), 7).unwrap();
            assert_eq!(read.last_broker_epoch, epoch);
        }
    }

    #[test]
    fn a_damaged_identity_is_named() {
        let dir = tempfile::tempdir().unwrap();
        for bytes in [&b"{"[..], b"{\xff}"] {
            std::fs::write(dir.path().join(IDENTITY_FILE), bytes).unwrap();
            let refused = BrokerIdentity::open(&RealDisk, dir.path(), NodeId(1), 1)
                .unwrap_err()
                .to_string();
            assert!(
                refused.contains(IDENTITY_FILE) && refused.contains("corrupt"),
                "{refused}"
            );
        }
    }
}
