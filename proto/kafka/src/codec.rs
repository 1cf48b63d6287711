//! How values of each type are written, in the fixed and in the flexible versions of messages.

use bytes::Bytes;

use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;
use crate::{Id, Text};

/// The version of a message. Flexible versions have compact lengths and tagged fields (KIP-482).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Version {
    pub number: i16,
    pub is_flexible: bool,
}

/// A value with a form on the wire.
pub trait Wire: Sized {
    /// Reads the value.
    ///
    /// # Errors
    /// If the bytes are not valid.
    fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError>;
    fn write(&self, writer: &mut Writer, version: Version);

    /// Reports the error codes in this value, zeros included. `field` is the name of the field that
    /// has the value, and `topic` the one that the value is about, if the message says.
    fn each_error_code<'a>(
        &'a self,
        _field: &str,
        _topic: Option<Topic<'a>>,
        _found: &mut dyn FnMut(i16, Option<Topic<'a>>),
    ) {
    }

    /// The topic, if this value is the name or the id of one.
    fn as_topic(&self, _field: &str) -> Option<Topic<'_>> {
        None
    }

    /// Sets the value if `field`, the name of the field that has it, is a throttle time.
    fn set_throttle_time(&mut self, _field: &str, _ms: i32) {}
}

/// How a message names a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topic<'a> {
    Name(&'a str),
    Id(Id),
}

/// What messages call the name of a topic. Other things that are called `name` have no error codes.
const TOPIC_NAMES: [&str; 3] = ["name", "topic", "topic_name"];

/// The name that all messages have for an error code.
const ERROR_CODE: &str = "error_code";
/// The name that all responses have for the time that a client must pause (KIP-219).
const THROTTLE_TIME: &str = "throttle_time_ms";

macro_rules! numbers {
    ($($type:ty)*) => {$(
        impl Wire for $type {
            fn read(reader: &mut Reader, _: Version) -> Result<Self, DecodeError> {
                reader.array().map(<$type>::from_be_bytes)
            }

            fn write(&self, writer: &mut Writer, _: Version) {
                writer.put(&self.to_be_bytes());
            }
        }
    )*};
}

numbers! { i8 u16 i64 f64 }

impl Wire for i32 {
    fn read(reader: &mut Reader, _: Version) -> Result<Self, DecodeError> {
        reader.array().map(i32::from_be_bytes)
    }

    fn write(&self, writer: &mut Writer, _: Version) {
        writer.put(&self.to_be_bytes());
    }

    fn set_throttle_time(&mut self, field: &str, ms: i32) {
        if field == THROTTLE_TIME {
            *self = ms;
        }
    }
}

impl Wire for i16 {
    fn read(reader: &mut Reader, _: Version) -> Result<Self, DecodeError> {
        reader.array().map(i16::from_be_bytes)
    }

    fn write(&self, writer: &mut Writer, _: Version) {
        writer.put(&self.to_be_bytes());
    }

    fn each_error_code<'a>(
        &'a self,
        field: &str,
        topic: Option<Topic<'a>>,
        found: &mut dyn FnMut(i16, Option<Topic<'a>>),
    ) {
        if field == ERROR_CODE {
            found(*self, topic);
        }
    }
}

impl Wire for bool {
    fn read(reader: &mut Reader, _: Version) -> Result<Self, DecodeError> {
        reader.array().map(|[byte]| byte != 0)
    }

    fn write(&self, writer: &mut Writer, _: Version) {
        writer.put(&[u8::from(*self)]);
    }
}

/// The length of a text; `None` for null.
fn text_length(reader: &mut Reader, version: Version) -> Result<Option<usize>, DecodeError> {
    match version.is_flexible {
        true => Ok((reader.uvarint()? as usize).checked_sub(1)),
        false => i16::read(reader, version).map(|length| usize::try_from(length).ok()),
    }
}

/// The number of entries of an array or of bytes; `None` for null.
pub(crate) fn count(reader: &mut Reader, version: Version) -> Result<Option<usize>, DecodeError> {
    match version.is_flexible {
        true => Ok((reader.uvarint()? as usize).checked_sub(1)),
        false => i32::read(reader, version).map(|count| usize::try_from(count).ok()),
    }
}

