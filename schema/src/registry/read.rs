//! Requests that change nothing.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use ottla_access::Operation;

use super::request::{Deleted, Found, Page, Reply, Request, Selector, Version};
use super::{GLOBAL, Registry, Stored, VersionValue, Versions};
use crate::definition::{Bundle, Definition, Import};
use crate::error::{Code, Error, Result};
use crate::limits::{IMPORT_BYTES_MAX, IMPORT_DEPTH_MAX, IMPORTS_MAX};
use crate::wire::SchemaId;

/// The most schemas in a list, and the most bytes.
const LISTED_MAX: usize = 1_000;
const LISTED_BYTES_MAX: usize = 12 << 20;

/// Whether the caller may do something with a subject.
pub type Acl<'a> = &'a dyn Fn(Operation, &str) -> bool;

pub(super) fn no_subject(subject: &str) -> Error {
    Code::NO_SUBJECT.with(format!("Subject '{subject}' not found."))
}

pub(super) fn no_schema() -> Error {
    Code::NO_SCHEMA.with("Schema not found.")
}

/// The imports of one schema, while they are collected.
#[derive(Default)]
struct Imports<'r> {
    seen: BTreeSet<(&'r str, i32)>,
    all: Vec<Import>,
    bytes: usize,
}

impl Registry {
    /// `None` for a request that may change something.
    pub fn read(&self, request: &Request, acl: Acl<'_>) -> Option<Result<Reply>> {
        Some(match request {
            Request::Subjects {
                prefix,
                deleted,
                page,
            } => {
                let all = self.with_prefix(prefix).filter(|(name, versions)| {
                    deleted.admits(versions.values().all(|it| it.deleted))
                        && acl(Operation::Describe, name)
                });
                Ok(Reply::Subjects(
                    page.of(all).map(|it| it.0.to_string()).collect(),
                ))
            }
            Request::Versions { subject, deleted } => self
                .versions(subject, *deleted)
                .map(|it| Reply::Numbers(it.map(|it| it.0).collect())),
            Request::Version {
                subject,
                selector,
                deleted,
            } => self
                .select(subject, *selector, *deleted)
                .and_then(|it| self.version(subject, it))
                .map(Reply::Version),
            Request::WithProperties {
                subject,
                properties,
                deleted,
            } => self.with_properties(subject, properties, *deleted),
            Request::Referrers { subject, selector } => self
                .select(subject, *selector, Deleted::Also)
                .map(|(version, _)| {
                    Reply::Numbers(self.referrers_of(subject, version, Deleted::No).collect())
                }),
            Request::Schemas {
                prefix,
                deleted,
                latest_only,
                page,
            } => self.list(prefix, (*deleted, *latest_only), *page, acl),
            Request::Schema(id) => self.readable(*id, acl).map(|(id, it)| {
                let (guid, definition) = (it.guid, Arc::clone(&it.definition));
                Reply::Schema(Found {
                    id,
                    guid,
                    definition,
                    highest_id: self.counters.highest_id,
                })
            }),
            Request::Uses { id, deleted } => self.listed_uses(*id, *deleted, acl),
            Request::Resolve { id, subject } => self.resolve(*id, subject.as_deref(), acl),
            Request::Config { subject, inherits } => self.config(subject, *inherits),
            Request::Mode { subject, inherits } => self.mode(subject, *inherits),
            Request::Export { after } => self.export(after.as_ref()),
            Request::Submit(_)
            | Request::Delete { .. }
            | Request::SetConfig { .. }
            | Request::SetMode { .. }
            | Request::Import { .. } => return None,
        })
    }

    fn config(&self, subject: &str, inherits: bool) -> Result<Reply> {
        match self.configs.get(subject) {
            _ if inherits || subject == GLOBAL => Ok(Reply::Config(self.config_of(subject))),
            Some(own) => Ok(Reply::Config(own.clone())),
            None => Err(Code::NO_CONFIG.with(format!(
                "Subject '{subject}' does not have subject-level compatibility configured."
            ))),
        }
    }

