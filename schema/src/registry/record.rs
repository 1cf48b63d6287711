//! The records of the registry's topic. Keys are text and values JSON. Compaction relies on the
//! bytes of a key never changing. A deletion has the value `null` and is no tombstone, so that it
//! also reaches a replica that was away for long.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{from_slice, to_vec};

use super::settings::{Config, Mode};
use crate::definition::{Definition, Guid};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// New ids are above it.
    pub highest_id: i32,
    /// Rises with every change.
    pub revision: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionValue {
    pub id: i32,
    pub timestamp_ms: i64,
    pub deleted: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    Counters(Counters),
    /// Without a definition, the id is retired.
    Schema {
        id: i32,
        guid: Guid,
        definition: Option<Arc<Definition>>,
    },
    Version {
        subject: String,
        version: i32,
        value: Option<VersionValue>,
    },
    Config {
        subject: String,
        config: Option<Config>,
    },
    Mode {
        subject: String,
        mode: Option<Mode>,
    },
}

#[derive(Serialize, Deserialize)]
struct SchemaValue {
    guid: Guid,
    definition: Option<Arc<Definition>>,
}

impl Record {
    /// Key and value.
    pub fn encode(&self) -> (String, Vec<u8>) {
        let (key, value) = match self {
            Record::Counters(it) => ("counters/".to_owned(), to_vec(it)),
            Record::Schema {
                id,
                guid,
                definition,
            } => {
                let value = SchemaValue {
                    guid: *guid,
                    definition: definition.clone(),
                };
                (format!("schema/{id}"), to_vec(&value))
            }
            Record::Version {
                subject,
                version,
                value,
            } => (format!("version/{version}/{subject}"), to_vec(value)),
            Record::Config { subject, config } => (format!("config/{subject}"), to_vec(config)),
            Record::Mode { subject, mode } => (format!("mode/{subject}"), to_vec(mode)),
        };
        (key, value.expect("numbers and text are valid JSON"))
    }

    /// `None` for a kind of a later version.
    pub fn decode(key: &[u8], value: &[u8]) -> Result<Option<Record>, serde_json::Error> {
        let key = String::from_utf8_lossy(key);
        let (kind, rest) = key.split_once('/').unwrap_or_default();
        Ok(Some(match kind {
            "counters" => Record::Counters(from_slice(value)?),
            "schema" => {
                let SchemaValue { guid, definition } = from_slice(value)?;
                Record::Schema {
                    id: from_slice(rest.as_bytes())?,
                    guid,
                    definition,
                }
            }
            "version" => {
                let (version, subject) = rest.split_once('/').unwrap_or_default();
                let (subject, version) = (subject.to_owned(), from_slice(version.as_bytes())?);
                Record::Version {
                    subject,
                    version,
                    value: from_slice(value)?,
                }
            }
            "config" => Record::Config {
                subject: rest.to_owned(),
                config: from_slice(value)?,
            },
            "mode" => Record::Mode {
                subject: rest.to_owned(),
                mode: from_slice(value)?,
            },
            _ => return Ok(None),
        }))
    }
}
