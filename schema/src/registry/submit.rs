//! Registers a schema, looks it up, or checks its compatibility.

use std::sync::Arc;

use super::read::{no_schema, no_subject};
use super::request::{Deleted, Intent, Reply, Selector, Submit, Version, check_subject};
use super::{Config, Context, Mode, Policy, Record, Registry, Stored};
use crate::definition::{Bundle, Definition, Guid};
use crate::error::{Code, Error, Result};
use crate::incompatibility::Sides;
use crate::limits::INCOMPATIBILITIES_MAX;
use crate::schema::Schema;

/// All that the outcome depends on. Equal schemas compare quickly, by their pointers.
#[derive(Debug, PartialEq, Eq)]
struct Basis {
    /// With the versions of its references made definite.
    submitted: Bundle,
    /// Ascending, each with its imports unless one is missing.
    versions: Vec<(Version, Option<Bundle>)>,
    config: Config,
    mode: Mode,
}

/// A submitted schema with what it is compared to.
#[derive(Debug)]
pub struct Prepared {
    submit: Arc<Submit>,
    basis: Basis,
    /// One for each version.
    stored: Vec<Arc<Stored>>,
}

#[derive(Debug)]
pub struct Evaluated {
    submit: Arc<Submit>,
    basis: Basis,
    outcome: Result<Outcome>,
}

#[derive(Debug)]
enum Outcome {
    Reply(Reply),
    Add(Definition),
}

fn fingerprints(schema: &Schema) -> [Guid; 2] {
    [false, true]
        .map(|normalize| Definition::new(schema.format(), schema.identity(normalize)).guid())
}

impl Registry {
    pub fn prepare(&self, submit: &Arc<Submit>) -> Result<Prepared> {
        let subject = &submit.subject;
        match submit.intent {
            Intent::Register { .. } => check_subject(subject)?,
            Intent::Lookup(deleted) => drop(self.versions(subject, deleted)?),
            Intent::Check(Some(selector @ Selector::Number(_))) => {
                _ = self.select(subject, selector, Deleted::No)?
            }
            Intent::Check(_) => {}
        }
        submit.definition.check_size()?;
        let mut definition = submit.definition.clone();
        for it in definition
            .references
            .iter_mut()
            .filter(|it| it.version == -1)
        {
            it.version = self
                .select(&it.subject, Selector::Latest, Deleted::No)
                .map_or(-1, |it| it.0);
        }
        let versions = self.versions(subject, Deleted::Also).into_iter().flatten();
        let versions = versions.filter_map(|it| {
            Some((
                self.version(subject, it).ok()?,
                Arc::clone(self.schemas.get(&it.1.id)?),
            ))
        });
        let (versions, stored) = versions
            .map(|(it, stored)| ((it, self.bundle(&stored.definition).ok()), stored))
            .unzip();
        let basis = Basis {
            submitted: self.bundle(&Arc::new(definition))?,
            versions,
            config: self.config_of(subject),
            mode: self.mode_of(subject),
        };
        Ok(Prepared {
            submit: Arc::clone(submit),
            basis,
            stored,
        })
    }

    /// `None` if what was evaluated has changed since; then begin again.
    pub fn commit(
        &mut self,
        evaluated: Evaluated,
        context: Context,
        log: &mut Vec<Record>,
    ) -> Option<Result<Reply>> {
        let Evaluated {
            submit,
            basis,
            outcome,
        } = evaluated;
        if !self.prepare(&submit).is_ok_and(|it| it.basis == basis) {
            return None;
        }
        Some(outcome.and_then(|outcome| {
            match outcome {
                Outcome::Reply(reply) => Ok(reply),
                Outcome::Add(definition) => self
                    .add(&submit, definition, context, log)
                    .map(Reply::Version),
            }
        }))
    }

