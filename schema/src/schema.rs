//! A parsed schema of any format.

use serde::{Deserialize, Serialize};

use crate::avro::Avro;
use crate::definition::{Bundle, Definition, Format};
use crate::error::{Code, Result};
use crate::incompatibility::{Incompatibility, Sides};
use crate::json::Json;
use crate::json_schema::JsonSchema;
use crate::limits::{INCOMPATIBILITIES_MAX, PAYLOAD_BYTES_MAX};
use crate::protobuf::Protobuf;
use crate::wire::{self, Framed};

pub struct Schema(Parsed);

/// A value of the REST API's parameter `format`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rendering {
    /// See [`Schema::serialized`].
    Serialized,
    /// See [`Schema::resolved`].
    Resolved,
}

enum Parsed {
    Avro(Avro),
    Protobuf(Protobuf),
    Json(JsonSchema),
}

impl Definition {
    /// Without a byte-order mark.
    pub(crate) fn text(&self) -> &str {
        self.schema.trim_start_matches('\u{feff}')
    }

    /// The schema in lines, for people.
    pub fn pretty(&self) -> String {
        let json = Json::parse(self.text().as_bytes());
        json.map_or_else(|_| self.text().to_owned(), |it| it.pretty() + "\n")
    }
}

impl Schema {
    pub fn parse(bundle: &Bundle) -> Result<Schema> {
        bundle.definition.check_size()?;
        let format = bundle.definition.schema_type;
        let foreign = bundle
            .imports
            .iter()
            .find(|it| it.definition.schema_type != format);
        let parsed = match (format, foreign) {
            _ if bundle.definition.text().trim().is_empty() => Err("it is empty".to_owned()),
            (_, Some(it)) => Err(format!("the reference '{}' has another format", it.name)),
            (Format::Avro, _) if bundle.definition.text().trim_start().starts_with("syntax") => {
                Err("it looks like Protobuf, which needs the schemaType PROTOBUF".to_owned())
            }
            (Format::Avro, _) => Avro::parse(bundle).map(Parsed::Avro),
            (Format::Protobuf, _) => Protobuf::parse(bundle).map(Parsed::Protobuf),
            (Format::Json, _) => JsonSchema::parse(bundle).map(Parsed::Json),
        };
        let invalid = |why| format!("invalid {} schema: {why}", format.name());
        parsed
            .map(Schema)
            .map_err(|why| Code::INVALID_SCHEMA.with(invalid(why)))
    }

    pub fn format(&self) -> Format {
        match self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// The text that is stored and served. Comments and white space do not change it.
    pub fn text(&self, normalize: bool) -> String {
        match &self.0 {
            Parsed::Avro(it) => it.text(normalize),
            // Sorting could move messages, which records name by their position.
            Parsed::Protobuf(it) => it.text(false),
            Parsed::Json(it) => it.text(normalize),
        }
    }

    /// Equal for schemas that count as the same; `None` if the text already is. Clients print
    /// Protobuf in orders of their own.
    pub(crate) fn identity(&self) -> Option<String> {
        match &self.0 {
            Parsed::Protobuf(it) => Some(it.text(true)),
            _ => None,
        }
    }

    /// A Protobuf file as a descriptor in base64; the text of other formats.
    pub fn serialized(&self) -> String {
        match &self.0 {
            Parsed::Protobuf(it) => it.serialized(),
            _ => self.text(false),
        }
    }

    /// An Avro schema with the types of its references written out; the text of other formats.
    pub fn resolved(&self) -> String {
        match &self.0 {
            Parsed::Avro(it) => it.resolved(),
            _ => self.text(false),
        }
    }

    /// Why this schema cannot read all that `writer` can write.
    pub fn cannot_read(&self, writer: &Schema, sides: Sides<'_>) -> Vec<Incompatibility> {
        let mut found = match (&self.0, &writer.0) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.cannot_read(writer, sides),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => {
                reader.cannot_read(writer, sides)
            }
            (Parsed::Json(reader), Parsed::Json(writer)) => {
                reader.cannot_read(writer, sides, false)
            }
            _ => {
                let (ours, theirs) = (self.format().name(), writer.format().name());
                let reason = format!(
                    "{} is {ours}, and {} is {theirs}",
                    sides.reader, sides.writer
                );
                vec![Incompatibility::new(
                    "schemaType",
                    reason,
                    "use another subject",
                )]
            }
        };
        found.truncate(INCOMPATIBILITIES_MAX);
        found
    }

    /// Like [`Schema::cannot_read`], but open JSON objects may gain optional properties.
    pub fn cannot_read_leniently(&self, writer: &Schema, sides: Sides<'_>) -> Vec<Incompatibility> {
        match (&self.0, &writer.0) {
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.cannot_read(writer, sides, true),
            _ => self.cannot_read(writer, sides),
        }
    }

    /// The name by which the record name strategies find the subject.
    pub fn record_name(&self, framed: &Framed<'_>) -> Option<String> {
        match &self.0 {
            Parsed::Avro(it) => it.name(),
            Parsed::Protobuf(it) => it.message_name(framed),
            Parsed::Json(it) => it.title(),
        }
    }

    /// Why a key or a value does not match the schema. The reason quotes none of its content.
    pub fn validate(&self, framed: &Framed<'_>) -> Result<(), String> {
        check_payload(framed)?;
        match &self.0 {
            Parsed::Avro(it) => it.validate(framed.body),
            Parsed::Protobuf(it) => it.validate(framed),
            Parsed::Json(it) => it.validate(framed.body),
        }
    }

    pub fn decode(&self, framed: &Framed<'_>) -> Result<Json, String> {
        check_payload(framed)?;
        match &self.0 {
            Parsed::Avro(it) => it.decode(framed.body),
            Parsed::Protobuf(it) => it.decode(framed),
            Parsed::Json(_) => Json::parse_exactly(framed.body),
        }
    }

    /// Encodes JSON, with the id as its prefix. `message` names a message of a Protobuf file; by
    /// default it is the first.
    pub fn encode(&self, id: i32, json: &[u8], message: Option<&str>) -> Result<Vec<u8>, String> {
        let mut out = wire::prefix(id);
        match &self.0 {
            Parsed::Protobuf(it) => it.encode(json, message, &mut out)?,
            _ if message.is_some() => return Err("only Protobuf has messages".to_owned()),
            Parsed::Avro(it) => out.extend(it.encode(json)?),
            Parsed::Json(it) => {
                it.validate(json)?;
                out.extend(json);
            }
        }
        Ok(out)
    }

    /// Like [`Schema::encode`], for what a user has typed. The error continues "the value".
    pub fn encode_input(
        &self,
        id: i32,
        json: &[u8],
        message: Option<&str>,
    ) -> Result<Vec<u8>, String> {
        self.encode(id, json, message)
            .map_err(|why| match Json::parse(json) {
                Ok(_) => format!("does not match schema {id}: {why}"),
                Err(why) => format!("must be JSON, where even a string has quotes: {why}"),
            })
    }
}

fn check_payload(framed: &Framed<'_>) -> Result<(), String> {
    match framed.body.len() > PAYLOAD_BYTES_MAX {
        true => Err(format!(
            "payloads above {PAYLOAD_BYTES_MAX} bytes are not decoded"
        )),
        false => Ok(()),
    }
}
