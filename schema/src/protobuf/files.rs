//! Compiles a Protobuf file. Its imports are its references and the built-in files.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost::Message as _;
use prost_reflect::FileDescriptor;
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::aliases;
use crate::definition::Import;
use crate::limits::{PROTOBUF_DEPTH_MAX, PROTOBUF_DOTS_MAX};

/// The name of the file, as in Confluent's registry.
const ROOT: &str = "default";
/// The files of `confluent/` and `google/type/`, each after a line with its names.
const BUILT_IN: &str = include_str!("built_in.txt");
/// Kafka Connect's converter uses the options of this file without importing it.
const IMPORT_CONFLUENT_OPTIONS: &str = "\nimport \"confluent/meta.proto\";";

/// Texts by their names.
struct Files(BTreeMap<String, String>);

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        let Some(text) = self.0.get(name) else {
            let mut all = BUILT_IN.split("--- ").filter_map(|it| it.split_once('\n'));
            return match all.find(|(names, _)| names.split(' ').any(|it| it == name)) {
                Some((_, text)) => {
                    File::from_source(name, &format!("syntax = \"proto3\";\n{text}"))
                }
                None => GoogleFileResolver::new().open_file(name),
            };
        };
        let decode =
            |bytes: &[u8]| File::decode_file_descriptor_proto(bytes).map_err(protox::Error::new);
        let mut encoded = descriptor(text);
        let file = match &mut encoded {
            None => File::from_source(name, text)?,
            Some(bytes) => {
                // Of two names in a descriptor the later one counts.
                prost::encoding::string::encode(1, &name.to_owned(), bytes);
                decode(bytes)?
            }
        };
        let renames = aliases::needed(file.file_descriptor_proto());
        if renames.is_empty() {
            return Ok(file);
        }
        let encoded = encoded.unwrap_or_else(|| file.file_descriptor_proto().encode_to_vec());
        decode(&aliases::apply(&encoded, renames).map_err(protox::Error::new)?)
    }
}

pub fn descriptor(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(text.trim()).ok()
}

/// Returns the file, and a descriptor set with it alone.
pub fn compile(text: &str, imports: &[Import]) -> Result<(FileDescriptor, Vec<u8>), String> {
    let imports = imports
        .iter()
        .map(|it| (it.name.as_str(), it.definition.text()));
    let mut files = BTreeMap::new();
    for (name, text) in imports.chain([(ROOT, text)]) {
        check_depth(text)?;
        files.insert(name.to_owned(), text.to_owned());
    }
    let compiler = loop {
        let mut compiler = protox::Compiler::with_file_resolver(Files(files.clone()));
        let Err(error) = compiler.open_file(ROOT) else {
            break compiler;
        };
        let reason = error.to_string();
        if reason.contains("_meta'")
            && reason.ends_with("is not defined")
            && let Some(text) = error.file().and_then(|it| files.get_mut(it))
            && !text.ends_with(IMPORT_CONFLUENT_OPTIONS)
        {
            text.push_str(IMPORT_CONFLUENT_OPTIONS);
            continue;
        }
        let hint = match error.is_file_not_found() {
            true => "; register it, and add a reference with this name",
            false if text.lines().any(|it| it.starts_with("edition")) => {
                "; editions are not supported"
            }
            false => "",
        };
        // Only this form has the line.
        let reason = format!("{error:?}{hint}");
        return Err(reason.replacen(&format!("{ROOT}:"), "line ", 1));
    };
    let file = compiler.descriptor_pool().get_file_by_name(ROOT);
    Ok((
        file.ok_or("it has no content")?,
        compiler.encode_file_descriptor_set(),
    ))
}

/// The parser recurses, so this comes first.
fn check_depth(text: &str) -> Result<(), String> {
    let (mut rest, mut depth) = (text.as_bytes(), 0_usize);
    let mut dots = 0;
    while let Some((first, after)) = rest.split_first() {
        let skipped = match (first, after.first()) {
            (b'/', Some(b'/')) => after
                .iter()
                .position(|it| *it == b'\n')
                .unwrap_or(after.len()),
            (b'/', Some(b'*')) => after[1..]
                .windows(2)
                .position(|it| it == b"*/")
                .map_or(0, |it| it + 3),
            (b'"' | b'\'', _) => string_length(after, *first),
            _ => 0,
        };
        match first {
            b'{' | b'[' | b'<' => depth += 1,
            b'}' | b']' | b'>' => depth = depth.saturating_sub(1),
            _ => {}
        }
        match first {
            b'.' => dots += 1,
            b';' | b'=' | b',' | b':' | b'{' | b'}' => dots = 0,
            _ => {}
        }
        if dots > PROTOBUF_DOTS_MAX {
            return Err(format!("a name has more than {PROTOBUF_DOTS_MAX} dots"));
        }
        if depth > PROTOBUF_DEPTH_MAX {
            return Err(format!(
                "it is nested deeper than {PROTOBUF_DEPTH_MAX} levels"
            ));
        }
        rest = &after[skipped..];
    }
    Ok(())
}

/// With the closing quote. A string ends with its line.
fn string_length(text: &[u8], quote: u8) -> usize {
    let mut is_escaped = false;
    let end = text.iter().position(|it| {
        let ends = *it == b'\n' || *it == quote && !is_escaped;
        is_escaped = !is_escaped && *it == b'\\';
        ends
    });
    end.map_or(text.len(), |it| it + 1)
}
