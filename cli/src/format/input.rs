//! Reads records in a given format from a buffered reader.

use std::io::{self, BufRead};
use std::str::FromStr;

use super::{Field, FormatError, Piece, parse};

/// The maximum length of a record in the input. It bounds the buffer if the terminator never comes.
const RECORD_TEXT_MAX: usize = 2 * ottla_model::limits::BATCH_BYTES_MAX;

/// A record from the input.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InputRecord {
    /// `None` if the format has no key or the key is empty.
    pub key: Option<Vec<u8>>,
    pub value: Vec<u8>,
    pub partition: Option<i32>,
    pub headers: Vec<(String, Vec<u8>)>,
}

/// An error in the input.
#[derive(Debug, thiserror::Error)]
pub enum MalformedRecord {
    #[error("record {number} does not fit the format: {reason}")]
    Shape { number: u64, reason: String },
    #[error("record {number} is longer than {RECORD_TEXT_MAX} bytes")]
    TooLong { number: u64 },
    #[error(
        "the input is {0} text; convert it to UTF-8 first, for instance with `iconv -f UTF-16 -t \
         UTF-8`, or store the bytes as they are with `ottla produce --format '%v\\n'`"
    )]
    Encoding(&'static str),
    #[error("cannot read standard input")]
    Read(#[source] io::Error),
}

impl MalformedRecord {
    /// The number of the record, from 1; `None` if the whole input is unreadable.
    pub fn number(&self) -> Option<u64> {
        match self {
            MalformedRecord::Shape { number, .. } | MalformedRecord::TooLong { number } => {
                Some(*number)
            }
            MalformedRecord::Encoding(_) | MalformedRecord::Read(_) => None,
        }
    }
}

/// The format of the input: text before the first field, and each field with the text after it. The
/// text after the last field ends a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InputFormat {
    prefix: Vec<u8>,
    fields: Vec<(Field, Vec<u8>)>,
    /// Whether a record ends at the end of its line, with `\n` or `\r\n`. Otherwise every byte
    /// counts.
    by_line: bool,
}

impl Default for InputFormat {
    /// One value per line.
    fn default() -> InputFormat {
        InputFormat {
            prefix: Vec::new(),
            fields: vec![(Field::Value, b"\n".to_vec())],
            by_line: true,
        }
    }
}

impl FromStr for InputFormat {
    type Err = FormatError;

    /// Parses a format. If no text follows the last field, a record ends at the end of its line,
    /// with `\n` or `\r\n`.
    fn from_str(format: &str) -> Result<InputFormat, FormatError> {
        let mut prefix = Vec::new();
        let mut fields: Vec<(Field, Vec<u8>)> = Vec::new();
        let pieces = parse(format).map_err(|error| match error {
            FormatError::UnknownField(letter) => FormatError::UnknownInputField(letter),
            error => error,
        });
        for piece in pieces? {
            match (piece, fields.last_mut()) {
                (Piece::Text(text), None) => prefix = text,
                (Piece::Text(text), Some((_, behind))) => *behind = text,
                (Piece::Field(_), Some((_, behind))) if behind.is_empty() => {
                    return Err(FormatError::NoText);
                }
                (Piece::Field(field), _) => {
                    let letter = input_letter(field)?;
                    if fields.iter().any(|(other, _)| *other == field) {
                        return Err(FormatError::Twice(letter));
                    }
                    fields.push((field, Vec::new()));
                }
            }
        }
        let mut by_line = false;
        if let Some((_, behind)) = fields.last_mut()
            && behind.is_empty()
        {
            behind.push(b'\n');
            by_line = true;
        }
        Ok(InputFormat {
            prefix,
            fields,
            by_line,
        })
    }
}

/// The letter of a field, if it can be produced.
fn input_letter(field: Field) -> Result<char, FormatError> {
    match field {
        Field::Key => Ok('k'),
        Field::Value => Ok('v'),
        Field::Partition => Ok('p'),
        Field::Headers => Ok('h'),
        Field::Topic => Err(FormatError::NotForInput('t')),
        Field::Offset => Err(FormatError::NotForInput('o')),
        Field::Timestamp => Err(FormatError::NotForInput('d')),
    }
}

