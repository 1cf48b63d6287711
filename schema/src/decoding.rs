//! Decodes keys and values with the schemas that they name, and searches them.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::str::FromStr;

use bytes::Bytes;
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Serialize, Serializer};

use crate::condition::{CONDITIONS_MAX, FieldCondition, any_field};
use crate::error::Result;
use crate::json::Json;
use crate::wire::{Framed, SchemaId};
use crate::worker::{self, Schemas};

/// The memory of a page's decoded records: a base, a part for each encoded byte, and the most.
const PAGE_BYTES: usize = 8 << 20;
const PAGE_BYTES_PER_BYTE: usize = 64;
const PAGE_BYTES_MAX: usize = 16 << 20;

/// A key or a value as it is stored.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Encoded<'a> {
    #[serde(borrow)]
    pub content: Option<&'a [u8]>,
    /// The header that names its schema.
    #[serde(borrow)]
    pub header: Option<&'a [u8]>,
}

/// The keys and values of records, as the input of a job.
pub fn pack(records: &[[Encoded<'_>; 2]]) -> Bytes {
    worker::encode(&records).into()
}

impl Encoded<'_> {
    pub fn framed(&self) -> Option<Framed<'_>> {
        // Such as a big-endian long.
        Framed::read(self.content?, self.header).filter(|it| it.id != SchemaId::Number(0))
    }

    fn decode(&self, schemas: &Schemas) -> Option<Part> {
        self.framed().map(|framed| Part {
            id: framed.id,
            json: schemas.get(framed.id).and_then(|it| it.decode(&framed)),
        })
    }
}

/// A key or a value that names a schema.
#[derive(Debug)]
pub struct Part {
    pub id: SchemaId,
    /// Or why it cannot be decoded.
    pub json: Result<Json, String>,
}

#[derive(Debug, Default)]
pub struct Decoded {
    pub key: Option<Part>,
    pub value: Option<Part>,
}

impl Decoded {
    pub fn of(schemas: &Schemas, record: [Encoded<'_>; 2]) -> Decoded {
        let [key, value] = record.map(|it| it.decode(schemas));
        Decoded { key, value }
    }
}

/// The members that a record's JSON object gains: `value_schema_id`, and `value_decoded` or
/// `value_error`; and the same for its key.
impl Serialize for Decoded {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut object = to.serialize_map(None)?;
        for (name, part) in [("key", &self.key), ("value", &self.value)] {
            let Some(Part { id, json }) = part else {
                continue;
            };
            match json {
                Ok(json) => object.serialize_entry(&format!("{name}_decoded"), json)?,
                Err(reason) => object.serialize_entry(&format!("{name}_error"), reason)?,
            }
            object.serialize_key(&format!("{name}_schema_id"))?;
            match id {
                SchemaId::Number(id) => object.serialize_value(id)?,
                SchemaId::Guid(guid) => object.serialize_value(guid)?,
            }
        }
        object.end()
    }
}

/// A key or a value as JSON, or why it is not decoded; `None` if it names no schema.
pub type DecodedText = Option<Result<String, String>>;

pub(crate) fn decode_page(schemas: &Schemas, packed: &[u8]) -> Result<Vec<[DecodedText; 2]>> {
    let records: Vec<[Encoded<'_>; 2]> = worker::decode(packed)?;
    let mut left = (PAGE_BYTES + PAGE_BYTES_PER_BYTE * packed.len()).min(PAGE_BYTES_MAX);
    let mut text = |json: Json| {
        let rest = left.checked_sub(json.memory_bytes());
        left = rest.ok_or("the page has too much decoded JSON; show fewer records")?;
        Ok(json.to_string())
    };
    let mut decode = |it: Encoded<'_>| Some(it.decode(schemas)?.json.and_then(&mut text));
    Ok(records.into_iter().map(|it| it.map(&mut decode)).collect())
}

/// What is looked for in decoded records.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Search {
    pub text: Option<String>,
    pub field: Option<FieldFilter>,
    pub conditions: Vec<FieldCondition>,
}

