//! Validates the records of a batch against the schemas that they name. [`Ids`] are collected in
//! the pass that every batch gets. An [`Inspection`] is a second pass, for payloads, for record
//! names, and to name the records at fault.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_model::batch::{ProducedRecord, visit_records};
use ottla_model::config::{SchemaValidation, SubjectStrategy, TopicConfig};
use ottla_model::limits::REFUSED_RECORDS_MAX;
use serde::{Deserialize, Serialize};

use crate::definition::Bundle;
use crate::error::Result;
use crate::limits::SUBJECT_BYTES_MAX;
use crate::wire::{Framed, SchemaId, header_name};
use crate::worker::{Schemas, protocol_error};

/// The most different schemas in one batch.
pub const IDS_MAX: usize = 256;
const MESSAGE_BYTES_MAX: usize = 300;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reason {
    NoId,
    UnknownId,
    WrongSubject,
    Payload,
}

impl Reason {
    pub fn name(self) -> &'static str {
        match self {
            Reason::NoId => "no_id",
            Reason::UnknownId => "unknown_id",
            Reason::WrongSubject => "wrong_subject",
            Reason::Payload => "payload",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub reason: Reason,
    pub message: String,
}

/// What the registry says of an id.
pub type Verdict = Result<Arc<Bundle>, Violation>;

/// The key or the value of a record, and the schema that it names.
pub type Use = (bool, SchemaId);

/// How a topic validates values and keys, in this order.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Modes([(SchemaValidation, SubjectStrategy); 2]);

impl Modes {
    #[inline]
    pub fn of(config: &TopicConfig) -> Modes {
        Modes([
            config.schema_validation(false),
            config.schema_validation(true),
        ])
    }

    #[inline]
    fn get(self, is_key: bool) -> (SchemaValidation, SubjectStrategy) {
        self.0[usize::from(is_key)]
    }
}

/// Each part that the topic validates and that is not null: whether it is the key, and its frame.
#[inline]
fn for_each_part<'r>(
    modes: Modes,
    record: &ProducedRecord<'r>,
    mut visit: impl FnMut(bool, Option<Framed<'r>>),
) {
    for (is_key, content) in [(true, record.key), (false, record.value)] {
        if let Some(content) = content
            && modes.get(is_key).0 != SchemaValidation::Off
        {
            visit(
                is_key,
                Framed::read(content, record.header(header_name(is_key))),
            );
        }
    }
}

/// The schemas that a batch names.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Ids {
    pub all: Vec<Use>,
    /// For values and for keys: whether one names no schema, or a schema too many.
    is_incomplete: [bool; 2],
    /// Of the records, without compression.
    pub(crate) bytes: usize,
}

impl Ids {
    #[inline]
    pub fn note(&mut self, config: &TopicConfig, record: &ProducedRecord<'_>) {
        self.bytes += record.bytes();
        for_each_part(Modes::of(config), record, |is_key, framed| match framed {
            Some(it) if self.all.contains(&(is_key, it.id)) => {}
            Some(it) if self.all.len() < IDS_MAX => self.all.push((is_key, it.id)),
            _ => self.is_incomplete[usize::from(is_key)] = true,
        });
    }

    /// Whether the keys, or the values, are valid without an inspection.
    pub fn suffice(&self, modes: Modes, is_key: bool, verdicts: &BTreeMap<Use, Verdict>) -> bool {
        let is_by_id = modes.get(is_key) == (SchemaValidation::Id, SubjectStrategy::Topic);
        let mut used = self.all.iter().filter(|it| it.0 == is_key);
        !self.is_incomplete[usize::from(is_key)]
            && used.all(|it| is_by_id && verdicts.get(it).is_none_or(Result::is_ok))
    }
}

/// The records of a batch with the same kind of violation.
#[derive(Debug, Serialize, Deserialize)]
pub struct Offenders {
    pub count: u64,
    /// The first ones, by their index.
    pub named: Vec<(i32, String)>,
}

/// What an inspection has found.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Findings {
    /// By whether the topic refuses them.
    pub violations: BTreeMap<(bool, Reason), Offenders>,
    /// Subjects that follow from record names, with their records. The registry must confirm them.
    pub subjects: BTreeMap<(Use, String), Vec<i32>>,
}

