//! Compares a key, a value, or a field of either with what a user searches for.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::json::Json;

/// The most conditions of one search. Each has a bit in [`Matches`](crate::decoding::Matches).
pub const CONDITIONS_MAX: usize = u32::BITS as usize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operator {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Contains,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operand {
    Null,
    /// As it was written, so that no digit is lost.
    Number(String),
    Text(String),
}

/// The right side of a condition, such as `>= 100`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predicate {
    pub operator: Operator,
    pub operand: Operand,
}

/// Integers are compared exactly.
fn compare_numbers(left: &str, right: &str) -> Option<Ordering> {
    match (left.parse::<i128>(), right.parse::<i128>()) {
        (Ok(left), Ok(right)) => Some(left.cmp(&right)),
        _ => left.parse::<f64>().ok()?.partial_cmp(&right.parse().ok()?),
    }
}

impl Predicate {
    /// `None` is null. Text that is a number counts as that number: Protobuf's JSON quotes longs.
    pub fn accepts(&self, actual: Option<&str>) -> bool {
        let order = match (actual, &self.operand) {
            (None, Operand::Null) => Some(Ordering::Equal),
            (None, _) | (_, Operand::Null) => None,
            (Some(actual), Operand::Number(part) | Operand::Text(part))
                if self.operator == Operator::Contains =>
            {
                return actual.contains(part);
            }
            (Some(actual), Operand::Number(number)) => compare_numbers(actual, number),
            (Some(actual), Operand::Text(text)) => Some(actual.cmp(text)),
        };
        order.is_some_and(match self.operator {
            Operator::Equal | Operator::Contains => Ordering::is_eq,
            Operator::Less => Ordering::is_lt,
            Operator::LessOrEqual => Ordering::is_le,
            Operator::Greater => Ordering::is_gt,
            Operator::GreaterOrEqual => Ordering::is_ge,
        })
    }

    pub fn accepts_bytes(&self, actual: Option<&[u8]>) -> bool {
        self.accepts(actual.map(String::from_utf8_lossy).as_deref())
    }

    pub(crate) fn accepts_json(&self, actual: &Json) -> bool {
        match actual {
            Json::Null => self.accepts(None),
            Json::String(text) => self.accepts(Some(text)),
            other => self.accepts(Some(&other.to_string())),
        }
    }
}

/// `value.customer.age >= 18`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldCondition {
    pub is_key: bool,
    /// Empty for the whole key or value.
    pub path: Vec<String>,
    pub predicate: Predicate,
}

/// Whether a field at the path is accepted. In an array, any element counts.
pub(crate) fn any_field(json: &Json, path: &[String], accepts: &dyn Fn(&Json) -> bool) -> bool {
    match (json, path.split_first()) {
        (Json::Array(all), _) => all.iter().any(|it| any_field(it, path, accepts)),
        (_, Some((name, rest))) => json
            .get(name)
            .is_some_and(|it| any_field(it, rest, accepts)),
        (field, None) => accepts(field),
    }
}
