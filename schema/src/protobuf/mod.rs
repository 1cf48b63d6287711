//! Protobuf. A file arrives as text or as a descriptor in base64; both compile to the same
//! descriptor, from which the stored text is printed.

mod compatibility;
mod files;
mod print;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost::Message as _;
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, SerializeOptions};

use crate::definition::Bundle;
use crate::json::Json;
use crate::wire::{Framed, put_message_path};

pub struct Protobuf {
    file: FileDescriptor,
    compiler_output: Vec<u8>,
}

impl Protobuf {
    pub fn parse(bundle: &Bundle) -> Result<Protobuf, String> {
        let text = bundle.definition.text();
        let (file, compiler_output) = files::compile(text, &bundle.imports)?;
        let parsed = Protobuf {
            file,
            compiler_output,
        };
        if files::descriptor(text).is_none() {
            return Ok(parsed);
        }
        // A descriptor can say what no text can.
        let (file, compiler_output) = files::compile(&parsed.text(false), &bundle.imports)?;
        Ok(Protobuf {
            file,
            compiler_output,
        })
    }

    pub fn text(&self, is_sorted: bool) -> String {
        print::file(&self.file, is_sorted)
    }

    pub fn serialized(&self) -> String {
        // A set of one file: a tag, a length, the file.
        let mut file = self.compiler_output.get(1..).unwrap_or_default();
        let _ = prost::encoding::decode_varint(&mut file);
        BASE64_STANDARD.encode(file)
    }

    /// Some serializers count the entries of maps among the nested messages, and Java's does not.
    fn message_at(&self, path: &[usize]) -> Option<MessageDescriptor> {
        let (first, rest) = path.split_first()?;
        rest.iter()
            .try_fold(self.file.messages().nth(*first)?, |parent, index| {
                let found = parent
                    .child_messages()
                    .nth(*index)
                    .filter(|it| !it.is_map_entry());
                found.or_else(|| {
                    parent
                        .child_messages()
                        .filter(|it| !it.is_map_entry())
                        .nth(*index)
                })
            })
    }

    pub fn message_name(&self, framed: &Framed<'_>) -> Option<String> {
        Some(
            self.message_at(&framed.message()?.0)?
                .full_name()
                .to_owned(),
        )
    }

    fn read(&self, framed: &Framed<'_>) -> Result<DynamicMessage, String> {
        let (path, payload) = framed
            .message()
            .ok_or("the message indexes are malformed")?;
        let message = self
            .message_at(&path)
            .ok_or("the message indexes name no message")?;
        DynamicMessage::decode(message, payload).map_err(|it| it.to_string())
    }

    pub fn validate(&self, framed: &Framed<'_>) -> Result<(), String> {
        self.read(framed).map(drop)
    }

    pub fn decode(&self, framed: &Framed<'_>) -> Result<Json, String> {
        let options = SerializeOptions::new()
            .use_proto_field_name(true)
            .skip_default_fields(false)
            .stringify_64_bit_integers(false);
        let mut to = serde_json::Serializer::new(Vec::new());
        let written = self.read(framed)?.serialize_with_options(&mut to, &options);
        written.map_err(|it| it.to_string())?;
        Json::parse(&to.into_inner())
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
        out.extend(message.map_err(|it| it.to_string())?.encode_to_vec());
        Ok(())
    }
}
