//! Reads a schema file as people save it.

use std::io::Read as _;
use std::path::Path;

use anyhow::Context as _;
use clap::Args;
use ottla_schema::limits::SCHEMA_BYTES_MAX;
use ottla_schema::{Definition, Format, Reference};

use crate::exit::{CommandError, CommandResult};

/// In UTF-16, with one character too many.
const FILE_BYTES_MAX: u64 = 2 * SCHEMA_BYTES_MAX as u64 + 4;

/// What a file does not say of itself.
#[derive(Debug, Args)]
pub struct FileArgs {
    /// avro, protobuf or json; by default by the file's extension: .avsc, .proto or .json
    #[arg(long = "type", value_name = "FORMAT", value_parser = super::named::<Format>)]
    format: Option<Format>,
    /// A schema that the file uses: the name of its import, type or $ref, and its subject; by
    /// default the latest version. Can be given several times
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]")]
    references: Vec<Reference>,
}

/// UTF-8, or UTF-16 with a byte-order mark.
fn text(bytes: Vec<u8>) -> Option<String> {
    let unit = match bytes[..] {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return String::from_utf8(bytes).ok(),
    };
    let (units, []) = bytes[2..].as_chunks() else {
        return None;
    };
    char::decode_utf16(units.iter().copied().map(unit))
        .collect::<Result<_, _>>()
        .ok()
}

/// Many Avro schemas are kept in `.json` files.
fn looks_like_avro(text: &str) -> bool {
    let json = ottla_schema::Json::parse(text.trim_start_matches('\u{feff}').as_bytes());
    json.is_ok_and(|it| {
        matches!(
            it.get("type").and_then(|it| it.as_str()),
            Some("record" | "enum" | "fixed" | "map")
        )
    })
}

impl FileArgs {
    pub fn read(&self, path: &Path) -> CommandResult<Definition> {
        let (name, mut bytes) = (path.display(), Vec::new());
        let read = match path == Path::new("-") {
            true => std::io::stdin()
                .take(FILE_BYTES_MAX)
                .read_to_end(&mut bytes),
            false => std::fs::File::open(path)
                .and_then(|it| it.take(FILE_BYTES_MAX).read_to_end(&mut bytes)),
        };
        if read.with_context(|| format!("cannot read {name}"))? as u64 == FILE_BYTES_MAX {
            return Err(anyhow::anyhow!(
                "{name} is too large: a schema has at most {SCHEMA_BYTES_MAX} bytes"
            )
            .into());
        }
        let text = text(bytes)
            .with_context(|| format!("{name} is neither UTF-8 nor UTF-16; save it as UTF-8"))?;
        let extension = path
            .extension()
            .map(|it| it.to_string_lossy().to_lowercase());
        let format = match (self.format, extension.as_deref()) {
            (Some(format), _) => format,
            (None, Some("avsc")) => Format::Avro,
            (None, Some("proto")) => Format::Protobuf,
            (None, Some("json")) if looks_like_avro(&text) => Format::Avro,
            (None, Some("json")) => Format::Json,
            _ => {
                return Err(CommandError::usage(format_args!(
                    "give the format of {name} with --type avro, protobuf or json"
                )));
            }
        };
        Ok(Definition {
            references: self.references.clone(),
            ..Definition::new(format, text)
        })
    }
}
