//! Deletions and changes of settings. A change is applied as it is decided. Its records are in an
//! order in which every prefix is a valid state.

use super::dump::ImportOptions;
use super::read::no_subject;
use super::request::{Deleted, Reply, Request, Selector, check_subject};
use super::{Config, Context, Counters, ENTRY_BYTES, GLOBAL, Mode, Record, Registry, VersionValue};
use crate::error::{Code, Result};
use crate::limits::SUBJECT_BYTES_MAX;

impl Registry {
    /// Serves any request but [`Request::Submit`], and adds the records to write to `log`.
    pub fn serve(
        &mut self,
        request: &Request,
        acl: super::Acl<'_>,
        context: Context,
        log: &mut Vec<Record>,
    ) -> Result<Reply> {
        match request {
            Request::Delete {
                subject,
                selector,
                is_permanent,
            } => self.delete(subject, *selector, *is_permanent, log),
            Request::SetConfig { subject, config } => {
                self.set_config(subject, config.as_ref(), context, log)
            }
            Request::SetMode {
                subject,
                mode,
                force,
            } => self.set_mode(subject, (*mode, *force), context, log),
            Request::Import {
                dump,
                dry_run,
                keep_configs,
            } => {
                let options = ImportOptions {
                    dry_run: *dry_run,
                    keep_configs: *keep_configs,
                };
                Ok(Reply::Imported(self.import(dump, options, context, log)))
            }
            _ => self
                .read(request, acl)
                .unwrap_or_else(|| Err(Code::STORE.with("the schema is not evaluated"))),
        }
    }

    /// A record that changes nothing.
    pub fn no_op() -> Record {
        Record::Mode {
            subject: "*".to_owned(),
            mode: None,
        }
    }

    /// The counters come first, so that no id is in the log without being counted.
    pub(super) fn write(&mut self, highest_id: i32, records: Vec<Record>, log: &mut Vec<Record>) {
        let counters = Counters {
            highest_id: highest_id.max(self.counters.highest_id),
            revision: self.counters.revision + 1,
        };
        for record in [Record::Counters(counters)].into_iter().chain(records) {
            if cfg!(debug_assertions) {
                self.check_change(&record);
            }
            self.replay(&record);
            log.push(record);
        }
    }

    pub(super) fn check_room(&self, bytes: usize, context: Context) -> Result<()> {
        match self.bytes + bytes + ENTRY_BYTES > context.bytes_max {
            true => Err(Code::NOT_PERMITTED.with(format!(
                "the registry is full at {} bytes; delete subjects permanently, or raise schema.registry.max.bytes",
                self.bytes
            ))),
            false => Ok(()),
        }
    }

    pub(super) fn check_writable(&self, subject: &str) -> Result<()> {
        match self.mode_of(subject) {
            Mode::Readwrite | Mode::Import => Ok(()),
            _ if subject == GLOBAL => {
                Err(Code::NOT_PERMITTED.with("The registry is in read-only mode."))
            }
            _ => Err(Code::NOT_PERMITTED.with(format!("Subject {subject} is in read-only mode."))),
        }
    }

    /// The versions that a deletion is about.
    fn doomed(
        &self,
        subject: &str,
        selector: Option<Selector>,
        is_permanent: bool,
    ) -> Result<Vec<(i32, VersionValue)>> {
        let all = Vec::from_iter(self.versions(subject, Deleted::Also)?);
        let live = Vec::from_iter(all.iter().copied().filter(|it| !it.1.deleted));
        let Some(selector) = selector else {
            return match (is_permanent, live.is_empty()) {
                (true, true) => Ok(all),
                (false, false) => Ok(live),
                (true, false) => Err(Code::SUBJECT_NOT_SOFT_DELETED.with(format!(
                    "Subject '{subject}' was not deleted first before being permanently deleted."
                ))),
                (false, true) => Err(Code::SUBJECT_SOFT_DELETED.with(format!(
                    "Subject '{subject}' was soft deleted. Set permanent=true to delete permanently."
                ))),
            };
        };
        let (version, value) = match selector {
            Selector::Latest if !is_permanent => *live.last().ok_or_else(|| no_subject(subject))?,
            _ => self.select(subject, selector, Deleted::Also)?,
        };
        match (is_permanent, value.deleted) {
            (true, false) => Err(Code::VERSION_NOT_SOFT_DELETED.with(format!(
                "Subject '{subject}' Version {version} was not deleted first before being permanently deleted."
            ))),
            (false, true) => Err(Code::VERSION_SOFT_DELETED.with(format!(
                "Subject '{subject}' Version {version} was soft deleted. Set permanent=true to delete permanently."
            ))),
            _ => Ok(vec![(version, value)]),
        }
    }