    fn mode(&self, subject: &str, inherits: bool) -> Result<Reply> {
        match self.modes.get(subject) {
            _ if inherits || subject == GLOBAL => Ok(Reply::Mode(self.mode_of(subject))),
            Some(own) => Ok(Reply::Mode(*own)),
            None => Err(Code::NO_MODE.with(format!(
                "Subject '{subject}' does not have subject-level mode configured."
            ))),
        }
    }

    fn listed_uses(&self, id: SchemaId, deleted: Deleted, acl: Acl<'_>) -> Result<Reply> {
        let uses = self
            .uses_of(self.readable(id, acl)?.0)
            .filter(|(subject, version)| {
                self.value(subject, *version)
                    .is_some_and(|it| deleted.admits(it.deleted))
                    && acl(Operation::Describe, subject)
            });
        Ok(Reply::Uses(
            uses.map(|(subject, version)| (subject.to_string(), version))
                .collect(),
        ))
    }

    fn with_prefix<'r>(
        &'r self,
        prefix: &'r str,
    ) -> impl Iterator<Item = (&'r Arc<str>, &'r Versions)> {
        let from = self
            .subjects
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(move |it| it.0.starts_with(prefix))
    }

    /// Fails if there is none.
    pub(super) fn versions(
        &self,
        subject: &str,
        deleted: Deleted,
    ) -> Result<impl DoubleEndedIterator<Item = (i32, VersionValue)> + use<'_>> {
        let all = self.subjects.get(subject).into_iter().flatten();
        let all = all
            .filter(move |it| deleted.admits(it.1.deleted))
            .map(|(version, it)| (*version, *it));
        all.clone()
            .next_back()
            .map(|_| all)
            .ok_or_else(|| no_subject(subject))
    }

    pub(super) fn select(
        &self,
        subject: &str,
        selector: Selector,
        deleted: Deleted,
    ) -> Result<(i32, VersionValue)> {
        let latest = self.versions(subject, deleted)?.next_back();
        let Selector::Number(version) = selector else {
            return latest.ok_or_else(|| no_subject(subject));
        };
        let found = self
            .value(subject, version)
            .filter(|it| deleted.admits(it.deleted));
        found
            .map(|it| (version, it))
            .ok_or_else(|| Code::NO_VERSION.with(format!("Version {version} not found.")))
    }

    pub(super) fn version(
        &self,
        subject: &str,
        (version, value): (i32, VersionValue),
    ) -> Result<Version> {
        let stored = self.schemas.get(&value.id).ok_or_else(no_schema)?;
        Ok(Version {
            subject: subject.to_owned(),
            version,
            id: value.id,
            guid: Some(stored.guid),
            ts: Some(value.timestamp_ms),
            deleted: value.deleted,
            definition: Arc::clone(&stored.definition),
        })
    }

    fn with_properties(
        &self,
        subject: &str,
        properties: &[(String, String)],
        deleted: Deleted,
    ) -> Result<Reply> {
        let mut all = self
            .versions(subject, deleted)?
            .rev()
            .filter_map(|it| self.version(subject, it).ok());
        let found = all.find(|it| {
            properties
                .iter()
                .all(|(name, value)| it.definition.property(name) == Some(value))
        });
        found.map(Reply::Version).ok_or_else(no_schema)
    }

    /// The ids of the schemas that refer to a version.
    pub(super) fn referrers_of(
        &self,
        subject: &str,
        version: i32,
        deleted: Deleted,
    ) -> impl Iterator<Item = i32> {
        let bound = |id| (subject.to_owned(), version, id);
        let ids = self
            .referrers
            .range(bound(i32::MIN)..=bound(i32::MAX))
            .map(|it| it.2);
        ids.filter(move |id| {
            let mut uses = self
                .uses_of(*id)
                .filter_map(|(subject, version)| self.value(subject, version));
            uses.any(|it| deleted.admits(it.deleted))
        })
    }

    fn list(
        &self,
        prefix: &str,
        (deleted, latest_only): (Deleted, bool),
        page: Page,
        acl: Acl<'_>,
    ) -> Result<Reply> {
        let subjects = self
            .with_prefix(prefix)
            .filter(|it| acl(Operation::Read, it.0));
        let all = subjects.flat_map(|(subject, _)| {
            let mut versions =
                Vec::from_iter(self.versions(subject, deleted).into_iter().flatten());
            let older = if latest_only {
                versions.len().saturating_sub(1)
            } else {
                0
            };
            versions
                .split_off(older)
                .into_iter()
                .map(move |it| (subject, it))
        });
        let listed = page
            .of(all)
            .take(LISTED_MAX)
            .map(|(subject, it)| self.version(subject, it));
        let listed = listed.collect::<Result<Vec<_>>>()?;
        match listed.iter().map(|it| it.definition.bytes()).sum::<usize>() > LISTED_BYTES_MAX {
            true => Err(Code::TOO_LARGE.with(format!(
                "these schemas have more than {LISTED_BYTES_MAX} bytes; set a lower limit"
            ))),
            false => Ok(Reply::Versions(listed)),
        }
    }

    /// The ids that a record's id stands for: after an import, a GUID may have several.
    fn candidates(&self, id: SchemaId) -> Vec<(i32, &Arc<Stored>)> {
        let all = match id {
            SchemaId::Number(id) => Vec::from_iter(self.schemas.get(&id).map(|it| (id, it))),
            SchemaId::Guid(guid) => self.ids_with(guid).filter(|it| it.1.guid == guid).collect(),
        };
        all.into_iter()
            .filter(|it| self.uses_of(it.0).next().is_some())
            .collect()
    }

    /// A schema can be read with Read on any of its subjects.
    fn readable(&self, id: SchemaId, acl: Acl<'_>) -> Result<(i32, &Arc<Stored>)> {
        let all = self.candidates(id);
        let found = all.iter().find(|it| {
            self.uses_of(it.0)
                .any(|(subject, _)| acl(Operation::Read, subject))
        });
        found.copied().ok_or_else(|| match all.is_empty() {
            true => Code::NO_SCHEMA.with(format!("Schema {id} not found.")),
            false => Code::FORBIDDEN.with(format!(
                "the user may not read any subject with schema {id}"
            )),
        })
    }

    fn resolve(&self, id: SchemaId, subject: Option<&str>, acl: Acl<'_>) -> Result<Reply> {
        let (_, stored) = self.readable(id, acl)?;
        if let Some(subject) = subject {
            let (ids, mut versions) = (
                self.candidates(id),
                self.subjects.get(subject).into_iter().flatten(),
            );
            if !versions.any(|(_, value)| ids.iter().any(|it| it.0 == value.id)) {
                return Err(Code::NO_VERSION.with(format!(
                    "schema {id} is not registered under the subject '{subject}'"
                )));
            }
        }
        self.bundle(&stored.definition).map(Reply::Bundle)
    }

    pub(super) fn bundle(&self, definition: &Arc<Definition>) -> Result<Bundle> {
        let mut imports = Imports::default();
        self.collect(definition, 0, &mut imports)?;
        Ok(Bundle {
            definition: Arc::clone(definition),
            imports: imports.all,
        })
    }

    fn collect<'r>(
        &'r self,
        of: &'r Definition,
        depth: usize,
        imports: &mut Imports<'r>,
    ) -> Result<()> {
        for it in &of.references {
            let found = self.value(&it.subject, it.version);
            let Some((id, stored)) = found.and_then(|it| self.schemas.get_key_value(&it.id)) else {
                let (name, version, subject) = (&it.name, it.version, &it.subject);
                return Err(Code::INVALID_SCHEMA.with(format!(
                    "the reference '{name}' names version {version} of the subject '{subject}', which does not exist"
                )));
            };
            if !imports.seen.insert((&it.name, *id)) {
                continue;
            }
            imports.bytes += stored.definition.schema.len();
            if depth >= IMPORT_DEPTH_MAX
                || imports.seen.len() > IMPORTS_MAX
                || imports.bytes > IMPORT_BYTES_MAX
            {
                return Err(Code::TOO_LARGE.with(format!(
                    "a schema has at most {IMPORTS_MAX} direct and indirect references, of \
                     {IMPORT_BYTES_MAX} bytes and {IMPORT_DEPTH_MAX} levels"
                )));
            }
            self.collect(&stored.definition, depth + 1, imports)?;
            imports.all.push(Import {
                name: it.name.clone(),
                definition: Arc::clone(&stored.definition),
            });
        }
        Ok(())
    }
}
