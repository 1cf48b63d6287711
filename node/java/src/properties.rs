//! Files of Java properties.

mod providers;

use std::collections::BTreeMap;

use anyhow::Context as _;

pub use self::providers::resolve as resolve_providers;
use crate::invalid;

/// What Java takes for white space in a properties file.
const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// Reads a file of Java properties.
pub fn read_file(path: &str) -> anyhow::Result<BTreeMap<String, String>> {
    parse(&read_text(path)?).map_err(|why| invalid(format_args!("{path}: {why}")))
}

/// Reads a text file that a setting or a flag names.
pub fn read_text(path: &str) -> anyhow::Result<String> {
    ottla_text::read(path).with_context(|| format!("cannot read {path}"))
}

pub(crate) fn read_bytes(path: &str) -> anyhow::Result<Vec<u8>> {
    ottla_text::read_bytes(path).with_context(|| format!("cannot read {path}"))
}

/// Parses Java properties: a setting a line, with `=`, `:` or blanks after its name. Lines that
/// begin with `#` or `!` are comments. A backslash at the end of a line continues it.
fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut values = BTreeMap::new();
    let mut lines = text
        .lines()
        .map(|it| it.trim_start_matches(BLANKS))
        .zip(1..);
    while let Some((line, number)) = lines.next() {
        if line.is_empty() || line == "\\" || line.starts_with(['#', '!']) {
            continue;
        }
        let mut line = line.to_owned();
        while is_continued(&line) {
            line.pop();
            line.extend(lines.next().map(|(next, _)| next));
        }
        let (name, value) = split(&line);
        let (name, value) = unescaped(name).zip(unescaped(value)).ok_or_else(|| {
            format!(r"line {number} has a malformed \uxxxx escape; write a backslash as \\")
        })?;
        values.insert(name, value);
    }
    Ok(values)
}

/// The value of a variable, which Kafka's images copy into a properties file. A line break without
/// a backslash stays. `None` if an escape is malformed.
pub fn value_of_variable(text: &str) -> Option<String> {
    let mut joined = String::new();
    for (index, line) in text.lines().enumerate() {
        if is_continued(&joined) {
            joined.pop();
            joined += line.trim_start_matches(BLANKS);
        } else {
            joined += if index == 0 { "" } else { "\n" };
            joined += line;
        }
    }
    unescaped(&joined)
}

fn is_continued(line: &str) -> bool {
    let backslashes = line.bytes().rev().take_while(|byte| *byte == b'\\');
    backslashes.count() % 2 == 1
}

/// Splits a line after the name: at the first blank, `=` or `:` without a backslash before it.
fn split(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let end = line.find(|character: char| {
        let ends = !is_escaped && (BLANKS.contains(&character) || "=:".contains(character));
        is_escaped = character == '\\' && !is_escaped;
        ends
    });
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANKS);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (name, rest.trim_start_matches(BLANKS))
}

/// `None` if a `\u` lacks its four digits, or they are half of a UTF-16 character.
fn unescaped(text: &str) -> Option<String> {
    let mut units = Vec::new();
    let mut rest = text.chars();
    while let Some(mut character) = rest.next() {
        if character == '\\' {
            character = match rest.next() {
                Some('n') => '\n',
                Some('t') => '\t',
                Some('r') => '\r',
                Some('f') => '\x0c',
                Some('u') => {
                    let unit =
                        (0..4).try_fold(0, |it, _| Some(it * 16 + rest.next()?.to_digit(16)?));
                    units.push(u16::try_from(unit?).ok()?);
                    continue;
                }
                Some(other) => other,
                None => break,
            };
        }
        units.extend_from_slice(character.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_properties_is_read_as_java_does() {
        let text = "# a comment\n! another\n\n  a=1\nb : two words \nc\td\\\n    e\nf\\:g=h\\u0041\\t\nempty\n";
        let values = parse(text).unwrap();
        let expected = [
            ("a", "1"),
            ("b", "two words "),
            ("c", "de"),
            ("f:g", "hA\t"),
            ("empty", ""),
        ];
        assert_eq!(values.len(), expected.len(), "{values:?}");
        for (name, value) in expected {
            assert_eq!(values[name], value, "{name}");
        }
    }

    #[test]
    fn line_endings_and_encodings_do_not_matter() {
        let read = |bytes: &[u8]| parse(&ottla_text::decode_lines(bytes).unwrap());
        for (bytes, value) in [
            (&b"#\ra=1\\\r 2\rb=3"[..], "12"),
            (b"\xef\xbb\xbfa=\xc3\xa4\\\r\n b\r\n", "äb"),
            (br"a=\ud83d\ude00", "\u{1f600}"),
        ] {
            assert_eq!(read(bytes).unwrap()["a"], value);
        }
        assert!(read(b"\na=C:\\users").unwrap_err().contains("line 2"));
        assert!(read(br"a=\ud83d").unwrap_err().contains("line 1"));
    }
}
