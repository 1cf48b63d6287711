//! Rewrites patterns and references that Java's validators take, and `jsonschema` refuses. The
//! stored schema stays as it was written.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::Value;

/// Generators put these characters into references, as in `#/definitions/Page<Order>`.
const NOT_IN_FRAGMENTS: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'<')
    .add(b'>')
    .add(b'[')
    .add(b']')
    .add(b'\\')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

pub fn standardize(schema: &mut Value) {
    if let Value::Array(schemas) = schema {
        return schemas.iter_mut().for_each(standardize);
    }
    for (keyword, value) in schema.as_object_mut().into_iter().flatten() {
        match (keyword.as_str(), value) {
            ("const" | "enum" | "default" | "examples", _) => {}
            ("pattern", Value::String(text)) => *text = pattern(text),
            ("$ref", Value::String(text)) => {
                if let Some((document, fragment)) = text.split_once('#') {
                    *text = format!(
                        "{document}#{}",
                        utf8_percent_encode(fragment, NOT_IN_FRAGMENTS)
                    );
                }
            }
            ("patternProperties", Value::Object(named)) => {
                let written = std::mem::take(named).into_iter();
                named.extend(written.map(|(text, schema)| (pattern(&text), schema)));
                named.values_mut().for_each(standardize);
            }
            (
                "properties" | "definitions" | "$defs" | "dependencies" | "dependentSchemas",
                Value::Object(named),
            ) => {
                named.values_mut().for_each(standardize);
            }
            (_, other) => standardize(other),
        }
    }
}

fn is_class_escape(text: &str) -> bool {
    text.strip_prefix('\\')
        .is_some_and(|it| it.starts_with(['w', 'W', 'd', 'D', 's', 'S']))
}

/// A Java pattern in the syntax of ECMAScript.
fn pattern(text: &str) -> String {
    let flagged = text
        .trim_start_matches('^')
        .strip_prefix("(?")
        .and_then(|it| it.split_once(')'));
    if let Some((flags, rest)) = flagged.filter(|it| it.0.chars().all(|it| "ims".contains(it))) {
        let anchor = if text.starts_with('^') { "^" } else { "" };
        return format!("(?{flags}:{anchor}{})", escapes(rest));
    }
    escapes(text)
}

fn escapes(mut rest: &str) -> String {
    let (mut out, mut previous, mut is_in_class) = (String::new(), "", false);
    while !rest.is_empty() {
        let characters = rest.chars().take(1 + usize::from(rest.starts_with('\\')));
        let token;
        (token, rest) = rest.split_at(characters.map(char::len_utf8).sum());
        match token {
            "\\A" if !is_in_class => out.push('^'),
            "\\z" if !is_in_class => out.push('$'),
            "\\Z" if !is_in_class => out.push_str("\\n?$"),
            "\\Q" => {
                let literal;
                (literal, rest) = rest.split_once("\\E").unwrap_or((rest, ""));
                for it in literal.chars() {
                    out.extend("^$\\.*+?()[]{}|".contains(it).then_some('\\'));
                    out.push(it);
                }
            }
            // No range can begin or end with a class such as \w.
            "-" if is_in_class
                && previous != "["
                && !rest.starts_with(']')
                && (is_class_escape(previous) || is_class_escape(rest)) =>
            {
                out.push_str("\\-")
            }
            _ => out.push_str(token),
        }
        is_in_class = token == "[" || is_in_class && token != "]";
        previous = token;
    }
    out
}
