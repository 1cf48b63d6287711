//! Validates the records of a batch against the schemas that they name. [`Ids`] are collected in
//! the pass that every batch gets. An [`Inspection`] is a second pass, for payloads, for record
//! names, and to name the records at fault.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use ottla_model::batch::ProducedRecord;
use ottla_model::config::{SchemaValidation, SubjectStrategy, TopicConfig};
use ottla_model::limits::REFUSED_RECORDS_MAX;

use crate::definition::Bundle;
use crate::error::Result;
use crate::schema::Schema;
use crate::wire::{Framed, SchemaId, header_name};

/// The most different schemas in one batch.
pub const IDS_MAX: usize = 256;
const MESSAGE_BYTES_MAX: usize = 300;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub reason: Reason,
    pub message: String,
}

/// A registered schema, which is parsed when that is first needed.
pub struct Known {
    bundle: Bundle,
    parsed: OnceLock<Result<Schema>>,
}

impl Known {
    pub fn new(bundle: Bundle) -> Known {
        Known {
            bundle,
            parsed: OnceLock::new(),
        }
    }

    pub fn bytes(&self) -> usize {
        let imports = self
            .bundle
            .imports
            .iter()
            .map(|it| it.definition.schema.len());
        self.bundle.definition.schema.len() + imports.sum::<usize>()
    }

    pub fn schema(&self) -> Result<&Schema> {
        let parsed = self.parsed.get_or_init(|| Schema::parse(&self.bundle));
        parsed.as_ref().map_err(Clone::clone)
    }
}

/// What the registry says of an id.
pub type Verdict = Result<Arc<Known>, Violation>;

/// The key or the value of a record, and the schema that it names.
pub type Use = (bool, SchemaId);

/// Each part that the topic validates and that is not null: whether it is the key, and its frame.
#[inline]
fn for_each_part<'r>(
    config: &TopicConfig,
    record: &ProducedRecord<'r>,
    mut visit: impl FnMut(bool, Option<Framed<'r>>),
) {
    for (is_key, content) in [(true, record.key), (false, record.value)] {
        if let Some(content) = content
            && config.schema_validation(is_key).0 != SchemaValidation::Off
        {
            visit(
                is_key,
                Framed::read(content, record.header(header_name(is_key))),
            );
        }
    }
}

/// The schemas that a batch names.
#[derive(Debug, Default)]
pub struct Ids {
    pub all: Vec<Use>,
    /// Whether a record names none, or one too many.
    is_incomplete: bool,
}

impl Ids {
    #[inline]
    pub fn note(&mut self, config: &TopicConfig, record: &ProducedRecord<'_>) {
        for_each_part(config, record, |is_key, framed| match framed {
            Some(it) if self.all.contains(&(is_key, it.id)) => {}
            Some(it) if self.all.len() < IDS_MAX => self.all.push((is_key, it.id)),
            _ => self.is_incomplete = true,
        });
    }

    /// Whether the batch is valid without an inspection.
    pub fn suffice(&self, config: &TopicConfig, verdicts: &BTreeMap<Use, Verdict>) -> bool {
        let is_by_id = |it: &Use| {
            config.schema_validation(it.0) == (SchemaValidation::Id, SubjectStrategy::Topic)
        };
        !self.is_incomplete && self.all.iter().all(is_by_id) && verdicts.values().all(Result::is_ok)
    }
}

/// The records of a batch with the same kind of violation.
#[derive(Debug)]
pub struct Offenders {
    pub count: u64,
    /// The first ones, by their index.
    pub named: Vec<(i32, String)>,
}

/// What an inspection has found.
#[derive(Debug, Default)]
pub struct Findings {
    /// By whether the topic refuses them.
    pub violations: BTreeMap<(bool, Reason), Offenders>,
    /// Subjects that follow from record names, with their records. The registry must confirm them.
    pub subjects: BTreeMap<(Use, String), Vec<i32>>,
}

impl Findings {
    pub fn add(
        &mut self,
        config: &TopicConfig,
        (is_key, index): (bool, i32),
        violation: &Violation,
    ) {
        let is_refused = config.schema_validation(is_key).0 != SchemaValidation::Report;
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

pub struct Inspection {
    pub topic: String,
    pub config: Arc<TopicConfig>,
    pub ids: Ids,
    /// An id without a verdict passes.
    pub verdicts: BTreeMap<Use, Verdict>,
    pub findings: Findings,
}

impl Inspection {
    pub fn inspect(&mut self, record: &ProducedRecord<'_>) {
        let config = Arc::clone(&self.config);
        for_each_part(&config, record, |is_key, framed| {
            if let Err(violation) = self.check((is_key, record.index), framed) {
                self.findings
                    .add(&config, (is_key, record.index), &violation);
            }
        });
    }

    fn check(
        &mut self,
        (is_key, index): (bool, i32),
        framed: Option<Framed<'_>>,
    ) -> Result<(), Violation> {
        let violation = |reason, message| Violation { reason, message };
        let no_id = "it has no schema id; write it with a serializer of the schema registry";
        let framed = framed.ok_or_else(|| violation(Reason::NoId, no_id.to_owned()))?;
        let (id, used) = (framed.id, (is_key, framed.id));
        let known = match self.verdicts.get(&used) {
            Some(verdict) => verdict.as_ref().map_err(Clone::clone)?,
            None if self.ids.all.contains(&used) => return Ok(()),
            None => {
                return Err(violation(
                    Reason::UnknownId,
                    format!("its batch names more than {IDS_MAX} schemas"),
                ));
            }
        };
        let schema = || {
            known.schema().map_err(|it| {
                violation(Reason::Payload, format!("schema {id} cannot be used: {it}"))
            })
        };
        let (step, strategy) = self.config.schema_validation(is_key);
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
            self.findings
                .subjects
                .entry((used, subject))
                .or_default()
                .push(index);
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
