//! Reads the text files that users write. Every such file goes through this crate, so that none has
//! rules of its own.
//!
//! A file is UTF-8, or UTF-16 if its byte-order mark says so. Anything else is refused.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};

/// The largest file, in bytes.
pub const FILE_BYTES_MAX: u64 = 64 << 20;

/// Why a file cannot be read. The caller names the file.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it has more than {FILE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("line {line} is not UTF-8 text; save the file as UTF-8")]
    NotText { line: usize },
}

/// The text of a file, as [`decode_lines`] gives it.
pub fn read(path: impl AsRef<Path>) -> Result<String, ReadError> {
    decode_lines(&read_bytes(path)?)
}

/// Like [`read`], and `-` is standard input.
pub fn read_file_or_stdin(path: &Path) -> Result<String, ReadError> {
    if path == Path::new("-") {
        return decode_lines(&read_to_end(io::stdin())?);
    }
    read(path)
}

/// The bytes of a file that may be text or binary, such as a keystore.
pub fn read_bytes(path: impl AsRef<Path>) -> Result<Vec<u8>, ReadError> {
    read_to_end(File::open(path)?)
}

fn read_to_end(source: impl Read) -> Result<Vec<u8>, ReadError> {
    let mut bytes = Vec::new();
    if source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(ReadError::TooLarge);
    }
    Ok(bytes)
}

/// Text with `\n` at the end of its lines. No line begins with a byte-order mark, as it would where
/// files were concatenated.
pub fn decode_lines(bytes: &[u8]) -> Result<String, ReadError> {
    let text = decode(bytes)?.replace("\r\n", "\n").replace('\r', "\n");
    Ok(text.replace("\n\u{feff}", "\n"))
}

/// Text without its byte-order mark, and otherwise unchanged.
pub fn decode(bytes: &[u8]) -> Result<String, ReadError> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    // No text has a zero byte, but UTF-16 without a mark is full of them.
    let is_wrong = |character| character == '\0' || is_malformed && character == '\u{fffd}';
    match text.split_once(is_wrong) {
        None => Ok(text.into_owned()),
        Some((before, _)) => Err(ReadError::NotText {
            line: before.split('\n').count(),
        }),
    }
}

/// The start of a stream of records without its byte-order mark. Records are stored as they come,
/// so the error is the name of another encoding than UTF-8.
pub fn without_byte_order_mark(start: &[u8]) -> Result<&[u8], &'static str> {
    match Encoding::for_bom(start) {
        None => Ok(start),
        Some((encoding, length)) if encoding == UTF_8 => Ok(&start[length..]),
        Some((encoding, _)) => Err(encoding.name()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf_16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn a_file_from_any_editor_reads_like_a_clean_one() {
        for saved in [
            "größe\nb\n".into(),
            "\u{feff}größe\r\nb\r\n".into(),
            "größe\rb\r".into(),
            "\u{feff}größe\n\u{feff}b\n".into(),
            utf_16("\u{feff}größe\r\nb\r\n", u16::to_le_bytes),
            utf_16("\u{feff}größe\nb\n", u16::to_be_bytes),
        ] {
            assert_eq!(decode_lines(&saved).unwrap(), "größe\nb\n", "{saved:?}");
        }
    }

    #[test]
    fn other_encodings_are_refused_with_their_first_wrong_line() {
        for (saved, line) in [
            (b"a\nb\xe4r\n".to_vec(), 2),
            (utf_16("a\nb\n", u16::to_le_bytes), 1),
            (b"\xff\xfea\0\n\0b".to_vec(), 2),
        ] {
            let refusal = decode(&saved).unwrap_err().to_string();
            assert!(refusal.starts_with(&format!("line {line} ")), "{refusal}");
        }
    }

    #[test]
    fn a_replacement_character_that_was_typed_stays() {
        assert_eq!(decode("\u{fffd}\r".as_bytes()).unwrap(), "\u{fffd}\r");
    }

    #[test]
    fn an_endless_input_is_refused() {
        let refusal = read_to_end(io::repeat(b'x')).unwrap_err();
        assert!(matches!(refusal, ReadError::TooLarge), "{refusal}");
    }
}
