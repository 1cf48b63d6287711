//! How Kafka's console consumers print a record: the requested parts, with a separator between them
//! and another one at the end. Pure, except for reading a file of properties.

use std::io::Write as _;

use ottla_views::record::RecordView;

use crate::exit::{CommandError, CommandResult};
use crate::kafka::flags::{Flag, Given};
use crate::kafka::properties::Properties;

pub const FORMATTER: Flag = Flag::value(
    "formatter",
    "CLASS",
    "DefaultMessageFormatter, the default, or NoOpMessageFormatter",
);
pub const FORMATTER_PROPERTY: Flag = Flag::value(
    "formatter-property",
    "KEY=VALUE",
    "What to print, such as print.key=true, print.timestamp, print.partition, print.offset, \
     print.delivery, print.headers, print.value, key.separator, line.separator, \
     headers.separator, null.literal, key.deserializer, value.deserializer",
)
.formerly(&["property"])
.repeated();
pub const FORMATTER_CONFIG: Flag =
    Flag::value("formatter-config", "FILE", "A file with such properties");
pub const KEY_DESERIALIZER: Flag = Flag::value("key-deserializer", "CLASS", "The type of keys");
pub const VALUE_DESERIALIZER: Flag =
    Flag::value("value-deserializer", "CLASS", "The type of values");

/// The package of Kafka's deserializers.
const SERIALIZATION: &str = "org.apache.kafka.common.serialization.";

/// How the bytes of a key, value or header become text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decoder {
    /// They are text.
    Text,
    /// A signed big-endian number of this many bytes.
    Number(usize),
}

impl Decoder {
    /// The decoder for the name of a Java class.
    fn of(class: &str) -> CommandResult<Decoder> {
        match class.strip_prefix(SERIALIZATION) {
            Some("StringDeserializer") => Ok(Decoder::Text),
            Some("ShortDeserializer") => Ok(Decoder::Number(2)),
            Some("IntegerDeserializer") => Ok(Decoder::Number(4)),
            Some("LongDeserializer") => Ok(Decoder::Number(8)),
            _ => Err(CommandError::usage(format_args!(
                "the deserializer {class} is not supported; use StringDeserializer, \
                 ShortDeserializer, IntegerDeserializer or LongDeserializer of {SERIALIZATION}*"
            ))),
        }
    }

    fn write(self, bytes: &[u8], out: &mut Vec<u8>) -> anyhow::Result<()> {
        let Decoder::Number(size) = self else {
            out.extend_from_slice(bytes);
            return Ok(());
        };
        anyhow::ensure!(
            bytes.len() == size,
            "a number of {size} bytes was expected, and the data has {}",
            bytes.len()
        );
        let is_negative = bytes[0] & 0x80 != 0;
        let start = if is_negative { -1_i64 } else { 0 };
        let number = bytes
            .iter()
            .fold(start, |number, byte| (number << 8) | i64::from(*byte));
        Ok(write!(out, "{number}")?)
    }
}

/// A part of a record that can be printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Timestamp,
    Partition,
    Offset,
    Delivery,
    Headers,
    Key,
    Value,
}

/// The parts in the order in which they are printed, the properties that select them, and whether
/// they are printed by default.
const PARTS: [(Part, &str, bool); 7] = [
    (Part::Timestamp, "print.timestamp", false),
    (Part::Partition, "print.partition", false),
    (Part::Offset, "print.offset", false),
    (Part::Delivery, "print.delivery", false),
    (Part::Headers, "print.headers", false),
    (Part::Key, "print.key", false),
    (Part::Value, "print.value", true),
];

/// What to print of a record.
#[derive(Debug)]
pub struct Message {
    parts: Vec<Part>,
    timestamp_type: String,
    between: Vec<u8>,
    end: Vec<u8>,
    between_headers: Vec<u8>,
    null: Vec<u8>,
    header_decoder: Decoder,
    key_decoder: Decoder,
    value_decoder: Decoder,
}

impl Message {
    /// Reads the flags and properties of the formatter.
    pub fn of(given: &Given) -> CommandResult<Message> {
        let pairs = Some("formatter-property");
        let mut properties = Properties::given(given, "formatter-config", pairs)?;
        for (flag, name) in [
            ("key-deserializer", "key.deserializer"),
            ("value-deserializer", "value.deserializer"),
        ] {
            if let Some(class) = given.text(flag) {
                properties.put(name, class);
            }
        }
        let mut message = Message::take(&mut properties)?;
        properties.refuse_rest()?;
        let class = given.text("formatter").unwrap_or("DefaultMessageFormatter");
        match class.rsplit('.').next() {
            Some("DefaultMessageFormatter") => {}
            Some("NoOpMessageFormatter") => message.parts.clear(),
            _ => {
                return Err(CommandError::usage(format_args!(
                    "--formatter {class} is not supported"
                )));
            }
        }
        Ok(message)
    }

    fn take(properties: &mut Properties) -> CommandResult<Message> {
        if properties.take_bool("print.epoch") == Some(true) {
            return Err(CommandError::usage("print.epoch is not supported"));
        }
        let mut parts = PARTS.to_vec();
        parts.retain(|(_, name, by_default)| properties.take_bool(name).unwrap_or(*by_default));
        let mut text = |name: &str, default: &str| {
            let text = properties.take(name);
            text.map_or(default.as_bytes().to_vec(), String::into_bytes)
        };
        let between = text("key.separator", "\t");
        let end = text("line.separator", "\n");
        let between_headers = text("headers.separator", ",");
        let null = text("null.literal", "null");
        let mut decoder = |name: &str| match properties.take(name) {
            Some(class) => Decoder::of(&class),
            None => Ok(Decoder::Text),
        };
        Ok(Message {
            parts: parts.into_iter().map(|(part, ..)| part).collect(),
            timestamp_type: "CreateTime".to_owned(),
            between,
            end,
            between_headers,
            null,
            header_decoder: decoder("headers.deserializer")?,
            key_decoder: decoder("key.deserializer")?,
            value_decoder: decoder("value.deserializer")?,
        })
    }