impl Findings {
    pub fn add(&mut self, modes: Modes, (is_key, index): (bool, i32), violation: &Violation) {
        let is_refused = modes.get(is_key).0 != SchemaValidation::Report;
        let all = self.violations.entry((is_refused, violation.reason));
        let all = all.or_insert(Offenders {
            count: 0,
            named: Vec::new(),
        });
        all.count += 1;
        if all.named.len() < REFUSED_RECORDS_MAX {
            let (part, message) = (if is_key { "key" } else { "value" }, &violation.message);
            let message = &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)];
            all.named.push((
                index,
                format!("the {part} fails schema validation: {message}"),
            ));
        }
    }

    /// The first records for which the batch is refused, each once and in order.
    pub fn refused(&self) -> BTreeMap<i32, String> {
        let refused = self
            .violations
            .iter()
            .filter(|((is_refused, _), _)| *is_refused);
        refused.flat_map(|(_, it)| it.named.clone()).collect()
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Inspection {
    pub topic: String,
    pub modes: Modes,
    pub ids: Ids,
    /// An id without a verdict passes.
    pub verdicts: BTreeMap<Use, Result<(), Violation>>,
}

impl Inspection {
    /// Whether the schema of these keys or values must be loaded.
    pub fn needs_schema(&self, is_key: bool) -> bool {
        self.modes.get(is_key) != (SchemaValidation::Id, SubjectStrategy::Topic)
    }

    pub fn run(&self, schemas: &Schemas, batch: &[u8]) -> Result<Findings> {
        let mut findings = Findings::default();
        let visited = visit_records(batch, &mut |record| {
            for_each_part(self.modes, record, |is_key, framed| {
                let part = (is_key, record.index);
                if let Err(violation) = self.check(schemas, &mut findings, part, framed) {
                    findings.add(self.modes, part, &violation);
                }
            });
        });
        visited.map(|()| findings).map_err(|_| protocol_error())
    }

    fn check(
        &self,
        schemas: &Schemas,
        findings: &mut Findings,
        (is_key, index): (bool, i32),
        framed: Option<Framed<'_>>,
    ) -> Result<(), Violation> {
        let violation = |reason, message| Violation { reason, message };
        let no_id = "it has no schema id; write it with a serializer of the schema registry";
        let framed = framed.ok_or_else(|| violation(Reason::NoId, no_id.to_owned()))?;
        let (id, used) = (framed.id, (is_key, framed.id));
        match self.verdicts.get(&used) {
            Some(verdict) => verdict.clone()?,
            None if self.ids.all.contains(&used) => return Ok(()),
            None => {
                return Err(violation(
                    Reason::UnknownId,
                    format!("its batch names more than {IDS_MAX} schemas"),
                ));
            }
        };
        let schema = || {
            schemas.get(id).map_err(|it| {
                violation(Reason::Payload, format!("schema {id} cannot be used: {it}"))
            })
        };
        let (step, strategy) = self.modes.get(is_key);
        if strategy != SubjectStrategy::Topic {
            let subject = strategy.subject(
                &self.topic,
                is_key,
                schema()?.record_name(&framed).as_deref(),
            );
            let subject = subject.ok_or_else(|| {
                violation(
                    Reason::WrongSubject,
                    format!("schema {id} has no record name"),
                )
            })?;
            let key = (used, subject);
            let is_full =
                findings.subjects.len() >= IDS_MAX && !findings.subjects.contains_key(&key);
            if is_full || key.1.len() > SUBJECT_BYTES_MAX {
                let message = format!(
                    "its record name is too long for a subject, or its batch has more than {IDS_MAX} record names"
                );
                return Err(violation(Reason::WrongSubject, message));
            }
            findings.subjects.entry(key).or_default().push(index);
        }
        if step == SchemaValidation::Id {
            return Ok(());
        }
        let checked = schema()?.validate(&framed);
        checked.map_err(|why| {
            violation(
                Reason::Payload,
                format!("it does not match schema {id}: {why}"),
            )
        })
    }
}
