//! Copies between registries, for imports, mirrors and restores. Texts, ids and GUIDs stay as they
//! are, and nothing is parsed: what another registry accepted is served here, too.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::request::{Reply, Version, check_subject};
use super::{Config, Context, ENTRY_BYTES, GLOBAL, Mode, Record, Registry, VersionValue};
use crate::error::{Code, Result};

/// How far new ids stay above those of a source, which may go on giving out its own.
const ID_MARGIN: i32 = 100_000;
const CONFLICTS_MAX: usize = 20;

/// A part of a registry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dump {
    pub versions: Vec<Version>,
    pub settings: Vec<SubjectDump>,
    /// The highest id of a source that may go on, or whose later ids are lost.
    pub source_highest_id: Option<i32>,
}

/// The own settings of a subject, or those of the registry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SubjectDump {
    pub subject: String,
    pub config: Option<Config>,
    pub mode: Option<Mode>,
}

impl Dump {
    /// The size at which another one begins.
    pub const BYTES: usize = 1 << 20;

    pub fn bytes(&self) -> usize {
        let versions = self
            .versions
            .iter()
            .map(|it| it.subject.len() + it.definition.bytes());
        let settings = self.settings.iter().map(|it| it.subject.len());
        versions.chain(settings).map(|it| it + ENTRY_BYTES).sum()
    }
}

#[derive(Clone, Copy)]
pub(super) struct ImportOptions {
    pub dry_run: bool,
    pub keep_configs: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imported {
    pub added: usize,
    /// Versions that were there already.
    pub present: usize,
    /// Those of them that the import has soft-deleted.
    pub deleted: usize,
    pub refused: usize,
    /// Why, for the first ones.
    pub conflicts: Vec<String>,
    /// The first subjects whose own configuration stays, although the source has another.
    pub kept_configs: Vec<String>,
}

impl Imported {
    pub fn add(&mut self, other: Imported) {
        self.added += other.added;
        self.present += other.present;
        self.deleted += other.deleted;
        self.refused += other.refused;
        self.conflicts.extend(other.conflicts);
        self.conflicts.truncate(CONFLICTS_MAX);
        self.kept_configs.extend(other.kept_configs);
        self.kept_configs.truncate(CONFLICTS_MAX);
    }

    fn refuse(&mut self, conflict: String) {
        self.add(Imported {
            refused: 1,
            conflicts: vec![conflict],
            ..Imported::default()
        });
    }
}

impl Registry {
    /// Pages have the versions first. A position with the version 0 is among the settings.
    pub(super) fn export(&self, after: Option<&(String, i32)>) -> Result<Reply> {
        let mut dump = Dump {
            source_highest_id: Some(self.counters.highest_id),
            ..Dump::default()
        };
        let (revision, mut bytes) = (self.counters.revision, 0);
        let (last, last_version) = after.map_or((GLOBAL, 1), |it| (&it.0, it.1));
        let subjects = self
            .subjects
            .range::<str, _>((Bound::Included(last), Bound::Unbounded));
        for (subject, versions) in subjects.take_while(|_| last_version > 0) {
            for (number, value) in versions
                .iter()
                .filter(|it| **subject != *last || *it.0 > last_version)
            {
                let version = self.version(subject, (*number, *value))?;
                bytes += subject.len() + version.definition.bytes() + ENTRY_BYTES;
                dump.versions.push(version);
                if bytes >= Dump::BYTES {
                    return Ok(Reply::Dump {
                        dump,
                        revision,
                        next: Some((subject.to_string(), *number)),
                    });
                }
            }
        }
        let subjects = BTreeSet::from_iter(self.configs.keys().chain(self.modes.keys()));
        for subject in subjects
            .into_iter()
            .filter(|it| last_version > 0 || it.as_str() > last)
        {
            bytes += subject.len() + ENTRY_BYTES;
            let (config, mode) = (
                self.configs.get(subject).cloned(),
                self.modes.get(subject).copied(),
            );
            dump.settings.push(SubjectDump {
                subject: subject.clone(),
                config,
                mode,
            });
            if bytes >= Dump::BYTES {
                return Ok(Reply::Dump {
                    dump,
                    revision,
                    next: Some((subject.clone(), 0)),
                });
            }
        }
        Ok(Reply::Dump {
            dump,
            revision,
            next: None,
        })
    }

