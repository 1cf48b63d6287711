//! Reads a schema file as people save it.

use std::path::Path;

use anyhow::Context as _;
use clap::Args;
use ottla_schema::limits::SCHEMA_BYTES_MAX;
use ottla_schema::{Definition, Format, Reference};

use crate::exit::{CommandError, CommandResult};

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

/// Many Avro schemas are kept in `.json` files.
fn looks_like_avro(text: &str) -> bool {
    let json = ottla_schema::Json::parse(text.as_bytes());
    json.is_ok_and(|it| {
        matches!(
            it.get("type").and_then(|it| it.as_str()),
            Some("record" | "enum" | "fixed" | "map")
        )
    })
}

impl FileArgs {
    pub fn read(&self, path: &Path) -> CommandResult<Definition> {
        let name = path.display();
        let text = ottla_text::read_file_or_stdin(path);
        let text = text.with_context(|| format!("cannot read {name}"))?;
        if text.len() > SCHEMA_BYTES_MAX {
            return Err(anyhow::anyhow!(
                "{name} is too large: a schema has at most {SCHEMA_BYTES_MAX} bytes"
            )
            .into());
        }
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
