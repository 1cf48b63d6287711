//! Shows a Protobuf message as JSON: the standard mapping, but with the fields' own names and with
//! 64-bit integers as numbers. A part that has no standard mapping is shown by its fields.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, ReflectMessage as _, SerializeOptions, Value,
};

use super::aliases::declared_name;
use crate::budget::DecodeBudget;
use crate::json::Json;
use crate::limits::JSON_DEPTH_MAX;

const ANY: &str = "google.protobuf.Any";

pub fn to_json(message: &DynamicMessage, payload_bytes: usize) -> Result<Json, String> {
    Converter(DecodeBudget::for_payload(payload_bytes)).message(message, 0)
}

/// Whether the type has a JSON form of its own, such as a string for a timestamp.
fn is_well_known(full_name: &str) -> bool {
    let special = [
        "Any",
        "Timestamp",
        "Duration",
        "Struct",
        "FieldMask",
        "Empty",
    ];
    let name = full_name.strip_prefix("google.protobuf.");
    name.is_some_and(|it| special.contains(&it) || it.ends_with("Value") && it != "EnumValue")
}

/// `None` for a value without a JSON form, such as a timestamp after the year 9999.
fn well_known(message: &DynamicMessage) -> Option<Json> {
    let options = SerializeOptions::new().stringify_64_bit_integers(false);
    let mut to = serde_json::Serializer::new(Vec::new());
    message.serialize_with_options(&mut to, &options).ok()?;
    Json::parse(&to.into_inner()).ok()
}

struct Converter(DecodeBudget);

impl Converter {
    fn message(&mut self, message: &DynamicMessage, depth: usize) -> Result<Json, String> {
        if depth > JSON_DEPTH_MAX {
            return Err(format!(
                "the record is nested deeper than {JSON_DEPTH_MAX} levels"
            ));
        }
        let descriptor = message.descriptor();
        if descriptor.full_name() == ANY {
            return self.any(message, depth);
        }
        if is_well_known(descriptor.full_name())
            && let Some(json) = well_known(message)
        {
            return Ok(json);
        }
        let mut members = Vec::new();
        for field in descriptor.fields() {
            if !field.supports_presence() || message.has_field(&field) {
                let value = self.value(&message.get_field(&field), &field.kind(), depth)?;
                members.push((self.0.copy(declared_name(field.name()))?, value));
            }
        }
        for (extension, value) in message.extensions() {
            let value = self.value(value, &extension.kind(), depth)?;
            members.push((self.0.copy(extension.json_name())?, value));
        }
        Ok(Json::Object(members))
    }

    /// The packed message stays base64 if the schema does not know its type.
    fn any(&mut self, any: &DynamicMessage, depth: usize) -> Result<Json, String> {
        let [url, bytes] = [1, 2].map(|it| any.get_field_by_number(it));
        let url = url.as_deref().and_then(Value::as_str).unwrap_or_default();
        let bytes = bytes
            .as_deref()
            .and_then(Value::as_bytes)
            .cloned()
            .unwrap_or_default();
        if url.is_empty() && bytes.is_empty() {
            return Ok(Json::Object(Vec::new()));
        }
        self.0.spend(url.len() + bytes.len())?;
        let name = url.rsplit('/').next().unwrap_or_default();
        let known = any.descriptor().parent_pool().get_message_by_name(name);
        let known = known.or_else(|| DescriptorPool::global().get_message_by_name(name));
        let packed = match known.and_then(|it| DynamicMessage::decode(it, bytes.clone()).ok()) {
            Some(packed) => self.message(&packed, depth + 1)?,
            None => Json::String(BASE64_STANDARD.encode(bytes)),
        };
        let mut members = vec![("@type".to_owned(), url.into())];
        match packed {
            Json::Object(fields) if !is_well_known(name) => members.extend(fields),
            value => members.push(("value".to_owned(), value)),
        }
        Ok(Json::Object(members))
    }

    fn value(&mut self, value: &Value, kind: &Kind, depth: usize) -> Result<Json, String> {
        let json = match value {
            Value::Bool(it) => Json::Bool(*it),
            Value::I32(it) => Json::Number((*it).into()),
            Value::I64(it) => Json::Number((*it).into()),
            Value::U32(it) => Json::Number((*it).into()),
            Value::U64(it) => Json::Number((*it).into()),
            Value::F32(it) => Json::float(*it),
            Value::F64(it) => Json::double(*it),
            Value::String(it) => it.as_str().into(),
            Value::Bytes(it) => Json::String(BASE64_STANDARD.encode(it)),
            Value::EnumNumber(number) => {
                match kind.as_enum().and_then(|it| it.get_value(*number)) {
                    Some(it) if it.full_name() == "google.protobuf.NULL_VALUE" => Json::Null,
                    Some(it) => it.name().into(),
                    None => Json::Number((*number).into()),
                }
            }
            Value::Message(it) => self.message(it, depth + 1)?,
            Value::List(items) => {
                let items = items.iter().map(|it| self.value(it, kind, depth));
                Json::Array(items.collect::<Result<_, _>>()?)
            }
            Value::Map(entries) => {
                let entry = kind.as_message().ok_or("a map has no type")?;
                let (kind, mut members) = (entry.map_entry_value_field().kind(), Vec::new());
                for (key, value) in BTreeMap::from_iter(entries) {
                    let key = match self.value(&key.clone().into(), &kind, depth)? {
                        Json::String(text) => text,
                        other => other.to_string(),
                    };
                    members.push((key, self.value(value, &kind, depth)?));
                }
                Json::Object(members)
            }
        };
        self.0.spend(json.as_str().map_or(0, str::len))?;
        Ok(json)
    }
}