pub(crate) fn put_count(writer: &mut Writer, version: Version, count: Option<usize>) {
    let number = |count| u32::try_from(count).unwrap_or(u32::MAX);
    match (version.is_flexible, count) {
        (true, None) => writer.put_uvarint(0),
        (true, Some(count)) => writer.put_uvarint(number(count + 1)),
        (false, None) => writer.put(&(-1_i32).to_be_bytes()),
        (false, Some(count)) => writer.put(&number(count).to_be_bytes()),
    }
}

impl Wire for Option<Text> {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError> {
        let Some(length) = text_length(reader, version)? else {
            return Ok(None);
        };
        let text = Text::try_from(reader.take(length)?);
        text.map(Some).map_err(|_| DecodeError::InvalidText)
    }

    fn write(&self, writer: &mut Writer, version: Version) {
        let Some(text) = self else {
            match version.is_flexible {
                true => writer.put_uvarint(0),
                false => writer.put(&(-1_i16).to_be_bytes()),
            }
            return;
        };
        write_text(text, writer, version);
    }

    fn as_topic(&self, field: &str) -> Option<Topic<'_>> {
        self.as_ref()?.as_topic(field)
    }
}

/// Writes a text. In fixed versions, a text has at most 32,767 bytes; longer ones are cut.
fn write_text(text: &Text, writer: &mut Writer, version: Version) {
    if version.is_flexible {
        put_count(writer, version, Some(text.len()));
        writer.put(text.as_bytes());
        return;
    }
    let end = text.floor_char_boundary(i16::MAX as usize);
    let length = u16::try_from(end).unwrap_or_default();
    writer.put(&length.to_be_bytes());
    writer.put(&text.as_bytes()[..end]);
}

/// A null is read as an empty text.
impl Wire for Text {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError> {
        Option::<Text>::read(reader, version).map(Option::unwrap_or_default)
    }

    fn write(&self, writer: &mut Writer, version: Version) {
        write_text(self, writer, version);
    }

    fn as_topic(&self, field: &str) -> Option<Topic<'_>> {
        let is_name = TOPIC_NAMES.contains(&field) && !self.is_empty();
        is_name.then_some(Topic::Name(self))
    }
}

/// A null is read as no bytes.
impl Wire for Bytes {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError> {
        match count(reader, version)? {
            Some(length) => reader.take(length),
            None => Ok(Bytes::new()),
        }
    }

    fn write(&self, writer: &mut Writer, version: Version) {
        put_count(writer, version, Some(self.len()));
        writer.put_piece(self);
    }
}

impl<T: Wire> Wire for Option<Vec<T>> {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError> {
        let Some(count) = count(reader, version)? else {
            return Ok(None);
        };
        let mut entries = reader.room(count)?;
        for _ in 0..count {
            entries.push(T::read(reader, version)?);
        }
        Ok(Some(entries))
    }

    fn write(&self, writer: &mut Writer, version: Version) {
        match self {
            Some(entries) => entries.write(writer, version),
            None => put_count(writer, version, None),
        }
    }

    fn each_error_code<'a>(
        &'a self,
        field: &str,
        topic: Option<Topic<'a>>,
        found: &mut dyn FnMut(i16, Option<Topic<'a>>),
    ) {
        for entry in self.iter().flatten() {
            entry.each_error_code(field, topic, found);
        }
    }
}

/// A null is read as an empty list.
impl<T: Wire> Wire for Vec<T> {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError> {
        Option::<Vec<T>>::read(reader, version).map(Option::unwrap_or_default)
    }

    fn write(&self, writer: &mut Writer, version: Version) {
        put_count(writer, version, Some(self.len()));
        for entry in self {
            entry.write(writer, version);
        }
    }

    fn each_error_code<'a>(
        &'a self,
        field: &str,
        topic: Option<Topic<'a>>,
        found: &mut dyn FnMut(i16, Option<Topic<'a>>),
    ) {
        for entry in self {
            entry.each_error_code(field, topic, found);
        }
    }
}