    fn add(
        &mut self,
        submit: &Submit,
        definition: Definition,
        context: Context,
        log: &mut Vec<Record>,
    ) -> Result<Version> {
        let Intent::Register { id, version, guid } = submit.intent else {
            return Err(no_schema());
        };
        let subject = &submit.subject;
        self.check_writable(subject)?;
        let last = self
            .select(subject, Selector::Latest, Deleted::Also)
            .map_or(0, |it| it.0);
        let next = last
            .checked_add(1)
            .ok_or_else(|| Code::INVALID_VERSION.with("the subject has no further version"))?;
        let refused =
            |reason: &str| Err(Code::NOT_PERMITTED.with(format!("Subject {subject} {reason}")));
        let (id, guid) = match (self.mode_of(subject), id) {
            (Mode::Import, Some(id)) => (id, guid),
            (Mode::Import, None) => return refused("is in import mode, which needs an id."),
            (_, Some(_)) => return refused("is not in import mode."),
            _ if version.is_some_and(|it| it != next) => {
                return Err(
                    Code::INVALID_SCHEMA.with(format!("the next version of the subject is {next}"))
                );
            }
            _ => (self.id_for(&definition, &submit.definition)?, None),
        };
        let is_known = self.mode_of(subject) != Mode::Import;
        let known = self
            .schemas
            .get(&id)
            .filter(|_| is_known)
            .map(|it| Arc::clone(&it.definition));
        let added = Version {
            subject: subject.clone(),
            version: version.unwrap_or(next),
            id,
            guid,
            ts: None,
            deleted: false,
            definition: known.unwrap_or_else(|| Arc::new(definition)),
        };
        // Only an import may fill a gap.
        debug_assert!(!is_known || added.version > last, "versions do not rise");
        let records = self.records_for(&added, context)?;
        self.write(id, records, log);
        self.version(
            subject,
            self.select(subject, Selector::Number(added.version), Deleted::Also)?,
        )
    }

    /// The id of an equal schema, which an import may have stored as it was sent. Else a new one.
    fn id_for(&self, printed: &Definition, sent: &Definition) -> Result<i32> {
        let sent = Definition {
            schema: sent.schema.clone(),
            ..printed.clone()
        };
        let equal = |of: &Definition| {
            self.ids_with(of.guid())
                .find(|it| *it.1.definition == *of)
                .map(|it| it.0)
        };
        let id = equal(printed)
            .or_else(|| equal(&sent))
            .or(self.counters.highest_id.checked_add(1));
        id.ok_or_else(|| Code::NOT_PERMITTED.with("the registry has no further ids"))
    }
}

impl Prepared {
    /// Parses and compares, which may take long.
    pub fn evaluate(self) -> Evaluated {
        let outcome = self.outcome();
        Evaluated {
            submit: self.submit,
            basis: self.basis,
            outcome,
        }
    }

    fn outcome(&self) -> Result<Outcome> {
        let Basis {
            submitted,
            config,
            mode,
            ..
        } = &self.basis;
        let intent = self.submit.intent;
        let reply = |it: &Version| match intent {
            Intent::Check(_) => Ok(Outcome::Reply(Reply::Incompatibilities(Vec::new()))),
            _ => Ok(Outcome::Reply(Reply::Version(it.clone()))),
        };
        if let Some(found) = self.existing(
            |it| it.0.definition.schema == submitted.definition.schema,
            None,
        ) {
            return reply(found);
        }
        let schema = Schema::parse(submitted)?;
        let normalize = self.submit.normalize || config.normalize == Some(true);
        let wanted = (
            usize::from(normalize),
            fingerprints(&schema)[usize::from(normalize)],
        );
        if let Some(found) = self.existing(|_| false, Some(wanted)) {
            return reply(found);
        }
        let mut definition = Definition::clone(&submitted.definition);
        if *mode != Mode::Import {
            definition.schema = schema.text(normalize);
            self.inherit(&mut definition);
        }
        match intent {
            Intent::Lookup(deleted)
                if self
                    .basis
                    .versions
                    .iter()
                    .any(|it| deleted.admits(it.0.deleted)) =>
            {
                Err(no_schema())
            }
            Intent::Lookup(_) => Err(no_subject(&self.submit.subject)),
            Intent::Check(selector) => Ok(Outcome::Reply(Reply::Incompatibilities(self.compare(
                &schema,
                &definition,
                selector,
            )))),
            Intent::Register { .. } if *mode != Mode::Readwrite => Ok(Outcome::Add(definition)),
            Intent::Register { .. } => match self.compare(&schema, &definition, None).join(". ") {
                found if found.is_empty() => Ok(Outcome::Add(definition)),
                found => Err(self.incompatible(&found)),
            },
        }
    }

    fn incompatible(&self, reasons: &str) -> Error {
        let level = self.basis.config.compatibility_level.unwrap_or_default();
        Code::INCOMPATIBLE.with(format!(
            "Schema being registered is incompatible with an earlier schema for subject \"{}\" at the level {}. {reasons}",
            self.submit.subject,
            level.name()
        ))
    }

