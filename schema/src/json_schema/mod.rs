//! JSON Schema, drafts 4 to 2020-12; without `$schema` it is draft 7. `jsonschema` validates.
//! `format` is only an annotation.

mod compatibility;
mod dialects;
mod graph;
mod objects;
mod writer;

use std::sync::Arc;

use jsonschema::{Draft, PatternOptions, Retrieve, Uri, Validator};
use serde_json::Value;

use self::graph::Graph;
use crate::definition::{Bundle, Definition};
use crate::json::Json;

/// The most steps back that a pattern takes for one string.
const BACKTRACKING_MAX: usize = 100_000;
/// The most subschemas that are applied to name the fault of a record: for each of its bytes, and
/// in all.
const EXPLANATION_STEPS_PER_BYTE: usize = 8;
const EXPLANATION_STEPS_MAX: usize = 10_000;
const DRAFTS: [(&str, Draft, &str); 5] = [
    (
        "draft-04",
        Draft::Draft4,
        "http://json-schema.org/draft-04/schema#",
    ),
    (
        "draft-06",
        Draft::Draft6,
        "http://json-schema.org/draft-06/schema#",
    ),
    (
        "2019-09",
        Draft::Draft201909,
        "https://json-schema.org/draft/2019-09/schema",
    ),
    (
        "2020-12",
        Draft::Draft202012,
        "https://json-schema.org/draft/2020-12/schema",
    ),
    ("", Draft::Draft7, "http://json-schema.org/draft-07/schema#"),
];

pub struct JsonSchema {
    written: Json,
    graph: Graph,
    validator: Validator,
}

/// The documents of the references, by their names.
#[derive(Clone)]
struct Imports(Arc<Vec<(String, Value)>>);

impl Retrieve for Imports {
    fn retrieve(
        &self,
        uri: &Uri<String>,
    ) -> Result<Value, Box<dyn std::error::Error + Send + Sync>> {
        let uri = uri.as_str();
        let matching = self.0.iter().filter(|(name, document)| {
            let relative = name.trim_start_matches(['.', '/']);
            name == uri || document["$id"] == uri || uri.ends_with(&format!("/{relative}"))
        });
        let found = matching.max_by_key(|it| it.0.len()).map(|it| it.1.clone());
        Ok(found.ok_or("no reference has this name")?)
    }
}

/// The document with the official URI of its draft, since people write many others.
fn document(definition: &Definition) -> Result<(Json, Value, Draft), String> {
    let written = Json::parse(definition.text().as_bytes())?;
    let named = written
        .get("$schema")
        .and_then(Json::as_str)
        .unwrap_or_default();
    let (_, draft, uri) = DRAFTS
        .into_iter()
        .find(|it| named.contains(it.0))
        .unwrap_or(DRAFTS[4]);
    let mut value = written.to_value();
    if let Some(named) = value.get_mut("$schema") {
        *named = uri.into();
    }
    dialects::standardize(&mut value);
    Ok((written, value, draft))
}

fn options<'a>(draft: Draft) -> jsonschema::ValidationOptions<'a> {
    jsonschema::options()
        .with_draft(draft)
        .should_validate_formats(false)
        .with_pattern_options(PatternOptions::fancy_regex().backtrack_limit(BACKTRACKING_MAX))
}

impl JsonSchema {
    pub fn parse(bundle: &Bundle) -> Result<JsonSchema, String> {
        let (written, root, draft) = document(&bundle.definition)?;
        let imports = bundle
            .imports
            .iter()
            .map(|it| Ok((it.name.clone(), document(&it.definition)?.1)));
        let imports = Imports(Arc::new(imports.collect::<Result<_, String>>()?));
        // First, because it refuses what the validator would not end on.
        let graph = Graph::of(&root, draft, imports.clone())?;
        let validator = options(draft).with_retriever(imports).build(&root);
        let validator = validator.map_err(|error| {
            let reason = error.masked().to_string().replace(
                "value is not a \"regex\"",
                "the pattern is too large, or no regular expression in the syntax of ECMAScript",
            );
            format!("at '{}': {reason}", error.instance_path())
        })?;
        Ok(JsonSchema {
            written,
            graph,
            validator,
        })
    }

    pub fn text(&self, normalizes: bool) -> String {
        match normalizes {
            true => self.written.to_value().to_string(),
            false => self.written.to_string(),
        }
    }

    pub fn title(&self) -> Option<String> {
        self.written.get("title")?.as_str().map(str::to_owned)
    }

    pub fn validate(&self, payload: &[u8]) -> Result<(), String> {
        let value: Value =
            serde_json::from_slice(payload).map_err(|it| format!("invalid JSON: {it}"))?;
        if self.validator.is_valid(&value) {
            return Ok(());
        }
        // To name a fault, the library descends into every branch of every `oneOf` and `anyOf`.
        let steps = (EXPLANATION_STEPS_PER_BYTE * payload.len()).min(EXPLANATION_STEPS_MAX);
        if !self.graph.has_few_branch_steps(&value, steps) {
            return Err("the schema has too many branches to name the field at fault".to_owned());
        }
        let result = self.validator.validate(&value);
        result.map_err(|it| format!("at '{}': {}", it.instance_path(), it.masked()))
    }
}
