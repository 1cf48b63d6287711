//! Decodes Avro records to plain JSON: decimals are strings, and other bytes are base64. A union is
//! wrapped only if its branches cannot be told apart otherwise.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::binary::Reader;
use super::{Avro, Body, Field, Kind, Type};
use crate::budget::DecodeBudget;
use crate::json::Json;

struct Decoder<'a> {
    avro: &'a Avro,
    reader: Reader<'a>,
    budget: DecodeBudget,
}

impl Avro {
    pub fn decode(&self, payload: &[u8]) -> Result<Json, String> {
        // The validation limits the depth.
        self.validate(payload)?;
        let mut decoder = Decoder {
            avro: self,
            reader: Reader(payload),
            budget: DecodeBudget::for_payload(payload.len()),
        };
        match self.is_raw() {
            true => Ok(self.bytes_as_json(&self.root, payload)),
            false => decoder.value(&self.root),
        }
    }

    fn bytes_as_json(&self, of: &Type, bytes: &[u8]) -> Json {
        let decimal = self.decimal(of).and_then(|it| it.decode(bytes));
        Json::String(decimal.unwrap_or_else(|| BASE64_STANDARD.encode(bytes)))
    }

    /// Whether another record of the union has the same field names.
    fn is_ambiguous(&self, branch: &Type, union: &[Type]) -> bool {
        fn names(fields: &[Field]) -> BTreeSet<&str> {
            fields.iter().map(|it| it.name.as_str()).collect()
        }
        self.fields(branch).is_some_and(|own| {
            let others = union.iter().filter(|it| !std::ptr::eq(*it, branch));
            let mut records = others.filter_map(|it| self.fields(it));
            records.any(|it| it.len() == own.len() && names(it) == names(own))
        })
    }
}

impl Decoder<'_> {
    fn value(&mut self, of: &Type) -> Result<Json, String> {
        let (avro, reader) = (self.avro, &mut self.reader);
        let json = match &of.kind {
            Kind::Primitive("string") => reader.string()?.into(),
            Kind::Primitive("int" | "long") => Json::Number(reader.long()?.into()),
            Kind::Primitive("boolean") => Json::Bool(reader.boolean()?),
            Kind::Primitive("float") => Json::float(f32::from_le_bytes(reader.array()?)),
            Kind::Primitive("double") => Json::double(f64::from_le_bytes(reader.array()?)),
            Kind::Primitive("bytes") => avro.bytes_as_json(of, reader.bytes()?),
            Kind::Primitive(_) => Json::Null,
            Kind::Union(branches) => {
                let branch = reader.choice(branches)?;
                if !avro.is_ambiguous(branch, branches) {
                    return self.value(branch);
                }
                Json::Object(vec![self.member(&avro.branch_name(branch), branch)?])
            }
            Kind::Array(item) => Json::Array(self.items(|it| it.value(item))?),
            Kind::Map(value) => {
                let entries = self.items(|it| {
                    let key = it.reader.string()?;
                    it.member(key, value)
                })?;
                Json::Object(BTreeMap::from_iter(entries).into_iter().collect())
            }
            Kind::Named(index) => match &avro.named[*index].body {
                Body::Fixed(size) => avro.bytes_as_json(of, reader.fixed(*size)?),
                Body::Enum { symbols, .. } => reader.choice(symbols)?.as_str().into(),
                Body::Record { fields, .. } => {
                    let members = fields.iter().map(|it| self.member(&it.name, &it.of));
                    Json::Object(members.collect::<Result<_, _>>()?)
                }
            },
        };
        self.budget.spend(json.as_str().map_or(0, str::len))?;
        Ok(json)
    }

    fn member(&mut self, name: &str, of: &Type) -> Result<(String, Json), String> {
        Ok((self.budget.copy(name)?, self.value(of)?))
    }

    fn items<T>(
        &mut self,
        read: impl Fn(&mut Self) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        let mut items = Vec::new();
        while let count @ 1.. = self.reader.block()? {
            for _ in 0..count {
                items.push(read(self)?);
            }
        }
        Ok(items)
    }
}
