//! Files of Java properties.

mod providers;

use std::collections::BTreeMap;
use std::io::Read as _;

use anyhow::Context as _;

pub use self::providers::resolve as resolve_providers;
use crate::invalid;

/// The largest properties file, keystore or truststore.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// What Java takes for white space in a properties file.
const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// Reads a file of Java properties.
pub fn read_file(path: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let values = decode(read_bounded(path)?).and_then(|text| parse(&text));
    values.map_err(|why| invalid(format_args!("{path}: {why}")))
}

/// Reads a file that a setting names, unless it is too large for that.
pub fn read_bounded(path: &str) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .with_context(|| format!("cannot read {path}"))?;
    anyhow::ensure!(
        bytes.len() as u64 <= FILE_BYTES_MAX,
        "{path} has more than {FILE_BYTES_MAX} bytes"
    );
    Ok(bytes)
}

/// UTF-8 if the file is valid as that, otherwise Java's ISO 8859-1.
fn decode(bytes: Vec<u8>) -> Result<String, String> {
    if bytes.contains(&0) {
        return Err("the file is binary or UTF-16; save it as UTF-8".to_owned());
    }
    Ok(match String::from_utf8(bytes) {
        Ok(text) => text.trim_start_matches('\u{feff}').to_owned(),
        Err(error) => error.into_bytes().into_iter().map(char::from).collect(),
    })
}

/// Parses Java properties: a setting a line, with `=`, `:` or blanks after its name. Lines that
/// begin with `#` or `!` are comments. A backslash at the end of a line continues it.
fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut values = BTreeMap::new();
    let lines = text.lines().flat_map(|it| it.split('\r'));
    let mut lines = lines.map(|it| it.trim_start_matches(BLANKS)).zip(1..);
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

/// `None` if a `\u` lacks its four digits. They stand for a unit of UTF-16.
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
    Some(String::from_utf16_lossy(&units))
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
        let read = |bytes: &[u8]| decode(bytes.to_vec()).and_then(|it| parse(&it));
        for (bytes, value) in [
            (&b"#\ra=1\\\r 2\rb=3"[..], "12"),
            (b"\xef\xbb\xbfa=\xc3\xa4\\\r\n b\r\n", "äb"),
            (b"a=\xa0\xe4", "\u{a0}ä"),
            (br"a=\ud83d\ude00", "\u{1f600}"),
        ] {
            assert_eq!(read(bytes).unwrap()["a"], value);
        }
        assert!(read(b"\na=C:\\users").unwrap_err().contains("line 2"));
        assert!(read(b"\xff\xfea\0").unwrap_err().contains("UTF-16"));
    }
}
