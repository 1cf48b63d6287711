//! A mirror was created, changed or deleted.

use std::collections::BTreeMap;

use super::RecordError;
use super::wire::WireRecord;

/// A mirror was created or changed, or with `None` deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorChanged {
    pub name: String,
    pub definition: Option<MirrorDefinition>,
}

/// What a mirror copies from where. It has no secrets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorDefinition {
    /// The id that every broker of the source must report.
    pub source_cluster: String,
    pub configs: BTreeMap<String, String>,
    pub is_paused: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(string, tag = "1")]
    name: String,
    /// Absent for a deleted mirror.
    #[prost(string, optional, tag = "2")]
    source_cluster: Option<String>,
    #[prost(btree_map = "string, string", tag = "3")]
    configs: BTreeMap<String, String>,
    #[prost(bool, tag = "4")]
    is_paused: bool,
}

impl WireRecord for MirrorChanged {
    const ID: u32 = 18;
    const VERSION: u32 = 0;
    type Wire = Wire;

    fn to_wire(&self) -> Wire {
        let definition = self.definition.as_ref();
        Wire {
            name: self.name.clone(),
            source_cluster: definition.map(|it| it.source_cluster.clone()),
            configs: definition.map(|it| it.configs.clone()).unwrap_or_default(),
            is_paused: definition.is_some_and(|it| it.is_paused),
        }
    }

    fn from_wire(_version: u32, wire: Wire) -> Result<MirrorChanged, RecordError> {
        let definition = wire.source_cluster.map(|source_cluster| MirrorDefinition {
            source_cluster,
            configs: wire.configs,
            is_paused: wire.is_paused,
        });
        let name = wire.name;
        Ok(MirrorChanged { name, definition })
    }
}
