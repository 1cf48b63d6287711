//! Keys, values and headers for people. Pure.

use maud::{Markup, html};
use ottla_views::schemas::Part;
use ottla_views::text::counted;

/// How much of a key or a value a page shows. The rest can be downloaded.
const SHOWN_BYTES_MAX: usize = 16 * 1024;
const HEX_BYTES_MAX: usize = 512;
/// Indentation can make deeply nested JSON a hundred times as large. Such JSON is not indented.
const INDENTED_GROWTH_MAX: usize = 4;
const PREVIEW_BYTES_MAX: usize = 240;

fn as_text(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    let shown = &text[..text.floor_char_boundary(SHOWN_BYTES_MAX)];
    (!shown.contains(|it: char| it.is_control() && !it.is_whitespace())).then_some(text)
}

/// The beginning of a key or a value, for a record's line.
pub fn preview(bytes: Option<&[u8]>, decoded: Option<&Part>) -> Markup {
    let json = decoded.and_then(|it| Some(it.json.as_ref().ok()?.to_string()));
    html! { @match (bytes, json.as_deref().or_else(|| as_text(bytes?))) {
        (None, _) => i.quiet { "null" },
        (_, Some("")) => i.quiet { "empty" },
        (_, Some(text)) => (text[..text.floor_char_boundary(PREVIEW_BYTES_MAX)]),
        (Some(bytes), None) => i.quiet { (counted(bytes.len(), "byte")) },
    } }
}

/// A key or a value for people: text as it is, JSON in lines, and other bytes as numbers.
pub fn content(bytes: Option<&[u8]>) -> Markup {
    let Some(bytes) = bytes else {
        return html! { span.quiet { "null" } };
    };
    match as_text(bytes) {
        Some(text) => {
            let lines = indented(text);
            let text = lines.as_deref().unwrap_or(text);
            let shown = text.floor_char_boundary(SHOWN_BYTES_MAX);
            html! { pre { (text[..shown]) @if shown < text.len() { "…" } } }
        }
        None => {
            let shown = &bytes[..bytes.len().min(HEX_BYTES_MAX)];
            let lines = shown.chunks(16).map(|line| {
                let pairs = line.iter().map(|byte| format!("{byte:02x}"));
                pairs.collect::<Vec<_>>().join(" ")
            });
            let lines = lines.collect::<Vec<_>>().join("\n");
            html! {
                span.quiet { (counted(bytes.len(), "byte")) }
                pre { (lines) @if shown.len() < bytes.len() { " …" } }
            }
        }
    }
}

/// A key or a value as its schema decodes it.
pub fn part(bytes: Option<&[u8]>, decoded: Option<&Part>) -> Markup {
    html! {
        @match decoded {
            None => (content(bytes)),
            Some(Part { id, json: Ok(json) }) => {
                span.quiet { "schema " (id) } (content(Some(json.to_string().as_bytes())))
            }
            Some(Part { json: Err(reason), .. }) => {
                div.quiet { "not decoded: " (reason) } (content(bytes))
            }
        }
    }
}

/// A JSON object or array in lines, otherwise as it was written. `None` for other text.
fn indented(text: &str) -> Option<String> {
    let is_json = text.trim_start().starts_with(['{', '[']) && text.len() <= SHOWN_BYTES_MAX;
    if !is_json || serde_json::from_str::<serde::de::IgnoredAny>(text).is_err() {
        return None;
    }
    let mut lines = String::new();
    let (mut depth, mut is_string, mut is_escaped) = (0, false, false);
    // Whether a line begins before the next character, unless that closes an empty list.
    let mut is_opened = false;
    for it in text.chars() {
        if lines.len() > INDENTED_GROWTH_MAX * text.len() {
            return None;
        }
        if is_string {
            lines.push(it);
            is_string = is_escaped || it != '"';
            is_escaped = !is_escaped && it == '\\';
            continue;
        }
        if it.is_whitespace() {
            continue;
        }
        let closes = matches!(it, '}' | ']');
        depth -= usize::from(closes);
        if std::mem::take(&mut is_opened) != closes {
            new_line(&mut lines, depth);
        }
        lines.push(it);
        match it {
            '{' | '[' => (depth, is_opened) = (depth + 1, true),
            ',' => new_line(&mut lines, depth),
            ':' => lines.push(' '),
            _ => is_string = it == '"',
        }
    }
    Some(lines)
}

fn new_line(lines: &mut String, depth: usize) {
    lines.push('\n');
    lines.extend(std::iter::repeat_n("  ", depth));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_producers_wrote_stays_text() {
        let shown = content(Some(b"<script>alert(1)</script>")).into_string();
        assert_eq!(shown, "<pre>&lt;script&gt;alert(1)&lt;/script&gt;</pre>");
        assert!(content(Some(br#"{"a":1}"#)).into_string().contains('\n'));
        assert!(content(Some(b"\0\xff")).into_string().contains("00 ff"));
        assert!(content(None).into_string().contains("null"));
    }

    #[test]
    fn json_is_indented_and_otherwise_as_it_was_written() {
        let text = r#"{"b": 1.10, "a":[ ],"c":{"d, {\"":[1,2]}}"#;
        let lines = "{\n  \"b\": 1.10,\n  \"a\": [],\n  \"c\": {\n    \"d, {\\\"\": [\n      1,\n      \
                     2\n    ]\n  }\n}";
        assert_eq!(indented(text).as_deref(), Some(lines));
        assert_eq!(indented("17"), None);
        assert_eq!(indented("{no json"), None);
    }
}
