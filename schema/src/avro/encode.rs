//! Encodes JSON as an Avro record. It takes what `decode.rs` writes, and also unions that are
//! wrapped as in Avro's own JSON encoding.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::binary::Reader;
use super::{Avro, Body, Decimal, Field, Kind, Type, binary};
use crate::json::{Json, inexact_numbers};
use crate::limits::TYPE_DEPTH_MAX;

/// Where a value is.
#[derive(Clone, Copy)]
struct At<'a> {
    field: &'a str,
    depth: usize,
    /// In a default, each character of a string stands for a byte.
    is_default: bool,
    /// The numbers of the record that a decimal must not take.
    inexact: &'a [f64],
}

impl Avro {
    pub fn encode(&self, text: &[u8]) -> Result<Vec<u8>, String> {
        let json = &Json::parse(text)?;
        let at = At {
            field: "the record",
            depth: 0,
            is_default: false,
            inexact: &inexact_numbers(text),
        };
        let encoded = self.encode_value(&self.root, json, at)?;
        match self.is_raw() {
            true => Ok(Reader(&encoded).bytes()?.to_vec()),
            false => Ok(encoded),
        }
    }

    /// Why a field's default is no value of its type. Readers fail on such a default.
    pub(super) fn check_default(&self, field: &Field, default: &Json) -> Result<(), String> {
        let at = At {
            field: "the default",
            depth: 0,
            is_default: true,
            inexact: &[],
        };
        self.encode_value(&field.of, default, at).map(drop)
    }

    fn encode_value(&self, of: &Type, json: &Json, at: At<'_>) -> Result<Vec<u8>, String> {
        if at.depth > TYPE_DEPTH_MAX {
            return Err(format!("{} is nested too deeply", at.field));
        }
        let inner = At {
            depth: at.depth + 1,
            ..at
        };
        let value = match (&of.kind, json) {
            (Kind::Primitive("bytes"), _) => {
                self.bytes(of, json, None, at).map(|it| binary::bytes(&it))
            }
            (Kind::Primitive(name), _) => primitive(name, json),
            (Kind::Array(of), Json::Array(all)) => {
                let all = all.iter().map(|it| self.encode_value(of, it, inner));
                Some(binary::blocks(&all.collect::<Result<Vec<_>, _>>()?))
            }
            (Kind::Map(of), Json::Object(all)) => {
                let all = all.iter().map(|(key, it)| {
                    Ok([
                        binary::bytes(key.as_bytes()),
                        self.encode_value(of, it, inner)?,
                    ]
                    .concat())
                });
                Some(binary::blocks(&all.collect::<Result<Vec<_>, String>>()?))
            }
            (Kind::Union(branches), _) => self.branch(branches, json, at)?,
            (Kind::Named(index), _) => match (&self.named[*index].body, json) {
                (Body::Fixed(size), _) => {
                    let bytes = self.bytes(of, json, Some(*size as usize), at);
                    bytes.filter(|it| it.len() as u64 == *size)
                }
                (Body::Enum { symbols, .. }, Json::String(symbol)) => {
                    let index = symbols.iter().position(|it| it == symbol);
                    index.map(|it| binary::long(it as i64))
                }
                (Body::Record { fields, .. }, Json::Object(_)) => {
                    Some(self.record(fields, json, inner)?)
                }
                _ => None,
            },
            _ => None,
        };
        value.ok_or_else(|| match self.decimal(of) {
            Some(Decimal { precision, scale }) => format!(
                "{} is no decimal of at most {precision} digits, {scale} of them after the point; long ones need quotes",
                at.field
            ),
            None => format!("{} is no valid {}", at.field, self.describe(of)),
        })
    }

