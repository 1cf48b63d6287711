//! The jobs of a schema worker. A node parses schemas and reads records only in such jobs, which
//! run in child processes (`docs/adr/0046-schemas-are-parsed-in-worker-processes.md`).

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::decoding::{self, DecodedText, Matches, Search};
use crate::definition::{Bundle, Definition, Format, Guid, Import};
use crate::error::{Code, Error, Result};
use crate::incompatibility::Sides;
use crate::schema::{Rendering, Schema};
use crate::validation::{Findings, Inspection};
use crate::wire::SchemaId;

const CPU_TIME_MAX: Duration = Duration::from_secs(5);
const RECORDS_CPU_TIME: Duration = Duration::from_millis(500);
const RECORDS_CPU_MICROS_PER_BYTE: u64 = 2;
const RECORDS_MEMORY_BYTES: u64 = 32 << 20;
const RECORDS_MEMORY_PER_BYTE: u64 = 256;

/// Runs jobs for one caller.
pub trait Workers: Send + Sync {
    /// Fails with [`Code::TOO_LARGE`] if the job exceeds its budget or crashes.
    fn run(
        &self,
        job: Job,
        records: JobRecords,
    ) -> Pin<Box<dyn Future<Output = Result<Output>> + Send + '_>>;
}

/// The records that a job reads, and their schemas.
#[derive(Debug, Clone, Default)]
pub struct JobRecords {
    pub bytes: Bytes,
    pub schemas: BTreeMap<SchemaId, Arc<Bundle>>,
}

/// The parts of a [`Bundle`] that a parser reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    format: Format,
    text: String,
    /// Name, format and text.
    imports: Vec<(String, Format, String)>,
}

impl From<&Bundle> for Source {
    fn from(bundle: &Bundle) -> Source {
        let import = |it: &Import| {
            (
                it.name.clone(),
                it.definition.schema_type,
                it.definition.schema.clone(),
            )
        };
        Source {
            format: bundle.definition.schema_type,
            text: bundle.definition.schema.clone(),
            imports: bundle.imports.iter().map(import).collect(),
        }
    }
}

impl Source {
    fn parse(self) -> Result<Schema> {
        let imports = self.imports.into_iter().map(|(name, format, text)| Import {
            name,
            definition: Arc::new(Definition::new(format, text)),
        });
        Schema::parse(&Bundle {
            definition: Arc::new(Definition::new(self.format, self.text)),
            imports: imports.collect(),
        })
    }
}

/// A compatibility check against one version.
#[derive(Debug, Serialize, Deserialize)]
pub struct Comparison {
    pub new: Source,
    /// `None` if a reference of the version is missing.
    pub old: Option<Source>,
    pub old_version: i32,
    pub is_backward: bool,
    pub is_forward: bool,
    pub is_lenient: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Job {
    Parse {
        source: Source,
        normalize: bool,
    },
    Render(Source, Rendering),
    Compare(Comparison),
    /// Keeps a schema for the jobs that read records.
    Load(SchemaId, Source),
    /// Reads a record batch.
    Inspect(Inspection),
    /// Reads the result of [`decoding::pack`].
    Decode,
    /// Reads the result of [`decoding::pack`].
    Search(Search),
    /// Reads a key or a value as JSON, and encodes it with the schema `id`.
    Encode {
        id: i32,
        /// The Protobuf message; by default the schema's first.
        message: Option<String>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Output {
    Parsed {
        /// See [`Schema::text`].
        text: String,
        /// Equal for schemas that count as the same.
        fingerprint: Guid,
    },
    Rendered(String),
    Incompatibilities(Vec<String>),
    Loaded,
    Findings(Findings),
    /// The key and the value of each record.
    Decoded(Vec<[DecodedText; 2]>),
    Matches(Vec<Matches>),
    /// See [`Schema::encode_input`].
    Encoded(Result<Vec<u8>, String>),
}

/// What a job may use.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    pub cpu_time: Duration,
    /// The growth of the worker. The worker's own limit holds, too.
    pub memory_bytes: u64,
}

/// For a message that does not follow the protocol between a node and its workers.
pub fn protocol_error() -> Error {
    Code::STORE.with("a message of a schema worker is malformed")
}

impl Job {
    /// The uncompressed size of the records that the job reads; `None` for a job on schemas.
    pub fn record_bytes(&self, records: &[u8]) -> Option<u64> {
        match self {
            Job::Inspect(inspection) => Some(inspection.ids.bytes.max(records.len()) as u64),
            Job::Decode | Job::Search(_) | Job::Encode { .. } => Some(records.len() as u64),
            _ => None,
        }
    }

    /// Small schemas can be costly for good reasons, such as Unicode patterns. So only the budget
    /// of records follows their size.
    pub fn budget(&self, records: &[u8]) -> Budget {
        let Some(bytes) = self.record_bytes(records) else {
            return Budget {
                cpu_time: CPU_TIME_MAX,
                memory_bytes: u64::MAX,
            };
        };
        let proportional = Duration::from_micros(bytes * RECORDS_CPU_MICROS_PER_BYTE);
        Budget {
            cpu_time: (RECORDS_CPU_TIME + proportional).min(CPU_TIME_MAX),
            memory_bytes: RECORDS_MEMORY_BYTES + bytes * RECORDS_MEMORY_PER_BYTE,
        }
    }
}

/// Encodes a job or its result. Both ends are the same program, so the format has no version.
pub fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(message).unwrap_or_default()
}

pub fn decode<'a, T: Deserialize<'a>>(message: &'a [u8]) -> Result<T> {
    postcard::from_bytes(message).map_err(|_| protocol_error())
}

/// Parsed schemas by their ids.
#[derive(Default)]
pub struct Schemas(pub BTreeMap<SchemaId, Result<Schema>>);

impl Schemas {
    pub(crate) fn get(&self, id: SchemaId) -> Result<&Schema, String> {
        match self.0.get(&id) {
            Some(schema) => schema.as_ref().map_err(Error::to_string),
            None => Err(format!("schema {id} could not be fetched")),
        }
    }
}

#[derive(Default)]
pub struct Worker {
    loaded: Schemas,
    /// A registration has several jobs for the same new schema.
    recent: Option<(Source, Schema)>,
}

impl Worker {
    /// Runs an encoded job, and encodes its result.
    pub fn answer(&mut self, job: &[u8], records: &[u8]) -> Vec<u8> {
        encode(&decode(job).and_then(|it| self.run(it, records)))
    }

