//! The state of the schema registry. A request yields records and a reply, and only
//! [`Registry::replay`] changes the state. Replay checks nothing.
//!
//! - An id never stands for two schemas: that of a deleted one stays retired.
//! - A stored text is served unchanged for good. What finds equal schemas is in memory only.
//! - Parsing takes too long for a lock: [`Registry::prepare`] takes what a submitted schema
//!   depends on, [`Prepared::evaluate`] runs elsewhere, and [`Registry::commit`] refuses its
//!   result if any of that has changed.

mod change;
mod dump;
mod invariants;
mod read;
mod record;
mod request;
mod settings;
mod submit;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

pub use dump::{Dump, Imported, SubjectDump};
pub use read::Acl;
pub use record::{Counters, Record, VersionValue};
pub use request::{Deleted, Found, Intent, Page, Reply, Request, Selector, Submit, Version};
pub use settings::{Config, Level, Mode, Policy};
pub use submit::{Evaluated, Prepared};

use crate::definition::{Definition, Guid};

/// Stands for the whole registry where a subject could.
pub const GLOBAL: &str = "";
/// What an entry counts as besides its text.
const ENTRY_BYTES: usize = 256;

/// What a change may look at.
#[derive(Debug, Clone, Copy)]
pub struct Context {
    pub timestamp_ms: i64,
    pub bytes_max: usize,
}

/// A schema under its id.
#[derive(Debug)]
struct Stored {
    guid: Guid,
    definition: Arc<Definition>,
    /// Hashes of its structure, as it is and normalized. `None` if it cannot be parsed.
    fingerprints: [OnceLock<Option<Guid>>; 2],
}

type Versions = BTreeMap<i32, VersionValue>;

#[derive(Debug, Default)]
pub struct Registry {
    schemas: BTreeMap<i32, Arc<Stored>>,
    /// The ids of permanently deleted schemas.
    retired: BTreeMap<i32, Guid>,
    subjects: BTreeMap<Arc<str>, Versions>,
    configs: BTreeMap<String, Config>,
    modes: BTreeMap<String, Mode>,
    counters: Counters,
    /// Ids by their GUID, and by the hash of their content, which differs after some imports.
    by_hash: BTreeSet<(Guid, i32)>,
    /// Id, subject and version.
    uses: BTreeSet<(i32, Arc<str>, i32)>,
    /// Subject, version, and the id of a schema that refers to it.
    referrers: BTreeSet<(String, i32, i32)>,
    bytes: usize,
}

impl Registry {
    pub fn replay(&mut self, record: &Record) {
        match record {
            Record::Counters(counters) => self.counters = *counters,
            Record::Schema {
                id,
                guid,
                definition,
            } => self.set_schema(*id, *guid, definition.as_ref()),
            Record::Version {
                subject,
                version,
                value,
            } => self.set_version(subject, *version, *value),
            Record::Config { subject, config } => {
                set(&mut self.configs, subject, config.clone(), &mut self.bytes)
            }
            Record::Mode { subject, mode } => set(&mut self.modes, subject, *mode, &mut self.bytes),
        }
    }

    fn set_schema(&mut self, id: i32, guid: Guid, definition: Option<&Arc<Definition>>) {
        self.retired.remove(&id);
        if let Some(old) = self.schemas.remove(&id) {
            self.bytes -= old.definition.bytes() + ENTRY_BYTES;
            self.by_hash.remove(&(old.guid, id));
            self.by_hash.remove(&(old.definition.guid(), id));
            for it in &old.definition.references {
                self.referrers.remove(&(it.subject.clone(), it.version, id));
            }
        }
        let Some(definition) = definition.cloned() else {
            self.retired.insert(id, guid);
            return;
        };
        self.bytes += definition.bytes() + ENTRY_BYTES;
        self.by_hash.extend([(guid, id), (definition.guid(), id)]);
        let references = definition.references.iter();
        self.referrers
            .extend(references.map(|it| (it.subject.clone(), it.version, id)));
        let fingerprints = Default::default();
        self.schemas.insert(
            id,
            Arc::new(Stored {
                guid,
                definition,
                fingerprints,
            }),
        );
    }

    fn set_version(&mut self, subject: &str, version: i32, value: Option<VersionValue>) {
        let known = self.subjects.remove_entry(subject);
        let (subject, mut versions) = known.unwrap_or_else(|| (subject.into(), Versions::new()));
        if let Some(old) = versions.remove(&version) {
            self.bytes -= subject.len() + ENTRY_BYTES;
            self.uses.remove(&(old.id, Arc::clone(&subject), version));
        }
        if let Some(value) = value {
            self.bytes += subject.len() + ENTRY_BYTES;
            self.uses.insert((value.id, Arc::clone(&subject), version));
            versions.insert(version, value);
        }
        if !versions.is_empty() {
            self.subjects.insert(subject, versions);
        }
    }

    pub fn schema_count(&self) -> usize {
        self.schemas.len()
    }

    /// What counts against [`Context::bytes_max`].
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The subjects and versions with this schema.
    fn uses_of(&self, id: i32) -> impl Iterator<Item = (&Arc<str>, i32)> {
        let from = self.uses.range((id, Arc::from(""), i32::MIN)..);
        from.take_while(move |it| it.0 == id)
            .map(|it| (&it.1, it.2))
    }

    fn ids_with(&self, hash: Guid) -> impl Iterator<Item = (i32, &Arc<Stored>)> {
        let ids = self.by_hash.range((hash, i32::MIN)..=(hash, i32::MAX));
        ids.filter_map(|(_, id)| Some((*id, self.schemas.get(id)?)))
    }

    fn value(&self, subject: &str, version: i32) -> Option<VersionValue> {
        self.subjects.get(subject)?.get(&version).copied()
    }

    fn mode_of(&self, subject: &str) -> Mode {
        match self.modes.get(GLOBAL).copied().unwrap_or_default() {
            Mode::ReadonlyOverride => Mode::ReadonlyOverride,
            global => self.modes.get(subject).copied().unwrap_or(global),
        }
    }

    fn config_of(&self, subject: &str) -> Config {
        let own = |subject| self.configs.get(subject).cloned().unwrap_or_default();
        let mut config = own(subject).or(own(GLOBAL));
        config.compatibility_level.get_or_insert_default();
        config
    }
}

fn set<T>(all: &mut BTreeMap<String, T>, subject: &str, value: Option<T>, bytes: &mut usize) {
    *bytes -= all
        .remove(subject)
        .map_or(0, |_| subject.len() + ENTRY_BYTES);
    if let Some(value) = value {
        *bytes += subject.len() + ENTRY_BYTES;
        all.insert(subject.to_owned(), value);
    }
}
