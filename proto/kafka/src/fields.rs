//! Types of fields that no type of the standard library stands for.

use bytes::Bytes;

use crate::codec::{Topic, Version, Wire, put_count};
use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;

/// An id of sixteen bytes. Zeros stand for none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Id(pub [u8; 16]);

impl Id {
    pub fn is_none(self) -> bool {
        self.0 == [0; 16]
    }
}

impl Wire for Id {
    fn read(reader: &mut Reader, _: Version) -> Result<Self, DecodeError> {
        reader.array().map(Id)
    }

    fn write(&self, writer: &mut Writer, _: Version) {
        writer.put(&self.0);
    }

    fn as_topic(&self, field: &str) -> Option<Topic<'_>> {
        let is_id = field == "topic_id" && !self.is_none();
        is_id.then_some(Topic::Id(*self))
    }
}

/// Record batches of a response, as the pieces that they were read in.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Records {
    pub pieces: Vec<Bytes>,
    /// So many bytes follow that the sender takes from a file. The frame has an empty piece there.
    pub file_bytes: usize,
}

impl From<Vec<Bytes>> for Records {
    fn from(pieces: Vec<Bytes>) -> Records {
        Records {
            pieces,
            file_bytes: 0,
        }
    }
}

impl Wire for Records {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError> {
        let bytes = Bytes::read(reader, version)?;
        Ok(match bytes.is_empty() {
            true => Records::default(),
            false => Records::from(vec![bytes]),
        })
    }

    fn write(&self, writer: &mut Writer, version: Version) {
        let length = self.pieces.iter().map(Bytes::len).sum::<usize>() + self.file_bytes;
        put_count(writer, version, Some(length));
        for piece in &self.pieces {
            writer.put_piece(piece);
        }
        if self.file_bytes > 0 {
            writer.put_placeholder(self.file_bytes);
        }
    }
}

/// A part of a message that may be missing.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Nullable<T>(pub Option<T>);

impl<T: Wire> Wire for Nullable<T> {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError> {
        match i8::read(reader, version)? {
            ..0 => Ok(Nullable(None)),
            _ => T::read(reader, version).map(|part| Nullable(Some(part))),
        }
    }

    fn write(&self, writer: &mut Writer, version: Version) {
        match &self.0 {
            Some(part) => {
                writer.put(&[1]);
                part.write(writer, version);
            }
            None => writer.put(&[0xff]),
        }
    }

    fn each_error_code<'a>(
        &'a self,
        field: &str,
        topic: Option<Topic<'a>>,
        found: &mut dyn FnMut(i16, Option<Topic<'a>>),
    ) {
        if let Some(part) = &self.0 {
            part.each_error_code(field, topic, found);
        }
    }
}