    /// The latest version that is the submitted schema: by its text, or by a fingerprint.
    fn existing(
        &self,
        has_text: impl Fn(&(Version, Option<Bundle>)) -> bool,
        fingerprint: Option<(usize, Guid)>,
    ) -> Option<&Version> {
        let sent = &self.basis.submitted.definition;
        let (deleted, id, number) = match self.submit.intent {
            Intent::Register { id, version, .. } => (Deleted::No, id, version),
            Intent::Lookup(deleted) => (deleted, None, None),
            Intent::Check(None) => (Deleted::No, None, None),
            Intent::Check(Some(_)) => return None,
        };
        let sorted = |it: &Definition| std::collections::BTreeSet::from_iter(it.references.clone());
        let found = self
            .basis
            .versions
            .iter()
            .zip(&self.stored)
            .rev()
            .find(|(entry, stored)| {
                let (Version { definition, .. }, bundle) = entry;
                let has_fingerprint = |(which, wanted): (usize, Guid)| {
                    let parsed = || Some(fingerprints(&Schema::parse(bundle.as_ref()?).ok()?));
                    stored
                        .fingerprints
                        .get_or_init(parsed)
                        .is_some_and(|it| it[which] == wanted)
                };
                deleted.admits(entry.0.deleted)
                    && id.is_none_or(|it| it == entry.0.id)
                    && number.is_none_or(|it| it == entry.0.version)
                    && definition.schema_type == sent.schema_type
                    && (sent.metadata.is_none() || sent.metadata == definition.metadata)
                    && (sent.rule_set.is_none() || sent.rule_set == definition.rule_set)
                    && sorted(definition) == sorted(sent)
                    && (has_text(entry) || fingerprint.is_some_and(has_fingerprint))
            });
        found.map(|(entry, _)| &entry.0)
    }

    fn live(&self) -> impl Iterator<Item = &(Version, Option<Bundle>)> {
        self.basis.versions.iter().rev().filter(|it| !it.0.deleted)
    }

    /// Metadata and rules carry over, so that no field loses its encryption unnoticed.
    fn inherit(&self, definition: &mut Definition) {
        if let Some((latest, _)) = self.live().next() {
            definition.metadata = definition
                .metadata
                .take()
                .or_else(|| latest.definition.metadata.clone());
            definition.rule_set = definition
                .rule_set
                .take()
                .or_else(|| latest.definition.rule_set.clone());
        }
    }

    fn compare(
        &self,
        schema: &Schema,
        definition: &Definition,
        selector: Option<Selector>,
    ) -> Vec<String> {
        let config = &self.basis.config;
        let level = config.compatibility_level.unwrap_or_default();
        let cannot_read = match config.compatibility_policy {
            Some(Policy::Lenient) => Schema::cannot_read_leniently,
            _ => Schema::cannot_read,
        };
        let count = match level {
            super::Level::None => 0,
            _ if level.is_transitive() && selector.is_none() => usize::MAX,
            _ => 1,
        };
        let earlier = self
            .live()
            .filter(|(it, _)| match (selector, &config.compatibility_group) {
                (Some(Selector::Number(version)), _) => it.version == version,
                (_, Some(group)) => it.definition.property(group) == definition.property(group),
                _ => true,
            });
        let found = earlier.take(count).flat_map(|(version, bundle)| {
            let (old, new) = (&format!("version {}", version.version), "the new schema");
            let parsed = bundle.as_ref().map(Schema::parse);
            let Some(Ok(earlier)) = parsed else {
                return vec![format!(
                    "{old} cannot be parsed, or lacks a reference; delete it, or set the level NONE"
                )];
            };
            let backward = level.is_backward().then(|| {
                cannot_read(
                    schema,
                    &earlier,
                    Sides {
                        reader: new,
                        writer: old,
                    },
                )
            });
            let forward = level.is_forward().then(|| {
                cannot_read(
                    &earlier,
                    schema,
                    Sides {
                        reader: old,
                        writer: new,
                    },
                )
            });
            backward
                .into_iter()
                .chain(forward)
                .flatten()
                .map(|it| it.to_string())
                .collect()
        });
        found.take(INCOMPATIBILITIES_MAX).collect()
    }
}
