//! A schema as it is registered and served.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use md5::{Digest as _, Md5};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use uuid::Uuid;

use crate::error::{Code, Result};
use crate::limits::{ANNEX_BYTES_MAX, SCHEMA_BYTES_MAX};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    #[default]
    #[serde(alias = "")]
    Avro,
    Protobuf,
    Json,
}

impl Format {
    pub const ALL: [Format; 3] = [Format::Json, Format::Protobuf, Format::Avro];

    pub fn name(self) -> &'static str {
        match self {
            Format::Avro => "AVRO",
            Format::Protobuf => "PROTOBUF",
            Format::Json => "JSON",
        }
    }
}

/// A version of another subject, and the name under which a schema uses it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    /// In a request, -1 is the latest.
    pub version: i32,
}

/// `NAME=SUBJECT` for the latest version, or `NAME=SUBJECT:VERSION`.
impl FromStr for Reference {
    type Err = String;

    fn from_str(text: &str) -> Result<Reference, String> {
        let (name, target) = text
            .split_once('=')
            .ok_or("write NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
        let numbered = target
            .rsplit_once(':')
            .and_then(|(subject, it)| Some((subject, it.parse().ok()?)));
        let (subject, version) = numbered.unwrap_or((target, -1));
        Ok(Reference {
            name: name.to_owned(),
            subject: subject.to_owned(),
            version,
        })
    }
}

/// With the field names of the REST API.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Definition {
    #[serde(default, deserialize_with = "null_as_default")]
    pub schema_type: Format,
    #[serde(
        default,
        deserialize_with = "null_as_default",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub references: Vec<Reference>,
    /// Kept for clients, like the rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
    #[serde(default, deserialize_with = "null_as_default")]
    pub schema: String,
}

fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

impl Definition {
    pub fn new(schema_type: Format, schema: impl Into<String>) -> Definition {
        Definition {
            schema_type,
            schema: schema.into(),
            ..Definition::default()
        }
    }

    /// The MD5 of its content. Without metadata and rules, Confluent's registry computes the same
    /// from the same text.
    pub fn guid(&self) -> Guid {
        let mut hash = Md5::new();
        hash.update(&self.schema);
        for it in &self.references {
            hash.update(&it.name);
            hash.update(&it.subject);
            hash.update(it.version.to_be_bytes());
        }
        for it in self.metadata.iter().chain(&self.rule_set) {
            hash.update(it.to_string());
        }
        Guid(hash.finalize().into())
    }

    /// The value of a property of its metadata.
    pub fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?["properties"][name].as_str()
    }

    pub fn bytes(&self) -> usize {
        let references = self
            .references
            .iter()
            .map(|it| it.name.len() + it.subject.len() + 64);
        let others = self
            .metadata
            .iter()
            .chain(&self.rule_set)
            .map(|it| it.to_string().len());
        self.schema.len() + references.chain(others).sum::<usize>()
    }

    /// Whether a request only adds metadata or rules to the latest schema of its subject.
    pub(crate) fn amends_latest(&self) -> bool {
        self.schema.is_empty() && (self.metadata.is_some() || self.rule_set.is_some())
    }

    pub(crate) fn check_size(&self) -> Result<()> {
        let bytes = self.schema.len();
        let message = if bytes > SCHEMA_BYTES_MAX {
            format!("the schema has {bytes} bytes; at most {SCHEMA_BYTES_MAX} are allowed")
        } else if self.bytes() - bytes > ANNEX_BYTES_MAX {
            format!("references, metadata and rules have more than {ANNEX_BYTES_MAX} bytes")
        } else {
            return Ok(());
        };
        Err(Code::TOO_LARGE.with(message))
    }
}

/// The identity of a schema in every registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Guid(pub [u8; 16]);

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Uuid::from_bytes(self.0).fmt(f)
    }
}

impl FromStr for Guid {
    type Err = String;

    fn from_str(text: &str) -> Result<Guid, String> {
        let parsed = Uuid::parse_str(text).map_err(|_| format!("'{text}' is no GUID"));
        parsed.map(|it| Guid(it.into_bytes()))
    }
}

impl TryFrom<String> for Guid {
    type Error = String;

    fn try_from(text: String) -> Result<Guid, String> {
        text.parse()
    }
}

impl From<Guid> for String {
    fn from(guid: Guid) -> String {
        guid.to_string()
    }
}

/// A schema that another one uses, directly or not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Import {
    pub name: String,
    pub definition: Arc<Definition>,
}

/// A schema with all that is needed to parse it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bundle {
    pub definition: Arc<Definition>,
    /// Each comes after those that it uses.
    pub imports: Vec<Import>,
}

impl Bundle {
    /// Of all its texts.
    pub fn bytes(&self) -> usize {
        let imports = self.imports.iter().map(|it| it.definition.schema.len());
        self.definition.schema.len() + imports.sum::<usize>()
    }
}

impl From<Definition> for Bundle {
    fn from(definition: Definition) -> Bundle {
        Bundle {
            definition: Arc::new(definition),
            imports: Vec::new(),
        }
    }
}