    /// The first branch that takes the value; those that round or add defaults come last. If only
    /// one is not null, its error says most.
    fn branch(
        &self,
        branches: &[Type],
        json: &Json,
        at: At<'_>,
    ) -> Result<Option<Vec<u8>>, String> {
        let union = |index: usize, value: Vec<u8>| Some(binary::prefixed(index, &value));
        if let [(name, wrapped)] = json.members()
            && let Some(index) = branches.iter().position(|it| self.branch_name(it) == *name)
            && let Ok(value) = self.encode_value(&branches[index], wrapped, at)
        {
            return Ok(union(index, value));
        }
        let mut errors = Vec::new();
        let mut ordered = Vec::from_iter(branches.iter().enumerate());
        ordered.sort_by_key(|it| match it.1.kind {
            Kind::Primitive("double") if !at.is_default => 1,
            Kind::Primitive("float") if !at.is_default => 2,
            _ => i32::from(
                self.fields(it.1)
                    .is_some_and(|it| it.len() != json.members().len())
                    && !at.is_default,
            ),
        });
        for (index, branch) in ordered {
            match self.encode_value(branch, json, at) {
                Ok(value) => return Ok(union(index, value)),
                Err(_) if matches!(branch.kind, Kind::Primitive("null")) => {}
                Err(error) => errors.push(error),
            }
        }
        <[String; 1]>::try_from(errors).map_or(Ok(None), |[error]| Err(error))
    }

    fn record(&self, fields: &[Field], json: &Json, at: At<'_>) -> Result<Vec<u8>, String> {
        let is_known = |name: &String| fields.iter().any(|it| it.name == *name);
        if let Some((name, _)) = json.members().iter().find(|it| !is_known(&it.0)) {
            return Err(format!("the schema has no field {name}"));
        }
        let values = fields.iter().map(|it| {
            let field = &format!("the field {}", it.name);
            let (json, field, is_default) = match (json.get(&it.name), &it.default) {
                (Some(json), _) => (json, field, at.is_default),
                (None, Some(default)) => (default, &format!("the default of {field}"), true),
                (None, None) => return Err(format!("{field} is missing, and has no default")),
            };
            self.encode_value(
                &it.of,
                json,
                At {
                    field,
                    is_default,
                    ..at
                },
            )
        });
        Ok(values.collect::<Result<Vec<_>, _>>()?.concat())
    }

    fn bytes(&self, of: &Type, json: &Json, size: Option<usize>, at: At<'_>) -> Option<Vec<u8>> {
        match (self.decimal(of), json) {
            _ if at.is_default => json
                .as_str()?
                .chars()
                .map(|it| u8::try_from(it).ok())
                .collect(),
            (Some(of), Json::String(text)) => of.encode(text, size),
            (Some(of), Json::Number(number)) if number.is_f64() => {
                let exact = number.as_f64().filter(|it| !at.inexact.contains(it))?;
                of.encode(&exact.to_string(), size)
            }
            (Some(of), Json::Number(number)) => of.encode(&number.to_string(), size),
            _ => BASE64_STANDARD.decode(json.as_str()?).ok(),
        }
    }
}

fn primitive(name: &str, json: &Json) -> Option<Vec<u8>> {
    let float = || match json.as_str() {
        Some(text @ ("NaN" | "Infinity" | "-Infinity")) => text.parse().ok(),
        _ => json.as_number()?.as_f64(),
    };
    Some(match (name, json) {
        ("null", Json::Null) => Vec::new(),
        ("boolean", Json::Bool(it)) => vec![u8::from(*it)],
        ("int", Json::Number(it)) => binary::long(i32::try_from(it.as_i64()?).ok()?.into()),
        ("long", Json::Number(it)) => binary::long(it.as_i64()?),
        ("float", _) => {
            let fits = |it: &f64| (*it as f32).is_finite() == it.is_finite();
            (float().filter(fits)? as f32).to_le_bytes().into()
        }
        ("double", _) => float()?.to_le_bytes().into(),
        ("string", Json::String(it)) => binary::bytes(it.as_bytes()),
        _ => return None,
    })
}
