//! Registers a schema, looks it up, or checks its compatibility.

use std::sync::Arc;

use serde_json::Value;

use super::read::{no_schema, no_subject};
use super::request::{Deleted, Intent, Reply, Selector, Submit, Version, check_subject};
use super::{Config, Context, Mode, Policy, Record, Registry, Stored};
use crate::definition::{Bundle, Definition, Guid};
use crate::error::{Code, Error, Result};
use crate::limits::INCOMPATIBILITIES_MAX;
use crate::worker::{Comparison, Job, JobRecords, Output, Workers, protocol_error};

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

/// The text to store, and the fingerprint.
async fn parse(workers: &dyn Workers, bundle: &Bundle, normalize: bool) -> Result<(String, Guid)> {
    let job = Job::Parse {
        source: bundle.into(),
        normalize,
    };
    match workers.run(job, JobRecords::default()).await? {
        Output::Parsed { text, fingerprint } => Ok((text, fingerprint)),
        _ => Err(protocol_error()),
    }
}

/// Whether sent metadata or rules are absent, or equal the stored ones but for empty members.
fn agrees(sent: Option<&Value>, stored: Option<&Value>) -> bool {
    fn members(of: Option<&Value>) -> impl Iterator<Item = (&String, &Value)> {
        let all = of.and_then(Value::as_object).into_iter().flatten();
        all.filter(|(_, value)| match value {
            Value::Array(items) => !items.is_empty(),
            Value::Object(members) => !members.is_empty(),
            other => !other.is_null(),
        })
    }
    sent.is_none() || members(sent).eq(members(stored))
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
        if (definition.metadata.iter().chain(&definition.rule_set)).any(|it| !it.is_object()) {
            return Err(Code::INVALID_SCHEMA.with("metadata and ruleSet must be JSON objects"));
        }
        if definition.amends_latest()
            && let Ok(latest) = self.select(subject, Selector::Latest, Deleted::No)
        {
            let latest = self.version(subject, latest)?.definition;
            definition = Definition {
                metadata: definition.metadata.or_else(|| latest.metadata.clone()),
                rule_set: definition.rule_set.or_else(|| latest.rule_set.clone()),
                ..Definition::clone(&latest)
            };
        }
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
    /// Has workers parse and compare, which may take long.
    pub async fn evaluate(self, workers: &dyn Workers) -> Evaluated {
        let outcome = self.outcome(workers).await;
        Evaluated {
            submit: self.submit,
            basis: self.basis,
            outcome,
        }
    }

    async fn outcome(&self, workers: &dyn Workers) -> Result<Outcome> {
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
        let candidates = self.candidates();
        let version = |index: &usize| &self.basis.versions[*index].0;
        let has_text = |it: &&Version| it.definition.schema == submitted.definition.schema;
        if let Some(found) = candidates.iter().map(version).find(has_text) {
            return reply(found);
        }
        let normalize = self.submit.normalize || config.normalize == Some(true);
        let (text, fingerprint) = parse(workers, submitted, normalize).await?;
        for index in &candidates {
            if version(index).definition.schema == text
                || self.fingerprint(workers, *index, normalize).await? == Some(fingerprint)
            {
                return reply(version(index));
            }
        }
        let mut definition = Definition::clone(&submitted.definition);
        if *mode != Mode::Import {
            definition.schema = text;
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
            Intent::Check(selector) => Ok(Outcome::Reply(Reply::Incompatibilities(
                self.compare(workers, &definition, selector).await?,
            ))),
            Intent::Register { .. } if *mode != Mode::Readwrite => Ok(Outcome::Add(definition)),
            Intent::Register { .. } => {
                match self.compare(workers, &definition, None).await?.join(". ") {
                    found if found.is_empty() => Ok(Outcome::Add(definition)),
                    found => Err(self.incompatible(&found)),
                }
            }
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

    /// Of the version at this index; `None` if the version cannot be parsed.
    async fn fingerprint(
        &self,
        workers: &dyn Workers,
        index: usize,
        normalize: bool,
    ) -> Result<Option<Guid>> {
        let known = &self.stored[index].fingerprints[usize::from(normalize)];
        let (None, Some(bundle)) = (known.get(), &self.basis.versions[index].1) else {
            return Ok(known.get().copied().flatten());
        };
        let found = match parse(workers, bundle, normalize).await {
            Ok((_, fingerprint)) => Some(fingerprint),
            Err(error) if matches!(error.error_code, Code::INVALID_SCHEMA | Code::TOO_LARGE) => {
                None
            }
            Err(error) => return Err(error),
        };
        Ok(*known.get_or_init(|| found))
    }

    /// The indexes of the versions that match the request apart from their text, the latest first.
    fn candidates(&self) -> Vec<usize> {
        let sent = &self.basis.submitted.definition;
        let (deleted, id, number) = match self.submit.intent {
            Intent::Register { id, version, .. } => (Deleted::No, id, version),
            Intent::Lookup(deleted) => (deleted, None, None),
            Intent::Check(None) => (Deleted::No, None, None),
            Intent::Check(Some(_)) => return Vec::new(),
        };
        let sorted = |it: &Definition| std::collections::BTreeSet::from_iter(it.references.clone());
        let matches = |index: &usize| {
            let version = &self.basis.versions[*index].0;
            let definition = &version.definition;
            deleted.admits(version.deleted)
                && id.is_none_or(|it| it == version.id)
                && number.is_none_or(|it| it == version.version)
                && definition.schema_type == sent.schema_type
                && agrees(sent.metadata.as_ref(), definition.metadata.as_ref())
                && agrees(sent.rule_set.as_ref(), definition.rule_set.as_ref())
                && sorted(definition) == sorted(sent)
        };
        (0..self.basis.versions.len())
            .rev()
            .filter(matches)
            .collect()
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

    async fn compare(
        &self,
        workers: &dyn Workers,
        definition: &Definition,
        selector: Option<Selector>,
    ) -> Result<Vec<String>> {
        let config = &self.basis.config;
        let level = config.compatibility_level.unwrap_or_default();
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
        let (earlier, mut found) = (Vec::from_iter(earlier.take(count)), Vec::new());
        for (version, bundle) in earlier {
            let job = Job::Compare(Comparison {
                new: (&self.basis.submitted).into(),
                old: bundle.as_ref().map(Into::into),
                old_version: version.version,
                is_backward: level.is_backward(),
                is_forward: level.is_forward(),
                is_lenient: config.compatibility_policy == Some(Policy::Lenient),
            });
            match workers.run(job, JobRecords::default()).await? {
                Output::Incompatibilities(more) => found.extend(more),
                _ => return Err(protocol_error()),
            }
            if found.len() >= INCOMPATIBILITIES_MAX {
                break;
            }
        }
        found.truncate(INCOMPATIBILITIES_MAX);
        Ok(found)
    }
}