/// What a [`Search`] has found in a record.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Matches {
    pub text: bool,
    pub field: bool,
    /// Bit N is set if the record meets condition N.
    pub conditions: u32,
}

impl Search {
    pub(crate) fn run(&self, schemas: &Schemas, packed: &[u8]) -> Result<Vec<Matches>> {
        let records: Vec<[Encoded<'_>; 2]> = worker::decode(packed)?;
        let matches = |record @ [_, value]: [Encoded<'_>; 2]| {
            let decoded = Decoded::of(schemas, record);
            let parts = decoded.key.iter().chain(&decoded.value);
            let mut texts = parts.flat_map(|it| &it.json).map(Json::to_string);
            Matches {
                conditions: self.conditions_met(record, &decoded),
                text: (self.text.as_ref()).is_some_and(|text| texts.any(|it| it.contains(text))),
                field: (self.field.as_ref()).is_some_and(|it| it.matches(value.content, &decoded)),
            }
        };
        Ok(records.into_iter().map(matches).collect())
    }

    fn conditions_met(&self, [key, value]: [Encoded<'_>; 2], decoded: &Decoded) -> u32 {
        let key = (key.content, decoded.key.as_ref(), OnceCell::new());
        let value = (value.content, decoded.value.as_ref(), OnceCell::new());
        let is_met = |it: &FieldCondition| {
            let (raw, part, json) = if it.is_key { &key } else { &value };
            if it.path.is_empty() && part.is_none_or(|part| part.json.is_err()) {
                return it.predicate.accepts_bytes(*raw);
            }
            let accepts = |field: &Json| it.predicate.accepts_json(field);
            let json = json.get_or_init(|| json_of(*raw, *part)).as_ref();
            json.is_some_and(|json| any_field(json, &it.path, &accepts))
        };
        let numbered = self.conditions.iter().take(CONDITIONS_MAX).enumerate();
        numbered.map(|(bit, it)| u32::from(is_met(it)) << bit).sum()
    }
}

/// `customer.city=Oslo`. In an array, any element counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldFilter {
    path: Vec<String>,
    value: String,
}

impl FromStr for FieldFilter {
    type Err = String;

    fn from_str(text: &str) -> Result<FieldFilter, String> {
        let is_field = |it: &str| !it.is_empty() && !it.ends_with(['!', '<', '>', '~']);
        let parts = text.split_once('=').filter(|it| is_field(it.0.trim()));
        let (path, value) = parts
            .ok_or("write FIELD=VALUE, such as customer.city=Oslo; there is no other operator")?;
        Ok(FieldFilter {
            path: path.trim().split('.').map(str::to_owned).collect(),
            value: value.to_owned(),
        })
    }
}

/// A decoded key or value, or one that is plain JSON.
fn json_of<'a>(raw: Option<&[u8]>, decoded: Option<&'a Part>) -> Option<Cow<'a, Json>> {
    match decoded {
        Some(part) => part.json.as_ref().ok().map(Cow::Borrowed),
        None => Json::parse_exactly(raw?).ok().map(Cow::Owned),
    }
}

impl FieldFilter {
    pub fn matches(&self, raw: Option<&[u8]>, decoded: &Decoded) -> bool {
        json_of(raw, decoded.value.as_ref())
            .is_some_and(|it| any_field(&it, &self.path, &|field| self.equals(field)))
    }

    /// The name that the path begins with, if the value is an object without it.
    pub fn missing_field(&self, raw: Option<&[u8]>, decoded: &Decoded) -> Option<&str> {
        let (value, name) = (json_of(raw, decoded.value.as_ref())?, self.path.first()?);
        (!value.members().is_empty() && value.get(name).is_none()).then_some(name)
    }

    fn equals(&self, field: &Json) -> bool {
        match field {
            Json::String(text) => *text == self.value,
            Json::Number(number) if number.is_f64() => self.value.parse().ok() == number.as_f64(),
            other => other.to_string() == self.value,
        }
    }
}
