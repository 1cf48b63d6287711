//! Decodes Avro records to plain JSON: unions are not wrapped, decimals are strings, and other
//! bytes are base64.

use std::error::Error as _;
use std::io;

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::types::Value;
use apache_avro::util::{max_allocation_bytes, max_decode_recursion_depth};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Number, json};

use super::{Avro, Body, Kind, Type};
use crate::json::Json;
use crate::limits::{DECODED_BYTES_MAX, TYPE_DEPTH_MAX};

impl Avro {
    /// The schema for `apache-avro`, which is stricter than Java about names, defaults and logical
    /// types. None of them changes the encoding, so it gets the structure alone.
    pub(super) fn codec(&self) -> Result<&apache_avro::Schema, String> {
        let codec = self.codec.get_or_init(|| {
            max_allocation_bytes(DECODED_BYTES_MAX);
            max_decode_recursion_depth(TYPE_DEPTH_MAX);
            let structure = self.structure(&self.root, &mut vec![false; self.named.len()], 0)?;
            apache_avro::Schema::parse(structure).map_err(|it| it.to_string())
        });
        codec.as_ref().map_err(Clone::clone)
    }

    fn structure(
        &self,
        of: &Type,
        is_defined: &mut [bool],
        depth: usize,
    ) -> Result<serde_json::Value, String> {
        if depth > TYPE_DEPTH_MAX {
            return Err(format!(
                "its types are nested deeper than {TYPE_DEPTH_MAX} levels"
            ));
        }
        if let Kind::Named(index) = of.kind
            && std::mem::replace(&mut is_defined[index], true)
        {
            return Ok(format!("T{index}").into());
        }
        let mut inner = |it| self.structure(it, is_defined, depth + 1);
        let (name, body) = match &of.kind {
            Kind::Primitive(name) => return Ok((*name).into()),
            Kind::Array(it) => return Ok(json!({"type": "array", "items": inner(it)?})),
            Kind::Map(it) => return Ok(json!({"type": "map", "values": inner(it)?})),
            Kind::Union(all) => return all.iter().map(inner).collect(),
            Kind::Named(index) => (format!("T{index}"), &self.named[*index].body),
        };
        Ok(match body {
            Body::Fixed(size) => json!({"type": "fixed", "name": name, "size": size}),
            Body::Enum { symbols, .. } => {
                let symbols = Vec::from_iter((0..symbols.len()).map(|it| format!("s{it}")));
                json!({"type": "enum", "name": name, "symbols": symbols})
            }
            Body::Record { fields, .. } => {
                let mut all = Vec::new();
                for (number, field) in fields.iter().enumerate() {
                    all.push(json!({"name": format!("f{number}"), "type": inner(&field.of)?}));
                }
                json!({"type": "record", "name": name, "fields": all})
            }
        })
    }

    fn read(&self, mut payload: &[u8]) -> Result<Value, String> {
        // Confluent's serializers write bytes without their length.
        if matches!(self.root.kind, Kind::Primitive("bytes")) {
            return Ok(Value::Bytes(payload.to_vec()));
        }
        let reader = GenericDatumReader::builder(self.codec()?).build();
        let value = reader
            .and_then(|it| it.read_value(&mut payload))
            .map_err(|it| match is_truncated(&it) {
                true => "the Avro record is truncated, or has another schema".to_owned(),
                false => it.to_string(),
            })?;
        match payload.len() {
            0 => Ok(value),
            left => Err(format!("{left} bytes follow the end of the Avro record")),
        }
    }

    pub fn validate(&self, payload: &[u8]) -> Result<(), String> {
        self.read(payload).map(drop)
    }

    pub fn decode(&self, payload: &[u8]) -> Result<Json, String> {
        let json = self.to_json(&self.root, self.read(payload)?);
        json.ok_or_else(|| "the record does not match its schema".to_owned())
    }

    fn to_json(&self, of: &Type, value: Value) -> Option<Json> {
        let body = match of.kind {
            Kind::Named(index) => Some(&self.named[index].body),
            _ => None,
        };
        Some(match (value, &of.kind, body) {
            (Value::Null, ..) => Json::Null,
            (Value::Boolean(it), ..) => Json::Bool(it),
            (Value::Int(it), ..) => Json::Number(it.into()),
            (Value::Long(it), ..) => Json::Number(it.into()),
            // The shortest digits that stand for the float.
            (Value::Float(it), ..) => float(it.to_string().parse().ok()?),
            (Value::Double(it), ..) => float(it),
            (Value::String(it), ..) => Json::String(it),
            (Value::Bytes(it) | Value::Fixed(_, it), ..) => {
                let decimal = self.decimal(of).and_then(|of| decimal(&it, of.scale));
                Json::String(decimal.unwrap_or_else(|| BASE64_STANDARD.encode(it)))
            }
            (Value::Union(index, it), Kind::Union(all), _) => {
                self.to_json(all.get(index as usize)?, *it)?
            }
            (Value::Array(all), Kind::Array(of), _) => Json::Array(
                all.into_iter()
                    .map(|it| self.to_json(of, it))
                    .collect::<Option<_>>()?,
            ),
            (Value::Map(all), Kind::Map(of), _) => {
                let all = std::collections::BTreeMap::from_iter(all).into_iter();
                let all = all.map(|(key, it)| Some((key, self.to_json(of, it)?)));
                Json::Object(all.collect::<Option<_>>()?)
            }
            (Value::Enum(index, _), _, Some(Body::Enum { symbols, .. })) => {
                Json::String(symbols.get(index as usize)?.clone())
            }
            (Value::Record(values), _, Some(Body::Record { fields, .. })) => {
                let all = fields.iter().zip(values);
                let all = all
                    .map(|(it, (_, value))| Some((it.name.clone(), self.to_json(&it.of, value)?)));
                Json::Object(all.collect::<Option<_>>()?)
            }
            _ => return None,
        })
    }
}

fn is_truncated(error: &apache_avro::Error) -> bool {
    let cause = error.source().and_then(|it| it.downcast_ref::<io::Error>());
    cause.is_some_and(|it| it.kind() == io::ErrorKind::UnexpectedEof)
}

/// JSON has no numbers for NaN and the infinities.
fn float(number: f64) -> Json {
    let text = || Json::String(number.to_string().replace("inf", "Infinity"));
    Number::from_f64(number).map_or_else(text, Json::Number)
}

/// `None` beyond 128 bits.
fn decimal(bytes: &[u8], scale: usize) -> Option<String> {
    let mut all = [if *bytes.first()? < 0x80 { 0 } else { 0xff }; 16];
    all[16_usize.checked_sub(bytes.len())?..].copy_from_slice(bytes);
    let unscaled = i128::from_be_bytes(all);
    let digits = format!("{:01$}", unscaled.unsigned_abs(), scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let (sign, point) = (
        if unscaled < 0 { "-" } else { "" },
        if scale > 0 { "." } else { "" },
    );
    Some(format!("{sign}{whole}{point}{fraction}"))
}
