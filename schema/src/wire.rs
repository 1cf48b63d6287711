//! How a record names its schema: in a prefix of the key or the value, or in a header.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::definition::Guid;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SchemaId {
    Number(i32),
    Guid(Guid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Number(it) => it.fmt(f),
            SchemaId::Guid(it) => it.fmt(f),
        }
    }
}

/// The header with the id of a key's schema, or of a value's.
#[inline]
pub const fn header_name(is_key: bool) -> &'static str {
    if is_key {
        "__key_schema_id"
    } else {
        "__value_schema_id"
    }
}

/// A key or a value that names its schema.
#[derive(Debug, Clone, Copy)]
pub struct Framed<'a> {
    pub id: SchemaId,
    /// What follows the id in a header.
    header_rest: Option<&'a [u8]>,
    pub(crate) body: &'a [u8],
}

impl<'a> Framed<'a> {
    /// The header comes first, as for Confluent's deserializers.
    #[inline]
    pub fn read(content: &'a [u8], header: Option<&'a [u8]>) -> Option<Framed<'a>> {
        let (id, rest) = match header.unwrap_or(content).split_first()? {
            (0, rest) => {
                let (id, rest) = rest.split_first_chunk()?;
                (SchemaId::Number(i32::from_be_bytes(*id)), rest)
            }
            (1, rest) => {
                let (guid, rest) = rest.split_first_chunk()?;
                (SchemaId::Guid(Guid(*guid)), rest)
            }
            _ => return None,
        };
        Some(match header {
            Some(_) => Framed {
                id,
                header_rest: Some(rest),
                body: content,
            },
            None => Framed {
                id,
                header_rest: None,
                body: rest,
            },
        })
    }

    /// For Protobuf: the indexes that lead to the message in its file, and the payload.
    pub(crate) fn message(&self) -> Option<(Vec<usize>, &'a [u8])> {
        let mut rest = self.header_rest.unwrap_or(self.body);
        let path = match take_index(&mut rest)? {
            0 => vec![0],
            count => (0..count)
                .map(|_| take_index(&mut rest))
                .collect::<Option<_>>()?,
        };
        Some((path, self.header_rest.map_or(rest, |_| self.body)))
    }
}

/// A zigzag varint that is not negative.
fn take_index(bytes: &mut &[u8]) -> Option<usize> {
    let zigzag = prost::encoding::decode_varint(bytes).ok()?;
    (zigzag & 1 == 0 && zigzag < 1 << 17).then_some(zigzag as usize >> 1)
}

pub(crate) fn put_message_path(path: &[usize], out: &mut Vec<u8>) {
    if path == [0] {
        return out.push(0);
    }
    for number in [path.len()].iter().chain(path) {
        prost::encoding::encode_varint((*number as u64) << 1, out);
    }
}

pub(crate) fn prefix(id: i32) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes()].concat()
}
