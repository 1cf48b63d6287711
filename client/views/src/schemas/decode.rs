//! Decodes records with the schemas that they name, and filters them by a field.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use ottla_client::{Client, ConsumedRecord};
use ottla_schema::wire::{Framed, SchemaId, header_name};
use ottla_schema::{Json, Result, Schema};
use serde_json::Value;

/// Beyond it, all schemas are forgotten.
const SCHEMAS_MAX: usize = 1_000;
/// Among the records of one poll. Other binary data can look like ids.
const UNKNOWN_IDS_MAX: usize = 8;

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
    /// Adds `value_schema_id`, and `value_decoded` or `value_error`, to a record's JSON object; and
    /// the same for its key.
    pub fn add_to(&self, record: &mut Value) {
        for (name, part) in [("key", &self.key), ("value", &self.value)] {
            let Some(Part { id, json }) = part else {
                continue;
            };
            record[format!("{name}_schema_id")] = match id {
                SchemaId::Number(id) => (*id).into(),
                SchemaId::Guid(guid) => guid.to_string().into(),
            };
            match json {
                Ok(json) => record[format!("{name}_decoded")] = serde_json::json!(json),
                Err(reason) => record[format!("{name}_error")] = reason.as_str().into(),
            }
        }
    }
}

pub struct Decoder {
    registry: ottla_schema_rest::Client,
    schemas: BTreeMap<SchemaId, Result<Schema, String>>,
}

fn framed(record: &ConsumedRecord, is_key: bool) -> Option<Framed<'_>> {
    let content = if is_key { &record.key } else { &record.value };
    let header = record
        .headers
        .iter()
        .rfind(|it| it.key == header_name(is_key));
    let framed = Framed::read(
        content.as_deref()?,
        header.and_then(|it| it.value.as_deref()),
    );
    // Such as a big-endian long.
    framed.filter(|it| it.id != SchemaId::Number(0))
}

impl Decoder {
    pub fn new(client: &Client) -> Decoder {
        Decoder {
            registry: super::registry(client),
            schemas: BTreeMap::new(),
        }
    }

    /// Fetches the schemas that these records name.
    ///
    /// # Errors
    /// If the registry is not available.
    pub async fn learn(
        &mut self,
        records: &mut (dyn Iterator<Item = &ConsumedRecord> + Send),
    ) -> Result<()> {
        if self.schemas.len() > SCHEMAS_MAX {
            self.schemas.clear();
        }
        let mut unknown = [0, 0];
        for record in records {
            for is_key in [true, false] {
                let id = framed(record, is_key)
                    .map(|it| it.id)
                    .filter(|it| !self.schemas.contains_key(it));
                let Some(id) = id.filter(|_| unknown[usize::from(is_key)] < UNKNOWN_IDS_MAX) else {
                    continue;
                };
                let schema = match self.fetch(id).await {
                    Err(error) if error.error_code.status() >= 500 => return Err(error),
                    schema => schema.map_err(|it| it.message),
                };
                unknown[usize::from(is_key)] += usize::from(schema.is_err());
                self.schemas.insert(id, schema);
            }
        }
        Ok(())
    }

    async fn fetch(&self, id: SchemaId) -> Result<Schema> {
        let definition = Arc::new(self.registry.definition(id).await?);
        Schema::parse(&self.registry.bundle(definition).await?)
    }

    /// For a record that [`Decoder::learn`] has just seen.
    pub fn decode(&self, record: &ConsumedRecord) -> Decoded {
        let part = |is_key| {
            let framed = framed(record, is_key)?;
            let json = match self.schemas.get(&framed.id) {
                Some(Ok(schema)) => schema.decode(&framed),
                Some(Err(reason)) => Err(reason.clone()),
                None => Err(format!("schema {} could not be fetched", framed.id)),
            };
            Some(Part {
                id: framed.id,
                json,
            })
        };
        Decoded {
            key: part(true),
            value: part(false),
        }
    }
}

/// `customer.city=Oslo`. In an array, any element counts.
#[derive(Debug, Clone, PartialEq, Eq)]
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

/// The decoded value, or one that is plain JSON.
fn value_of<'a>(record: &ConsumedRecord, decoded: &'a Decoded) -> Option<Cow<'a, Json>> {
    match &decoded.value {
        Some(part) => part.json.as_ref().ok().map(Cow::Borrowed),
        None => Json::parse_exactly(record.value.as_ref()?)
            .ok()
            .map(Cow::Owned),
    }
}

impl FieldFilter {
    pub fn matches(&self, record: &ConsumedRecord, decoded: &Decoded) -> bool {
        value_of(record, decoded).is_some_and(|it| self.is_in(&it, &self.path))
    }

    /// The name that the path begins with, if the value is an object without it.
    pub fn missing_field(&self, record: &ConsumedRecord, decoded: &Decoded) -> Option<&str> {
        let (value, name) = (value_of(record, decoded)?, self.path.first()?);
        (!value.members().is_empty() && value.get(name).is_none()).then_some(name)
    }

    fn is_in(&self, json: &Json, path: &[String]) -> bool {
        match (json, path.split_first()) {
            (Json::Array(all), _) => all.iter().any(|it| self.is_in(it, path)),
            (_, Some((name, rest))) => json.get(name).is_some_and(|it| self.is_in(it, rest)),
            (Json::String(text), None) => *text == self.value,
            (Json::Number(number), None) if number.is_f64() => {
                self.value.parse().ok() == number.as_f64()
            }
            (other, None) => other.to_string() == self.value,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_follows_objects_and_arrays() {
        let json = Json::parse(
            br#"{"a":{"b":[{"c":"x=y"},{"c":7}]},"n":null,"f":2.0,"big":9007199254740993}"#,
        )
        .unwrap();
        let matches = |text: &str| {
            let filter: FieldFilter = text.parse().unwrap();
            filter.is_in(&json, &filter.path)
        };
        assert!(
            [
                "a.b.c=x=y",
                "a.b.c=7",
                "n=null",
                "f=2",
                "big=9007199254740993"
            ]
            .into_iter()
            .all(matches)
        );
        assert!(
            !["a.b.c=x", "a.c=7", "m=null", "big=9007199254740992"]
                .into_iter()
                .any(matches)
        );
        assert!(
            ["=1", "a", "a!=1", "a >= 1"]
                .iter()
                .all(|it| it.parse::<FieldFilter>().is_err())
        );
    }
}
