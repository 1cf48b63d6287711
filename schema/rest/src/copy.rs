//! Reads a running registry, piece by piece, with the calls that every registry has.

use std::collections::BTreeMap;

use ottla_schema::Result;
use ottla_schema::registry::{Config, Dump, GLOBAL, SubjectDump};
use serde_json::Value;

use crate::client::{Client, segment};

/// The most notes that are kept.
const NOTES_MAX: usize = 20;

/// Which subjects are copied.
pub type Wanted<'a> = &'a (dyn Fn(&str) -> bool + Sync);

/// Remembers the source's versions, so that a later pass reads only what is new.
#[derive(Debug, Default)]
pub struct Copier {
    /// By subject and version: the id, and whether it was soft-deleted.
    known: BTreeMap<String, BTreeMap<i32, (i32, bool)>>,
    configs: BTreeMap<String, Config>,
    /// The subjects that this pass has not read, the last one first.
    open: Vec<String>,
    /// What does not carry over.
    pub notes: Vec<String>,
}

/// `None` for what is not found, because it may have been deleted meanwhile.
fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        other => other.map(Some),
    }
}

impl Copier {
    /// Begins a pass over the source, and returns the number of its subjects. After a failure, use
    /// a new copier: this one may count versions as copied that were not.
    pub async fn begin(
        &mut self,
        source: &Client,
        wanted: Wanted<'_>,
        with_global: bool,
    ) -> Result<usize> {
        self.notes.clear();
        self.open = source.subjects(true).await?;
        self.open.retain(|it| wanted(it));
        let count = self.open.len();
        self.open.retain(|it| !it.starts_with(":."));
        if self.open.len() < count {
            self.notes.push(format!(
                "{} subjects in contexts are not copied",
                count - self.open.len()
            ));
        }
        self.open.sort_by(|a, b| b.cmp(a));
        self.known
            .retain(|name, _| self.open.binary_search_by(|it| name.cmp(it)).is_ok());
        self.configs
            .retain(|name, _| name == GLOBAL || self.known.contains_key(name));
        let count = self.open.len();
        self.open.extend(with_global.then(String::new));
        Ok(count)
    }

    /// The next piece of the pass; `None` at its end.
    pub async fn next(&mut self, source: &Client) -> Result<Option<Dump>> {
        let (mut dump, mut bytes) = (Dump::default(), 0);
        'subjects: while let Some(subject) = self.open.last().cloned() {
            let (mut all, mut live) = (Vec::new(), Vec::new());
            if subject != GLOBAL {
                // In this order, a version that is added in between is left for the next pass.
                all = optional(source.versions(&subject, true).await)?.unwrap_or_default();
                live = optional(source.versions(&subject, false).await)?.unwrap_or_default();
            }
            let known = self.known.entry(subject.clone()).or_default();
            known.retain(|it, _| all.contains(it));
            // A subject that was deleted for good counts from 1 again.
            if let Some((last, (id, _))) = known.last_key_value()
                && optional(source.version(&subject, Some(*last)).await)?
                    .is_none_or(|it| it.id != *id)
            {
                known.clear();
            }
            for number in &all {
                let deleted = !live.contains(number);
                if known.get(number).is_some_and(|it| it.1 == deleted) {
                    continue;
                }
                if bytes >= Dump::BYTES {
                    break 'subjects;
                }
                if let Some(mut version) = optional(source.version(&subject, Some(*number)).await)?
                {
                    version.deleted = deleted;
                    bytes += version.definition.bytes() + subject.len() + 256;
                    known.insert(*number, (version.id, deleted));
                    dump.versions.push(version);
                }
            }
            dump.settings.extend(self.settings(source, &subject).await?);
            self.open.pop();
        }
        dump.source_highest_id = dump.versions.iter().map(|it| it.id).max();
        Ok((dump != Dump::default()).then_some(dump))
    }

    /// The subject's own configuration, if it has changed. Modes are not copied: a source is often
    /// made read-only for a migration. Nor is a default that the source has never changed.
    async fn settings(&mut self, source: &Client, subject: &str) -> Result<Option<SubjectDump>> {
        let target = format!("/config/{}", segment(subject));
        let Some(own) = optional(source.get::<Value>(target.trim_end_matches('/')).await)? else {
            return Ok(None);
        };
        let of = if subject == GLOBAL {
            "the registry"
        } else {
            subject
        };
        let lacking = Config::UNSUPPORTED.iter().filter(|it| !own[**it].is_null());
        self.notes
            .extend(lacking.map(|it| format!("the setting {it} of {of} is not supported")));
        let config: Option<Config> = serde_json::from_value(own).ok();
        self.notes.extend(
            config
                .is_none()
                .then(|| format!("the settings of {of} are not understood")),
        );
        self.notes.truncate(NOTES_MAX);
        let config =
            config.filter(
                |it| match self.configs.insert(subject.to_owned(), it.clone()) {
                    Some(before) => before != *it,
                    None => subject != GLOBAL || !it.is_default(),
                },
            );
        Ok(config.map(|it| SubjectDump {
            subject: subject.to_owned(),
            config: Some(it),
            mode: None,
        }))
    }
}