    pub fn run(&mut self, job: Job, records: &[u8]) -> Result<Output> {
        Ok(match job {
            Job::Parse { source, normalize } => {
                let schema = self.parse(source)?;
                let text = schema.text(normalize);
                let identity = schema.identity().unwrap_or_else(|| text.clone());
                let fingerprint = Definition::new(schema.format(), identity).guid();
                Output::Parsed { text, fingerprint }
            }
            Job::Render(source, Rendering::Serialized) => {
                Output::Rendered(self.parse(source)?.serialized())
            }
            Job::Render(source, Rendering::Resolved) => {
                Output::Rendered(self.parse(source)?.resolved())
            }
            Job::Compare(comparison) => Output::Incompatibilities(self.compare(comparison)?),
            Job::Load(id, source) => {
                self.loaded.0.insert(id, source.parse());
                Output::Loaded
            }
            Job::Inspect(inspection) => Output::Findings(inspection.run(&self.loaded, records)?),
            Job::Decode => Output::Decoded(decoding::decode_page(&self.loaded, records)?),
            Job::Search(search) => Output::Matches(search.run(&self.loaded, records)?),
            Job::Encode { id, message } => {
                Output::Encoded(match self.loaded.get(SchemaId::Number(id)) {
                    Ok(schema) => schema.encode_input(id, records, message.as_deref()),
                    Err(why) => Err(format!("cannot be encoded: {why}")),
                })
            }
        })
    }

    fn parse(&mut self, source: Source) -> Result<&Schema> {
        let recent = match self.recent.take().filter(|it| it.0 == source) {
            Some(recent) => recent,
            None => (source.clone(), source.parse()?),
        };
        Ok(&self.recent.insert(recent).1)
    }

    fn compare(&mut self, comparison: Comparison) -> Result<Vec<String>> {
        let (old_name, new_name) = (
            &format!("version {}", comparison.old_version),
            "the new schema",
        );
        let new = self.parse(comparison.new)?;
        let Some(Ok(old)) = comparison.old.map(Source::parse) else {
            return Ok(vec![format!(
                "{old_name} cannot be parsed, or lacks a reference; delete it, or set the level NONE"
            )]);
        };
        let cannot_read = match comparison.is_lenient {
            true => Schema::cannot_read_leniently,
            false => Schema::cannot_read,
        };
        let (sides, mut found) = (|reader, writer| Sides { reader, writer }, Vec::new());
        if comparison.is_backward {
            found.extend(cannot_read(new, &old, sides(new_name, old_name.as_str())));
        }
        if comparison.is_forward {
            found.extend(cannot_read(&old, new, sides(old_name, new_name)));
        }
        Ok(found.iter().map(ToString::to_string).collect())
    }
}