impl InputFormat {
    /// Whether the format contains the key.
    pub fn has_key(&self) -> bool {
        self.fields.iter().any(|(field, _)| *field == Field::Key)
    }

    /// Reads the next record; `None` at the end of the input. `number` is the record's number from
    /// 1, `buffer` is scratch space.
    pub fn read(
        &self,
        reader: &mut impl BufRead,
        number: u64,
        buffer: &mut Vec<u8>,
    ) -> Result<Option<InputRecord>, MalformedRecord> {
        let Some((_, terminator)) = self.fields.last() else {
            return Ok(None);
        };
        buffer.clear();
        if !read_until(reader, terminator, number, buffer)? {
            return Ok(None);
        }
        if number == 1 && !self.is_raw() {
            let text = ottla_text::without_byte_order_mark(buffer);
            *buffer = text.map_err(MalformedRecord::Encoding)?.to_vec();
        }
        // The last record may end without a terminator.
        let text = match buffer.strip_suffix(terminator.as_slice()) {
            Some(line) if self.by_line => line.strip_suffix(b"\r").unwrap_or(line),
            Some(text) => text,
            None => buffer,
        };
        self.split(text)
            .map(Some)
            .map_err(|reason| MalformedRecord::Shape { number, reason })
    }

    /// Whether a record consists only of its value and every byte counts. Any other input is text.
    fn is_raw(&self) -> bool {
        !self.by_line && self.prefix.is_empty() && self.fields.len() == 1
    }

    /// Whether the last field of this record contains the `\r` of its line end.
    pub fn keeps_carriage_return(&self, text: &[u8]) -> bool {
        let ends_in_newline = self.fields.last().is_some_and(|(_, after)| after == b"\n");
        !self.by_line && ends_in_newline && text.ends_with(b"\r\n")
    }

    /// The last byte of the terminator: without it no complete record is in a buffer.
    pub fn last_byte(&self) -> u8 {
        let after = self.fields.last().and_then(|(_, after)| after.last());
        after.copied().unwrap_or(b'\n')
    }

    /// Splits a record into its fields. The first occurrence of a separator counts; the last field
    /// takes the rest.
    fn split(&self, text: &[u8]) -> Result<InputRecord, String> {
        let mut rest = text
            .strip_prefix(self.prefix.as_slice())
            .ok_or_else(|| format!("it does not begin with {:?}", lossy(&self.prefix)))?;
        let mut record = InputRecord::default();
        let last = self.fields.len().saturating_sub(1);
        for (index, (field, behind)) in self.fields.iter().enumerate() {
            let content = if index == last {
                rest
            } else {
                let at =
                    find(rest, behind).ok_or_else(|| format!("{:?} is missing", lossy(behind)))?;
                let content = &rest[..at];
                rest = &rest[at + behind.len()..];
                content
            };
            set_field(&mut record, *field, content)?;
        }
        Ok(record)
    }
}

fn set_field(record: &mut InputRecord, field: Field, content: &[u8]) -> Result<(), String> {
    match field {
        Field::Key => record.key = (!content.is_empty()).then(|| content.to_vec()),
        Field::Value => record.value = content.to_vec(),
        Field::Partition => {
            let text = lossy(content);
            let partition = text.parse().ok().filter(|partition: &i32| *partition >= 0);
            let partition = partition.ok_or_else(|| format!("{text:?} is not a partition"))?;
            record.partition = Some(partition);
        }
        Field::Headers => record.headers = parse_headers(content)?,
        Field::Topic | Field::Offset | Field::Timestamp => {}
    }
    Ok(())
}

/// Parses `name=value,name=value`; empty text means no headers.
fn parse_headers(text: &[u8]) -> Result<Vec<(String, Vec<u8>)>, String> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    text.split(|byte| *byte == b',').map(parse_header).collect()
}

