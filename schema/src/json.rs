//! JSON that keeps the order of its members, as schemas and decoded records are shown.

use std::fmt;
use std::ops::Range;

use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Number;

use crate::limits::JSON_DEPTH_MAX;

/// The most digits that a double is printed with, and the most that every double keeps.
const DOUBLE_DIGITS_MAX: usize = 17;
const EXACT_DIGITS_MAX: usize = 15;

#[derive(Debug, Clone, PartialEq)]
pub enum Json {
    Null,
    Bool(bool),
    Number(Number),
    String(String),
    Array(Vec<Json>),
    Object(Vec<(String, Json)>),
}

impl Json {
    pub fn parse(text: &[u8]) -> Result<Json, String> {
        check_depth(text)?;
        serde_json::from_slice(text).map_err(|error| format!("invalid JSON: {error}"))
    }

    /// Like [`Json::parse`], but a number that 64 bits would round becomes a string of its digits.
    pub fn parse_exactly(text: &[u8]) -> Result<Json, String> {
        let parsed = Json::parse(text)?;
        let (mut quoted, mut copied) = (Vec::new(), 0);
        for Range { start, end } in long_numbers(text, DOUBLE_DIGITS_MAX) {
            quoted.extend([&text[copied..start], b"\"", &text[start..end], b"\""].concat());
            copied = end;
        }
        match copied {
            0 => Ok(parsed),
            _ => Json::parse(&[&quoted, &text[copied..]].concat()),
        }
    }

    /// Of members with the same name, the last one counts.
    pub fn get(&self, name: &str) -> Option<&Json> {
        let found = self.members().iter().rfind(|it| it.0 == name);
        found.map(|it| &it.1)
    }

    /// None unless it is an object.
    pub fn members(&self) -> &[(String, Json)] {
        match self {
            Json::Object(members) => members,
            _ => &[],
        }
    }

    pub fn as_str(&self) -> Option<&str> {
        match self {
            Json::String(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn as_number(&self) -> Option<&Number> {
        match self {
            Json::Number(number) => Some(number),
            _ => None,
        }
    }

    /// JSON has no numbers for NaN and the infinities, so those become strings.
    pub(crate) fn double(number: f64) -> Json {
        let text = || Json::String(number.to_string().replace("inf", "Infinity"));
        Number::from_f64(number).map_or_else(text, Json::Number)
    }

    /// With the shortest digits that stand for the number.
    pub(crate) fn float(number: f32) -> Json {
        Json::double(number.to_string().parse().unwrap_or(f64::NAN))
    }

    /// Estimates the memory of the value.
    pub(crate) fn memory_bytes(&self) -> usize {
        let member = |it: &(String, Json)| size_of::<String>() + it.0.len() + it.1.memory_bytes();
        size_of::<Json>()
            + match self {
                Json::String(text) => text.len(),
                Json::Array(items) => items.iter().map(Json::memory_bytes).sum(),
                other => other.members().iter().map(member).sum(),
            }
    }

    pub fn pretty(&self) -> String {
        serde_json::to_string_pretty(self).unwrap_or_default()
    }

    pub(crate) fn to_value(&self) -> serde_json::Value {
        serde_json::to_value(self).unwrap_or_default()
    }
}

/// The bytes with their positions. Of a string, only its first quote.
fn outside_strings(text: &[u8]) -> impl Iterator<Item = (usize, u8)> {
    let (mut is_string, mut is_escaped) = (false, false);
    text.iter().copied().enumerate().filter(move |(_, byte)| {
        let is_outside = !is_string;
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = is_string,
            b'"' => is_string = !is_string,
            _ => {}
        }
        is_outside
    })
}

/// The numbers of a text that may have lost digits when it was parsed.
pub(crate) fn inexact_numbers(text: &[u8]) -> Vec<f64> {
    let parse = |at: Range<usize>| std::str::from_utf8(&text[at]).ok()?.parse().ok();
    long_numbers(text, EXACT_DIGITS_MAX)
        .filter_map(parse)
        .collect()
}

/// Where a text has numbers with more digits that are no 64-bit integers.
fn long_numbers(text: &[u8], digits: usize) -> impl Iterator<Item = Range<usize>> {
    let ends = outside_strings(text).chain([(text.len(), b' ')]);
    let ends = ends.filter(|it| !b"0123456789+-.eE".contains(&it.1));
    let tokens = ends.scan(0, |start, (end, _)| {
        Some(std::mem::replace(start, end + 1)..end)
    });
    tokens.filter(move |it| is_long_number(&text[it.clone()], digits))
}

fn is_long_number(token: &[u8], digits: usize) -> bool {
    let token = std::str::from_utf8(token).unwrap_or_default();
    let mantissa = token.split(['e', 'E']).next().unwrap_or_default();
    let significant = mantissa.trim_matches(['-', '0', '.']);
    !token.contains('"')
        && significant.bytes().filter(u8::is_ascii_digit).count() > digits
        && token.parse::<i64>().is_err()
        && token.parse::<u64>().is_err()
}

fn check_depth(text: &[u8]) -> Result<(), String> {
    let mut depth = 0_usize;
    for (_, byte) in outside_strings(text) {
        match byte {
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > JSON_DEPTH_MAX {
            return Err(format!(
                "the JSON is nested deeper than {JSON_DEPTH_MAX} levels"
            ));
        }
    }
    Ok(())
}

impl From<&str> for Json {
    fn from(text: &str) -> Json {
        Json::String(text.to_owned())
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

impl Serialize for Json {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Json::Null => to.serialize_unit(),
            Json::Bool(it) => to.serialize_bool(*it),
            Json::Number(it) => it.serialize(to),
            Json::String(it) => to.serialize_str(it),
            Json::Array(it) => to.collect_seq(it),
            Json::Object(it) => to.collect_map(it.iter().map(|(name, value)| (name, value))),
        }
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Json, D::Error> {
        from.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, it: bool) -> Result<Json, E> {
        Ok(Json::Bool(it))
    }

    fn visit_i64<E>(self, it: i64) -> Result<Json, E> {
        Ok(Json::Number(it.into()))
    }

    fn visit_u64<E>(self, it: u64) -> Result<Json, E> {
        Ok(Json::Number(it.into()))
    }

    fn visit_f64<E>(self, it: f64) -> Result<Json, E> {
        Ok(Number::from_f64(it).map_or(Json::Null, Json::Number))
    }

    fn visit_str<E>(self, it: &str) -> Result<Json, E> {
        Ok(it.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<Json, A::Error> {
        let items = std::iter::from_fn(|| from.next_element().transpose());
        items.collect::<Result<_, _>>().map(Json::Array)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<Json, A::Error> {
        let members = std::iter::from_fn(|| from.next_entry().transpose());
        members.collect::<Result<_, _>>().map(Json::Object)
    }
}
