//! The notation in which messages are defined, and what is generated from it.

use crate::codec::{Version, Wire};
use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;

/// A request or a response.
pub trait Message: Wire + Default + Clone + std::fmt::Debug {
    /// The number of the API.
    const KEY: i16;
    /// The first version with compact lengths and tagged fields.
    const FLEXIBLE_FROM: i16;

    fn version(number: i16) -> Version {
        Version {
            number,
            is_flexible: number >= Self::FLEXIBLE_FROM,
        }
    }

    /// Reads the message. What follows it in the frame is ignored, because some clients send more
    /// than their version has.
    ///
    /// # Errors
    /// If the bytes are no message of this version.
    fn decode(mut reader: Reader, version: i16) -> Result<Self, DecodeError> {
        Self::read(&mut reader, Self::version(version))
    }

    fn encode(&self, writer: &mut Writer, version: i16) {
        self.write(writer, Self::version(version));
    }

    /// The response to a client that must pause.
    #[must_use]
    fn throttled(&self, ms: i32) -> Self {
        let mut message = self.clone();
        message.set_throttle_time("", ms);
        message
    }
}

/// Reads the tagged fields at the end of a part. `known` reads the fields that it knows.
pub(crate) fn read_tagged(
    reader: &mut Reader,
    mut known: impl FnMut(u32, &mut Reader) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    for _ in 0..reader.uvarint()? {
        let tag = reader.uvarint()?;
        let size = reader.uvarint()? as usize;
        let mut field = Reader::new(reader.take(size)?);
        known(tag, &mut field)?;
    }
    Ok(())
}

/// Passes over tagged fields.
pub(crate) fn skip_tagged(reader: &mut Reader) -> Result<(), DecodeError> {
    read_tagged(reader, |_, _| Ok(()))
}

/// Writes tagged fields, in ascending order of their tags.
pub(crate) fn write_tagged(writer: &mut Writer, fields: Vec<(u32, Writer)>) {
    writer.put_uvarint(u32::try_from(fields.len()).unwrap_or_default());
    for (tag, field) in fields {
        writer.put_uvarint(tag);
        writer.put_uvarint(u32::try_from(field.len()).unwrap_or(u32::MAX));
        writer.append(field);
    }
}

/// The default of a field.
macro_rules! default_of {
    ($type:ty) => {
        <$type>::default()
    };
    ($type:ty, $default:expr) => {
        $default
    };
}

/// The last version of a field.
macro_rules! last_of {
    () => {
        i16::MAX
    };
    ($last:literal) => {
        $last
    };
}

/// Defines the parts of messages. A field has the versions in which it exists, as `3+` or `3-7`, a
/// name, a type, and the default that it has in other versions. Tagged fields follow, with their
/// tag and their first version.
macro_rules! parts {
    ($(
        $(#[$about:meta])*
        $part:ident {
            $($(#[$doc:meta])* $first:literal $(- $last:literal)? $(+)? $field:ident: $type:ty
                $(= $default:expr)?,)*
            $(tag $tag:literal, $tag_first:literal + $tagged:ident: $tag_type:ty,)*
        }
    )*) => {$(
        $(#[$about])*
        #[derive(Debug, Clone, PartialEq)]
        pub struct $part {
            $($(#[$doc])* pub $field: $type,)*
            $(pub $tagged: $tag_type,)*
        }

        impl Default for $part {
            fn default() -> $part {
                $part {
                    $($field: $crate::message::default_of!($type $(, $default)?),)*
                    $($tagged: <$tag_type>::default(),)*
                }
            }
        }

        impl $crate::Wire for $part {
            #[allow(unused_mut, unused_variables)]
            #[allow(clippy::manual_range_contains, clippy::double_comparisons)]
            fn read(
                reader: &mut $crate::Reader,
                version: $crate::Version,
            ) -> Result<$part, $crate::DecodeError> {
                let mut part = $part::default();
                $(
                    if version.number >= $first
                        && version.number <= $crate::message::last_of!($($last)?)
                    {
                        part.$field = <$type as $crate::Wire>::read(reader, version)?;
                    }
                )*
                if version.is_flexible {
                    $crate::message::read_tagged(reader, |tag, field| {
                        $(
                            if tag == $tag && version.number >= $tag_first {
                                part.$tagged = <$tag_type as $crate::Wire>::read(field, version)?;
                            }
                        )*
                        Ok(())
                    })?;
                }
                Ok(part)
            }

            #[allow(unused_mut, unused_variables)]
            #[allow(clippy::manual_range_contains, clippy::double_comparisons)]
            fn write(&self, writer: &mut $crate::Writer, version: $crate::Version) {
                $(
                    if version.number >= $first
                        && version.number <= $crate::message::last_of!($($last)?)
                    {
                        $crate::Wire::write(&self.$field, writer, version);
                    }
                )*
                if version.is_flexible {
                    let mut tagged = Vec::new();
                    $(
                        if version.number >= $tag_first && self.$tagged != <$tag_type>::default() {
                            let mut field = $crate::Writer::default();
                            $crate::Wire::write(&self.$tagged, &mut field, version);
                            tagged.push(($tag, field));
                        }
                    )*
                    $crate::message::write_tagged(writer, tagged);
                }
            }

            #[allow(unused_variables)]
            fn each_error_code<'a>(
                &'a self,
                _: &str,
                topic: Option<$crate::Topic<'a>>,
                found: &mut dyn FnMut(i16, Option<$crate::Topic<'a>>),
            ) {
                let own = None$(
                    .or_else(|| $crate::Wire::as_topic(&self.$field, stringify!($field)))
                )*;
                let topic = own.or(topic);
                $($crate::Wire::each_error_code(&self.$field, stringify!($field), topic, found);)*
            }

            /// Sets it in the fields of a message, whatever name is given.
            #[allow(unused_variables)]
            fn set_throttle_time(&mut self, _: &str, ms: i32) {
                $($crate::Wire::set_throttle_time(&mut self.$field, stringify!($field), ms);)*
            }
        }
    )*};
}

/// Says which parts are the request and the response of an API.
macro_rules! api {
    ($key:literal, flexible $flexible:literal+, $request:ident, $response:ident) => {
        impl $crate::Message for $request {
            const KEY: i16 = $key;
            const FLEXIBLE_FROM: i16 = $flexible;
        }

        impl $crate::Message for $response {
            const KEY: i16 = $key;
            const FLEXIBLE_FROM: i16 = $flexible;
        }
    };
}

pub(crate) use {api, default_of, last_of, parts};