/// Parses `name=value`.
pub fn parse_header(text: &[u8]) -> Result<(String, Vec<u8>), String> {
    let at = find(text, b"=").filter(|at| *at > 0);
    let at = at.ok_or_else(|| format!("{:?} is not a header; write name=value", lossy(text)))?;
    let name = std::str::from_utf8(&text[..at])
        .map_err(|_| format!("the header name {:?} is not UTF-8", lossy(&text[..at])))?;
    Ok((name.to_owned(), text[at + 1..].to_vec()))
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The index of the first occurrence of `needle`.
fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    match needle {
        [byte] => haystack.iter().position(|other| other == byte),
        _ => haystack
            .windows(needle.len())
            .position(|window| window == needle),
    }
}

/// Reads up to and including the terminator, or to the end of the input. False if there is nothing
/// to read.
fn read_until(
    reader: &mut impl BufRead,
    terminator: &[u8],
    number: u64,
    buffer: &mut Vec<u8>,
) -> Result<bool, MalformedRecord> {
    let last = *terminator.last().unwrap_or(&b'\n');
    loop {
        let chunk = match reader.fill_buf() {
            Ok(chunk) => chunk,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(MalformedRecord::Read(error)),
        };
        if chunk.is_empty() {
            return Ok(!buffer.is_empty());
        }
        let end = chunk.iter().position(|byte| *byte == last);
        let taken = end.map_or(chunk.len(), |at| at + 1);
        buffer.extend_from_slice(&chunk[..taken]);
        reader.consume(taken);
        if end.is_some() && buffer.ends_with(terminator) {
            return Ok(true);
        }
        if buffer.len() > RECORD_TEXT_MAX {
            return Err(MalformedRecord::TooLong { number });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_all(format: &str, text: &[u8]) -> Result<Vec<InputRecord>, String> {
        let format: InputFormat = format.parse().unwrap();
        // A tiny buffer makes separators and terminators span reads.
        let mut reader = io::BufReader::with_capacity(3, text);
        let mut buffer = Vec::new();
        let mut records = Vec::new();
        loop {
            let number = records.len() as u64 + 1;
            match format.read(&mut reader, number, &mut buffer) {
                Ok(Some(record)) => records.push(record),
                Ok(None) => return Ok(records),
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    fn keyed(key: &str, value: &str) -> InputRecord {
        InputRecord {
            key: (!key.is_empty()).then(|| key.as_bytes().to_vec()),
            value: value.as_bytes().to_vec(),
            ..InputRecord::default()
        }
    }

    #[test]
    fn lines_are_values_and_the_last_needs_no_newline() {
        let expected = ["a", "", "b"].map(|value| keyed("", value));
        assert_eq!(read_all("%v", b"a\n\nb").unwrap(), expected);
        assert_eq!(read_all("%v\\n", b"a\n\nb\n").unwrap(), expected);
        assert_eq!(read_all("%v", b"").unwrap(), []);
    }

    #[test]
    fn a_line_may_end_in_a_carriage_return_where_the_format_does_not_say_how_it_ends() {
        let text = b"k\ta\r\nk\tb\n\t\r\nk\tc\r";
        let values = |format| -> Vec<Vec<u8>> {
            let records = read_all(format, text).unwrap();
            records.into_iter().map(|record| record.value).collect()
        };
        assert_eq!(values("%k\\t%v"), [&b"a"[..], b"b", b"", b"c\r"]);
        assert_eq!(values("%k\\t%v\\n"), [&b"a\r"[..], b"b", b"\r", b"c\r"]);
        let keeps = |format: &str, text: &[u8]| {
            let format: InputFormat = format.parse().unwrap();
            format.keeps_carriage_return(text)
        };
        assert!(keeps("%v\\n", b"a\r\n"));
        assert!(!keeps("%v\\n", b"a\n"));
        assert!(!keeps("%v", b"a\r\n"));
        assert!(!keeps("%v\\r\\n", b"a\r\n"));
    }

    #[test]
    fn a_byte_order_mark_is_no_data_unless_every_byte_counts() {
        let marked = b"\xef\xbb\xbfa=1\n\xef\xbb\xbfb=2\n";
        let expected = [keyed("a", "1"), keyed("\u{feff}b", "2")];
        assert_eq!(read_all("%k=%v", marked).unwrap(), expected);
        assert_eq!(read_all("%k=%v\\n", marked).unwrap(), expected);
        let first = |format: &str| read_all(format, marked).unwrap()[0].value.clone();
        assert_eq!(first("%v"), b"a=1");
        assert_eq!(first("%v\\n"), b"\xef\xbb\xbfa=1");
    }

    #[test]
    fn text_in_utf_16_is_refused_and_named() {
        let wide = |text: &str, order: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(order).collect()
        };
        for (text, name) in [
            (wide("\u{feff}a\nb\n", u16::to_le_bytes), "UTF-16LE text"),
            (
                wide("\u{feff}\u{4e2d}\n", u16::to_be_bytes),
                "UTF-16BE text",
            ),
        ] {
            let refused = read_all("%v", &text).unwrap_err();
            assert!(refused.contains(name), "{refused}");
            assert!(read_all("%v\\n", &text).is_ok(), "{name}");
        }
        for good in [&b"a\0\n"[..], b"\0\0\0\0\n", b"a\0b\0\n", b"abc\n", b"\n"] {
            assert!(read_all("%v", good).is_ok(), "{good:?}");
        }
    }

    #[test]
    fn a_record_ends_with_the_last_byte_of_its_format() {
        let last_byte = |format: &str| format.parse::<InputFormat>().unwrap().last_byte();
        assert_eq!(InputFormat::default().last_byte(), b'\n');
        assert_eq!(last_byte("%k\\t%v\\n"), b'\n');
        assert_eq!(last_byte("%k=%v;"), b';');
    }

    #[test]
    fn the_first_separator_counts_and_the_last_field_takes_the_rest() {
        assert_eq!(
            read_all("%k\\t%v\\n", b"k\tv\tw\n\tx\n").unwrap(),
            [keyed("k", "v\tw"), keyed("", "x")]
        );
    }

    #[test]
    fn a_terminator_may_be_longer_than_a_byte_and_values_may_hold_newlines() {
        assert_eq!(
            read_all("%k: %v--\\n", b"a: one\ntwo-\n--\nb: 3--\n").unwrap(),
            [keyed("a", "one\ntwo-\n"), keyed("b", "3")]
        );
    }

    #[test]
    fn partitions_and_headers_are_read() {
        let records = read_all("%p %h %v", b"2 a=1,b=x=y hello\n").unwrap();
        assert_eq!(records[0].partition, Some(2));
        assert_eq!(
            records[0].headers,
            [
                ("a".to_owned(), b"1".to_vec()),
                ("b".to_owned(), b"x=y".to_vec())
            ]
        );
    }

    #[test]
    fn a_record_that_does_not_fit_is_named_by_its_number() {
        let error = read_all("%k\\t%v", b"a\tb\nnone\n").unwrap_err();
        assert_eq!(
            error,
            "record 2 does not fit the format: \"\\t\" is missing"
        );
        assert!(
            read_all("%p %v", b"x y\n")
                .unwrap_err()
                .contains("not a partition")
        );
        assert!(
            read_all("%h %v", b"=1 y\n")
                .unwrap_err()
                .contains("name=value")
        );
    }

    #[test]
    fn formats_that_cannot_be_read_are_refused() {
        let refused = |format: &str| format.parse::<InputFormat>().unwrap_err();
        assert_eq!(refused("%k%v"), FormatError::NoText);
        assert_eq!(refused("%v %v"), FormatError::Twice('v'));
        assert_eq!(refused("%o %v"), FormatError::NotForInput('o'));
        let unknown = refused("%q").to_string();
        assert!(
            unknown.ends_with("fields are %k %v %p %h and %%"),
            "{unknown}"
        );
    }
}
