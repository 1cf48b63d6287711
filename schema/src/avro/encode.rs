//! Encodes JSON as an Avro record. It takes what `decode.rs` writes, and also unions that are
//! wrapped as in Avro's own JSON encoding.

use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::{Avro, Body, Decimal, Field, Kind, Type};
use crate::json::Json;
use crate::limits::TYPE_DEPTH_MAX;

/// The most digits that every JSON number with a fraction keeps.
const EXACT_DIGITS_MAX: usize = 15;

/// Where a value is.
#[derive(Clone, Copy)]
struct At<'a> {
    field: &'a str,
    depth: usize,
    /// In a default, each character of a string stands for a byte.
    is_default: bool,
}

impl Avro {
    pub fn encode(&self, json: &Json) -> Result<Vec<u8>, String> {
        let at = At {
            field: "the record",
            depth: 0,
            is_default: false,
        };
        match self.to_value(&self.root, json, at)? {
            Value::Bytes(bytes) => Ok(bytes),
            value => GenericDatumWriter::builder(self.codec()?)
                .validate(false)
                .build()
                .and_then(|it| it.write_value_to_vec(value))
                .map_err(|it| it.to_string()),
        }
    }

    fn to_value(&self, of: &Type, json: &Json, at: At<'_>) -> Result<Value, String> {
        if at.depth > TYPE_DEPTH_MAX {
            return Err(format!("{} is nested too deeply", at.field));
        }
        let inner = At {
            depth: at.depth + 1,
            ..at
        };
        let value = match (&of.kind, json) {
            (Kind::Primitive("bytes"), _) => self.bytes(of, json, None, at).map(Value::Bytes),
            (Kind::Primitive(name), _) => primitive(name, json),
            (Kind::Array(of), Json::Array(all)) => {
                let all = all.iter().map(|it| self.to_value(of, it, inner));
                Some(Value::Array(all.collect::<Result<_, _>>()?))
            }
            (Kind::Map(of), Json::Object(all)) => {
                let all = all
                    .iter()
                    .map(|(key, it)| Ok((key.clone(), self.to_value(of, it, inner)?)));
                Some(Value::Map(all.collect::<Result<_, String>>()?))
            }
            (Kind::Union(branches), _) => self.branch(branches, json, inner)?,
            (Kind::Named(index), _) => match (&self.named[*index].body, json) {
                (Body::Fixed(size), _) => {
                    let bytes = self.bytes(of, json, Some(*size as usize), at);
                    bytes
                        .filter(|it| it.len() as u64 == *size)
                        .map(|it| Value::Fixed(it.len(), it))
                }
                (Body::Enum { symbols, .. }, Json::String(symbol)) => {
                    let index = symbols.iter().position(|it| it == symbol);
                    index.map(|it| Value::Enum(it as u32, format!("s{it}")))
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

    /// The first branch that takes the value; those that round come last. If only one is not null,
    /// its error says most.
    fn branch(&self, branches: &[Type], json: &Json, at: At<'_>) -> Result<Option<Value>, String> {
        let union = |index: usize, value| Some(Value::Union(index as u32, Box::new(value)));
        if let [(name, wrapped)] = json.members()
            && let Some(index) = branches.iter().position(|it| self.branch_name(it) == *name)
            && let Ok(value) = self.to_value(&branches[index], wrapped, at)
        {
            return Ok(union(index, value));
        }
        let mut errors = Vec::new();
        let mut ordered = Vec::from_iter(branches.iter().enumerate());
        ordered.sort_by_key(|it| match it.1.kind {
            Kind::Primitive("double") if !at.is_default => 1,
            Kind::Primitive("float") if !at.is_default => 2,
            _ => 0,
        });
        for (index, branch) in ordered {
            match self.to_value(branch, json, at) {
                Ok(value) => return Ok(union(index, value)),
                Err(_) if matches!(branch.kind, Kind::Primitive("null")) => {}
                Err(error) => errors.push(error),
            }
        }
        <[String; 1]>::try_from(errors).map_or(Ok(None), |[error]| Err(error))
    }

    fn record(&self, fields: &[Field], json: &Json, at: At<'_>) -> Result<Value, String> {
        let is_known = |name: &String| fields.iter().any(|it| it.name == *name);
        if let Some((name, _)) = json.members().iter().find(|it| !is_known(&it.0)) {
            return Err(format!("the schema has no field {name}"));
        }
        let values = fields.iter().enumerate().map(|(number, it)| {
            let field = &format!("the field {}", it.name);
            let (json, field, is_default) = match (json.get(&it.name), &it.default) {
                (Some(json), _) => (json, field, at.is_default),
                (None, Some(default)) => (default, &format!("the default of {field}"), true),
                (None, None) => return Err(format!("{field} is missing, and has no default")),
            };
            let value = self.to_value(
                &it.of,
                json,
                At {
                    field,
                    is_default,
                    ..at
                },
            )?;
            Ok((format!("f{number}"), value))
        });
        values.collect::<Result<_, _>>().map(Value::Record)
    }

    fn bytes(&self, of: &Type, json: &Json, size: Option<usize>, at: At<'_>) -> Option<Vec<u8>> {
        match (self.decimal(of), json) {
            _ if at.is_default => json
                .as_str()?
                .chars()
                .map(|it| u8::try_from(it).ok())
                .collect(),
            (Some(of), Json::String(text)) => decimal(text, of, size),
            (Some(of), Json::Number(number)) => {
                let text = number.to_string();
                let digits = text.trim_start_matches(['-', '0', '.']).replace('.', "");
                let is_exact = !number.is_f64() || digits.len() <= EXACT_DIGITS_MAX;
                decimal(&text, of, size).filter(|_| is_exact)
            }
            _ => BASE64_STANDARD.decode(json.as_str()?).ok(),
        }
    }
}

fn primitive(name: &str, json: &Json) -> Option<Value> {
    let float = || match json.as_str() {
        Some(text @ ("NaN" | "Infinity" | "-Infinity")) => text.parse().ok(),
        _ => json.as_number()?.as_f64(),
    };
    Some(match (name, json) {
        ("null", Json::Null) => Value::Null,
        ("boolean", Json::Bool(it)) => Value::Boolean(*it),
        ("int", Json::Number(it)) => Value::Int(it.as_i64()?.try_into().ok()?),
        ("long", Json::Number(it)) => Value::Long(it.as_i64()?),
        ("float", _) => {
            let fits = |it: &f64| (*it as f32).is_finite() == it.is_finite();
            Value::Float(float().filter(fits)? as f32)
        }
        ("double", _) => Value::Double(float()?),
        ("string", Json::String(it)) => Value::String(it.clone()),
        _ => return None,
    })
}

/// Two's complement, in `size` bytes or the fewest. `None` if it has too many digits.
fn decimal(text: &str, of: Decimal, size: Option<usize>) -> Option<Vec<u8>> {
    let Decimal { precision, scale } = of;
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction = Some(fraction.trim_end_matches('0')).filter(|it| it.len() <= scale)?;
    whole.chars().find(char::is_ascii_digit)?;
    let unscaled: i128 = format!("{whole}{fraction:0<scale$}").parse().ok()?;
    if unscaled.unsigned_abs().to_string().len() > precision {
        return None;
    }
    let spare_bits = unscaled.leading_zeros().max(unscaled.leading_ones()) - 1;
    let needed = 16 - spare_bits as usize / 8;
    let padding = size
        .unwrap_or(needed)
        .checked_sub(needed)
        .filter(|it| *it <= 1_024)?;
    let padding = vec![if unscaled < 0 { 0xff } else { 0 }; padding];
    Some([&padding, &unscaled.to_be_bytes()[16 - needed..]].concat())
}