    /// Adds what fits, and names what does not. Repeating it changes nothing.
    pub(super) fn import(
        &mut self,
        dump: &Dump,
        options: ImportOptions,
        context: Context,
        log: &mut Vec<Record>,
    ) -> Imported {
        let mut imported = Imported::default();
        if let Some(theirs) = dump
            .source_highest_id
            .filter(|it| *it > 0 && !options.dry_run)
            && self.counters.highest_id < theirs.saturating_add(ID_MARGIN / 2)
        {
            self.write(theirs.saturating_add(ID_MARGIN), Vec::new(), log);
        }
        for it in &dump.versions {
            let is_present = self.value(&it.subject, it.version).is_some();
            match self.records_for(it, context) {
                Ok(records) => {
                    *(if is_present {
                        &mut imported.present
                    } else {
                        &mut imported.added
                    }) += 1;
                    imported.deleted += usize::from(is_present && !records.is_empty());
                    if !options.dry_run && !records.is_empty() {
                        self.write(it.id, records, log);
                    }
                }
                Err(error) => imported.refuse(format!(
                    "{} version {}: {error}",
                    it.subject.escape_debug(),
                    it.version
                )),
            }
        }
        imported.add(self.import_settings(dump, options, context, log));
        imported
    }

    fn import_settings(
        &mut self,
        dump: &Dump,
        options: ImportOptions,
        context: Context,
        log: &mut Vec<Record>,
    ) -> Imported {
        let mut imported = Imported::default();
        for it in &dump.settings {
            let (subject, mode) = (it.subject.clone(), it.mode);
            let own = self.configs.get(&subject);
            let mut config = it.config.clone().filter(|it| own != Some(it));
            let has_own = own.is_some_and(|it| subject != GLOBAL || !it.is_default());
            if options.keep_configs && has_own && config.take().is_some() {
                imported.kept_configs.push(subject.clone());
            }
            let mode = mode.filter(|it| self.modes.get(&subject) != Some(it));
            let config = config.map(|it| Record::Config {
                subject: subject.clone(),
                config: Some(it),
            });
            let mode = mode.map(|it| Record::Mode {
                subject: subject.clone(),
                mode: Some(it),
            });
            let records = Vec::from_iter(config.into_iter().chain(mode));
            let name = if subject == GLOBAL {
                Ok(())
            } else {
                check_subject(&subject)
            };
            match name.and_then(|()| self.check_room(subject.len(), context)) {
                _ if records.is_empty() => {}
                Ok(()) if options.dry_run => {}
                Ok(()) => self.write(0, records, log),
                Err(error) => imported.refuse(format!(
                    "the settings of {}: {error}",
                    subject.escape_debug()
                )),
            }
        }
        imported
    }

    /// What stores a version under its id. Of a stored one, only a soft deletion is taken over.
    pub(super) fn records_for(&self, it: &Version, context: Context) -> Result<Vec<Record>> {
        let (id, definition) = (it.id, &it.definition);
        check_subject(&it.subject)?;
        definition.check_size()?;
        if id < 0 || it.version < 1 {
            return Err(Code::INVALID_VERSION.with("ids begin at 0, and versions at 1"));
        }
        let differs = |reason: String| Err(Code::ID_DIFFERS.with(reason));
        let (stored, guid) = (
            self.schemas.get(&id),
            it.guid.unwrap_or_else(|| definition.guid()),
        );
        if stored.is_some_and(|it| it.definition != *definition) {
            return differs(format!("the id {id} stands for another schema here"));
        }
        if self.retired.get(&id).is_some_and(|it| *it != guid) {
            return differs(format!(
                "the id {id} stood for another schema, which was deleted; records may still have it"
            ));
        }
        if stored.is_none()
            && self.ids_with(guid).any(|(_, other)| {
                other.guid == guid && other.definition.schema != definition.schema
            })
        {
            return differs(format!("the GUID {guid} stands for another schema here"));
        }
        let value = match self.value(&it.subject, it.version) {
            Some(value) if value.id != id => {
                return differs(format!(
                    "this version has the id {} here, not {id}",
                    value.id
                ));
            }
            Some(value) if value.deleted || !it.deleted => return Ok(Vec::new()),
            Some(value) => VersionValue {
                deleted: true,
                ..value
            },
            None => {
                self.check_room(
                    it.subject.len() + stored.map_or(definition.bytes(), |_| 0),
                    context,
                )?;
                VersionValue {
                    id,
                    timestamp_ms: it.ts.unwrap_or(context.timestamp_ms),
                    deleted: it.deleted,
                }
            }
        };
        let schema = stored.is_none().then(|| Record::Schema {
            id,
            guid,
            definition: Some(Arc::clone(definition)),
        });
        let version = Record::Version {
            subject: it.subject.clone(),
            version: it.version,
            value: Some(value),
        };
        Ok(schema.into_iter().chain([version]).collect())
    }
}
