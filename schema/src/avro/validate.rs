//! Checks an Avro record, without allocating, in a time that is proportional to its size.

use super::binary::{Read, Reader};
use super::{Avro, Body, Kind, Type};
use crate::limits::TYPE_DEPTH_MAX;

/// Nulls and empty records take no bytes, so the bytes alone do not limit the values.
const VALUES_BASE: usize = 1_024;
const VALUES_PER_BYTE: usize = 64;

struct Validator<'a> {
    avro: &'a Avro,
    reader: Reader<'a>,
    values_left: usize,
}

impl Avro {
    pub fn validate(&self, payload: &[u8]) -> Result<(), String> {
        if self.is_raw() {
            return Ok(());
        }
        let mut validator = Validator {
            avro: self,
            reader: Reader(payload),
            values_left: VALUES_BASE + VALUES_PER_BYTE * payload.len(),
        };
        validator.value(&self.root, 0)?;
        match validator.reader.0.len() {
            0 => Ok(()),
            left => Err(format!("{left} bytes follow the end of the Avro record")),
        }
    }
}

impl Validator<'_> {
    /// `depth` counts the records, arrays and maps around the value. No union holds a union.
    fn value(&mut self, of: &Type, depth: usize) -> Read<()> {
        if depth > TYPE_DEPTH_MAX {
            const { assert!(TYPE_DEPTH_MAX == 128) };
            return Err("the Avro record is nested deeper than 128 levels");
        }
        let left = self.values_left.checked_sub(1);
        self.values_left = left.ok_or("the Avro record has too many empty values for its size")?;
        let reader = &mut self.reader;
        match &of.kind {
            Kind::Primitive("string") => _ = reader.string()?,
            Kind::Primitive("int") => _ = reader.int()?,
            Kind::Primitive("long") => _ = reader.long()?,
            Kind::Primitive("boolean") => _ = reader.boolean()?,
            Kind::Primitive("float") => _ = reader.fixed(4)?,
            Kind::Primitive("double") => _ = reader.fixed(8)?,
            Kind::Primitive("bytes") => _ = reader.bytes()?,
            Kind::Primitive(_) => {}
            Kind::Union(branches) => {
                let branch = reader.choice(branches)?;
                self.value(branch, depth)?;
            }
            Kind::Array(item) | Kind::Map(item) => {
                while let count @ 1.. = self.reader.block()? {
                    for _ in 0..count {
                        if let Kind::Map(_) = of.kind {
                            self.reader.string()?;
                        }
                        self.value(item, depth + 1)?;
                    }
                }
            }
            Kind::Named(index) => match &self.avro.named[*index].body {
                Body::Fixed(size) => _ = reader.fixed(*size)?,
                Body::Enum { symbols, .. } => _ = reader.choice(symbols)?,
                Body::Record { fields, .. } => {
                    for field in fields {
                        self.value(&field.of, depth + 1)?;
                    }
                }
            },
        }
        Ok(())
    }
}