    pub fn has_timestamp(&self) -> bool {
        self.parts.contains(&Part::Timestamp)
    }

    /// Sets the topic's `message.timestamp.type`.
    pub fn set_timestamp_type(&mut self, name: String) {
        self.timestamp_type = name;
    }

    /// Appends the record.
    ///
    /// # Errors
    /// If a key, value or header does not have the type that its deserializer expects.
    pub fn write(&self, record: &RecordView<'_>, out: &mut Vec<u8>) -> anyhow::Result<()> {
        for (index, part) in self.parts.iter().enumerate() {
            if index > 0 {
                out.extend_from_slice(&self.between);
            }
            match part {
                Part::Timestamp => {
                    write!(out, "{}:{}", self.timestamp_type, record.timestamp_ms)?;
                }
                Part::Partition => write!(out, "Partition:{}", record.partition)?,
                Part::Offset => write!(out, "Offset:{}", record.offset)?,
                Part::Delivery => match record.delivery_count {
                    Some(count) => write!(out, "Delivery:{count}")?,
                    None => out.extend_from_slice(b"Delivery:NOT_PRESENT"),
                },
                Part::Headers => self.write_headers(record, out)?,
                Part::Key => self.write_content(self.key_decoder, record.key, out)?,
                Part::Value => self.write_content(self.value_decoder, record.value, out)?,
            }
        }
        if !self.parts.is_empty() {
            out.extend_from_slice(&self.end);
        }
        Ok(())
    }

    fn write_headers(&self, record: &RecordView<'_>, out: &mut Vec<u8>) -> anyhow::Result<()> {
        if record.headers.is_empty() {
            out.extend_from_slice(b"NO_HEADERS");
        }
        for (index, header) in record.headers.iter().enumerate() {
            if index > 0 {
                out.extend_from_slice(&self.between_headers);
            }
            out.extend_from_slice(header.key.as_bytes());
            out.push(b':');
            self.write_content(self.header_decoder, header.value.as_deref(), out)?;
        }
        Ok(())
    }

    fn write_content(
        &self,
        decoder: Decoder,
        content: Option<&[u8]>,
        out: &mut Vec<u8>,
    ) -> anyhow::Result<()> {
        match content {
            Some(bytes) => decoder.write(bytes, out),
            None => {
                out.extend_from_slice(&self.null);
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::Header;

    use super::*;

    fn message(pairs: &[(&str, &str)]) -> CommandResult<Message> {
        let mut properties = Properties::default();
        for (name, value) in pairs {
            properties.put(name, value);
        }
        let message = Message::take(&mut properties)?;
        properties.refuse_rest().map(|()| message)
    }

    fn written(pairs: &[(&str, &str)], value: Option<&[u8]>, headers: &[Header]) -> String {
        let record = RecordView {
            topic: "t",
            partition: 2,
            offset: 7,
            timestamp_ms: 1_700,
            key: Some(b"k"),
            value,
            headers,
            delivery_count: None,
        };
        let mut out = Vec::new();
        let message = message(pairs).unwrap();
        message.write(&record, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn by_default_each_value_is_a_line() {
        assert_eq!(written(&[], Some(b"v"), &[]), "v\n");
        assert_eq!(written(&[("print.value", "false")], Some(b"v"), &[]), "");
        assert_eq!(written(&[], None, &[]), "null\n");
    }

    #[test]
    fn parts_have_kafkas_order_and_names() {
        let all = PARTS.map(|(_, name, _)| (name, "true"));
        let header = |key: &str, value: Option<&'static [u8]>| Header {
            key: key.to_owned(),
            value: value.map(Into::into),
        };
        let headers = [header("a", Some(b"1")), header("b", None)];
        assert_eq!(
            written(&all, Some(b"v"), &headers),
            "CreateTime:1700\tPartition:2\tOffset:7\tDelivery:NOT_PRESENT\ta:1,b:null\tk\tv\n"
        );
        let short = [
            ("print.key", "true"),
            ("key.separator", "-"),
            ("print.headers", "true"),
        ];
        assert_eq!(written(&short, Some(b"v"), &[]), "NO_HEADERS-k-v\n");
    }

    #[test]
    fn numbers_are_decoded_as_their_class_says() {
        let class = |name: &str| format!("{SERIALIZATION}{name}");
        let decoded = |name: &str, value: &[u8]| {
            let class = class(name);
            written(&[("value.deserializer", &class)], Some(value), &[])
        };
        assert_eq!(decoded("LongDeserializer", &3_i64.to_be_bytes()), "3\n");
        assert_eq!(
            decoded("IntegerDeserializer", &(-3_i32).to_be_bytes()),
            "-3\n"
        );
        assert_eq!(decoded("StringDeserializer", b"3"), "3\n");
        let mut out = Vec::new();
        assert!(Decoder::Number(8).write(b"short", &mut out).is_err());
        assert!(Decoder::of(&class("ListDeserializer")).is_err());
    }

    #[test]
    fn unknown_properties_are_refused() {
        for name in ["print.epoch", "print.kye"] {
            let refused = message(&[(name, "true")]).unwrap_err().to_string();
            assert!(refused.contains(name), "{refused}");
        }
    }
}