    fn delete(
        &mut self,
        subject: &str,
        selector: Option<Selector>,
        is_permanent: bool,
        log: &mut Vec<Record>,
    ) -> Result<Reply> {
        self.check_writable(subject)?;
        let doomed = self.doomed(subject, selector, is_permanent)?;
        // Records may still use a soft-deleted schema, which needs its references.
        let counted = if is_permanent {
            Deleted::Also
        } else {
            Deleted::No
        };
        let survives =
            |id: &i32| selector.is_some() || self.uses_of(*id).any(|it| **it.0 != *subject);
        for (version, _) in &doomed {
            if let Some(id) = self.referrers_of(subject, *version, counted).find(survives) {
                let how = if is_permanent { " permanently" } else { "" };
                return Err(Code::REFERENCED.with(format!(
                    "schema {id} refers to version {version} of the subject '{subject}'; first delete{how} what /schemas/ids/{id}/versions?deleted={is_permanent} lists"
                )));
            }
        }
        let records = doomed.iter().rev().map(|(version, value)| Record::Version {
            subject: subject.to_owned(),
            version: *version,
            value: (!is_permanent).then_some(VersionValue {
                deleted: true,
                ..*value
            }),
        });
        self.write(0, records.collect(), log);
        let ids = std::collections::BTreeSet::from_iter(doomed.iter().map(|it| it.1.id));
        let unused = ids
            .into_iter()
            .filter(|id| self.uses_of(*id).next().is_none());
        let retired = unused.filter_map(|id| {
            Some(Record::Schema {
                id,
                guid: self.schemas.get(&id)?.guid,
                definition: None,
            })
        });
        let mut records = Vec::from_iter(retired);
        if !self.subjects.contains_key(subject) {
            records.push(Record::Config {
                subject: subject.to_owned(),
                config: None,
            });
            records.push(Record::Mode {
                subject: subject.to_owned(),
                mode: None,
            });
        }
        if !records.is_empty() {
            self.write(0, records, log);
        }
        Ok(Reply::Numbers(doomed.into_iter().map(|it| it.0).collect()))
    }

    fn check_setting(&self, subject: &str, is_new: bool, context: Context) -> Result<()> {
        if subject == GLOBAL {
            return Ok(());
        }
        check_subject(subject)?;
        if is_new {
            self.check_room(subject.len(), context)
        } else {
            Ok(())
        }
    }

    /// Replies what is set, or what was set before a deletion.
    fn set_config(
        &mut self,
        subject: &str,
        config: Option<&Config>,
        context: Context,
        log: &mut Vec<Record>,
    ) -> Result<Reply> {
        let before = self.configs.get(subject).cloned();
        self.check_setting(subject, config.is_some() && before.is_none(), context)?;
        self.check_writable(subject)?;
        if config
            .and_then(|it| it.compatibility_group.as_ref())
            .is_some_and(|it| it.len() > SUBJECT_BYTES_MAX)
        {
            return Err(Code::INVALID_CONFIG.with(format!(
                "compatibilityGroup has at most {SUBJECT_BYTES_MAX} bytes"
            )));
        }
        let reply = match (config, &before) {
            (Some(config), _) => config.clone(),
            (None, None) if subject != GLOBAL => return Err(no_subject(subject)),
            (None, _) => self.config_of(subject),
        };
        let config = config.map(|it| it.clone().or(before.unwrap_or_default()));
        self.write(
            0,
            vec![Record::Config {
                subject: subject.to_owned(),
                config,
            }],
            log,
        );
        Ok(Reply::Config(reply))
    }

    fn set_mode(
        &mut self,
        subject: &str,
        (mode, force): (Option<Mode>, bool),
        context: Context,
        log: &mut Vec<Record>,
    ) -> Result<Reply> {
        let before = self.modes.get(subject).copied();
        self.check_setting(subject, mode.is_some() && before.is_none(), context)?;
        let has_versions = match subject {
            GLOBAL => self.subjects.values().flatten().any(|it| !it.1.deleted),
            _ => self.versions(subject, Deleted::No).is_ok(),
        };
        if mode == Some(Mode::Import)
            && self.mode_of(subject) != Mode::Import
            && has_versions
            && !force
        {
            return Err(Code::NOT_PERMITTED
                .with("Cannot import since found existing subjects; set force=true."));
        }
        let reply = mode.or(before).or((subject == GLOBAL).then(Mode::default));
        let reply = reply.ok_or_else(|| no_subject(subject))?;
        self.write(
            0,
            vec![Record::Mode {
                subject: subject.to_owned(),
                mode,
            }],
            log,
        );
        Ok(Reply::Mode(reply))
    }
}
