//! Protobuf. A file arrives as text or as a descriptor in base64; both compile to the same
//! descriptor, from which the stored text is printed.

mod aliases;
mod compatibility;
mod files;
mod print;
mod to_json;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost::Message as _;
use prost_reflect::{
    Cardinality, DynamicMessage, FieldDescriptor, FileDescriptor, MessageDescriptor,
    ReflectMessage as _, Value,
};

use crate::definition::Bundle;
use crate::json::Json;
use crate::wire::{Framed, put_message_path};

pub struct Protobuf {
    file: FileDescriptor,
    compiler_output: Vec<u8>,
    /// Whether records must be searched for missing required fields.
    has_required_fields: bool,
}

fn required_fields(message: &MessageDescriptor) -> impl Iterator<Item = FieldDescriptor> {
    message
        .fields()
        .filter(|it| it.cardinality() == Cardinality::Required)
}

/// Java's and Go's parsers refuse a message that lacks a required field.
fn check_required_fields(message: &DynamicMessage) -> Result<(), String> {
    fn check(value: &Value) -> Result<(), String> {
        match value {
            Value::Message(it) => check_required_fields(it),
            Value::List(items) => items.iter().try_for_each(check),
            Value::Map(entries) => entries.values().try_for_each(check),
            _ => Ok(()),
        }
    }
    if let Some(field) = required_fields(&message.descriptor()).find(|it| !message.has_field(it)) {
        let name = aliases::declared_name(field.full_name());
        return Err(format!("the required field {name} is missing"));
    }
    message.fields().try_for_each(|it| check(it.1))?;
    message.extensions().try_for_each(|it| check(it.1))
}

impl Protobuf {
    pub fn parse(bundle: &Bundle) -> Result<Protobuf, String> {
        let text = bundle.definition.text();
        let parsed = Protobuf::compile(text, bundle)?;
        if files::descriptor(text).is_none() {
            return Ok(parsed);
        }
        // A descriptor can say what no text can.
        Protobuf::compile(&parsed.text(false), bundle)
    }

    fn compile(text: &str, bundle: &Bundle) -> Result<Protobuf, String> {
        let (file, compiler_output) = files::compile(text, &bundle.imports)?;
        let has_required_fields = (file.parent_pool().all_messages()).any(|it| {
            it.package_name() != "google.protobuf" && required_fields(&it).next().is_some()
        });
        Ok(Protobuf {
            file,
            compiler_output,
            has_required_fields,
        })
    }

    pub fn text(&self, is_sorted: bool) -> String {
        print::file(&self.file, is_sorted)
    }

    pub fn serialized(&self) -> String {
        // A set of one file: a tag, a length, the file.
        let mut file = self.compiler_output.get(1..).unwrap_or_default();
        let _ = prost::encoding::decode_varint(&mut file);
        let declared = aliases::apply(file, aliases::undone(self.file.file_descriptor_proto()));
        BASE64_STANDARD.encode(declared.as_deref().unwrap_or(file))
    }

    fn message_at(&self, path: &[usize], counts_maps: bool) -> Option<MessageDescriptor> {
        let (first, rest) = path.split_first()?;
        let child = |parent: MessageDescriptor, index: &usize| {
            let mut counted = parent
                .child_messages()
                .filter(|it| counts_maps || !it.is_map_entry());
            counted.nth(*index).filter(|it| !it.is_map_entry())
        };
        rest.iter()
            .try_fold(self.file.messages().nth(*first)?, child)
    }

    /// The type and the payload of a record. Some serializers count the entries of maps among the
    /// nested messages, and Java's does not. Java's meaning holds if only that fits the payload.
    fn message<'a>(&self, framed: &Framed<'a>) -> Result<(MessageDescriptor, &'a [u8]), String> {
        let (path, payload) = framed
            .message()
            .ok_or("the message indexes are malformed")?;
        let fits = |message: &MessageDescriptor| {
            let decoded = DynamicMessage::decode(message.clone(), payload);
            decoded.is_ok_and(|it| it.unknown_fields().next().is_none())
        };
        let of_java = (path.len() > 1).then(|| self.message_at(&path, false));
        let message = match (self.message_at(&path, true), of_java.flatten()) {
            (Some(other), Some(java)) if other != java && !fits(&other) && fits(&java) => java,
            (other, java) => other
                .or(java)
                .ok_or("the message indexes name no message")?,
        };
        Ok((message, payload))
    }

    pub fn message_name(&self, framed: &Framed<'_>) -> Option<String> {
        Some(self.message(framed).ok()?.0.full_name().to_owned())
    }

    fn read(&self, framed: &Framed<'_>) -> Result<DynamicMessage, String> {
        let (message, payload) = self.message(framed)?;
        DynamicMessage::decode(message, payload).map_err(|it| it.to_string())
    }

    pub fn validate(&self, framed: &Framed<'_>) -> Result<(), String> {
        let message = self.read(framed)?;
        match self.has_required_fields {
            true => check_required_fields(&message),
            false => Ok(()),
        }
    }

    pub fn decode(&self, framed: &Framed<'_>) -> Result<Json, String> {
        to_json::to_json(&self.read(framed)?, framed.body.len())
    }

    pub fn encode(&self, json: &[u8], name: Option<&str>, out: &mut Vec<u8>) -> Result<(), String> {
        let message = match name {
            None => self
                .file
                .messages()
                .next()
                .ok_or("the schema has no message")?,
            Some(name) => {
                let all = self.file.parent_pool().all_messages();
                let is_meant = |it: &MessageDescriptor| {
                    format!(".{}", it.full_name()).ends_with(&format!(".{name}"))
                };
                let found = all
                    .filter(|it| it.parent_file() == self.file && is_meant(it))
                    .min_by_key(|it| it.full_name().len());
                found.ok_or(format!("the schema has no message {name}"))?
            }
        };
        // Field numbers of the descriptor alternate with the indexes.
        let path = message.path().iter().skip(1).step_by(2);
        put_message_path(&Vec::from_iter(path.map(|it| *it as usize)), out);
        let mut from = serde_json::Deserializer::from_slice(json);
        let message = DynamicMessage::deserialize(message, &mut from);
        let message = message.and_then(|it| from.end().map(|()| it));
        let message = message.map_err(|it| it.to_string())?;
        check_required_fields(&message)?;
        out.extend(message.encode_to_vec());
        Ok(())
    }
}
