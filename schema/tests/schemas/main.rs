//! The three formats and the registry, from outside.

mod avro;
mod json_schema;
mod protobuf;
mod registry;
mod validation;

use std::sync::Arc;

use ottla_schema::wire::Framed;
use ottla_schema::{Bundle, Definition, Format, Import, Result, Schema, Sides};

fn parse_with(format: Format, text: &str, imports: &[(&str, &str)]) -> Result<Schema> {
    let definition = |text: &str| Arc::new(Definition::new(format, text));
    let imports = imports.iter().map(|(name, text)| Import {
        name: (*name).to_owned(),
        definition: definition(text),
    });
    Schema::parse(&Bundle {
        definition: definition(text),
        imports: imports.collect(),
    })
}

#[track_caller]
fn parse(format: Format, text: &str) -> Schema {
    parse_with(format, text, &[]).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

#[track_caller]
fn refusal(format: Format, text: &str) -> String {
    parse_with(format, text, &[])
        .err()
        .unwrap_or_else(|| panic!("accepted: {text}"))
        .message
}

/// Why `new` cannot read `old`; empty if it can.
fn problems(new: &Schema, old: &Schema) -> String {
    let found = new.cannot_read(
        old,
        Sides {
            reader: "new",
            writer: "old",
        },
    );
    Vec::from_iter(found.iter().map(ToString::to_string)).join("\n")
}

fn framed(bytes: &[u8]) -> Framed<'_> {
    Framed::read(bytes, None).expect("a prefix")
}

/// Encodes JSON, and decodes it again.
fn round_trip(schema: &Schema, json: &str, message: Option<&str>) -> Result<String, String> {
    let bytes = schema.encode(7, json.as_bytes(), message)?;
    schema.validate(&framed(&bytes))?;
    Ok(schema.decode(&framed(&bytes))?.to_string())
}

#[test]
fn files_as_people_save_them_are_the_same_schema() {
    for (format, text) in [
        (
            Format::Avro,
            "{\n  \"type\": \"record\", \"name\": \"A\", \"doc\": \"größe\",\n  \"fields\": []\n}\n",
        ),
        (
            Format::Json,
            "{\n  \"type\": \"object\",\n  \"title\": \"größe\"\n}\n",
        ),
        (
            Format::Protobuf,
            "syntax = \"proto3\";\n// größe\nmessage A {\n  int32 a = 1;\n}\n",
        ),
    ] {
        let printed = parse(format, text).text(false);
        for saved in [
            format!("\u{feff}{text}"),
            text.replace('\n', "\r\n"),
            text.replace("  ", "\t"),
            text.trim().to_owned(),
            printed.clone(),
        ] {
            assert_eq!(parse(format, &saved).text(false), printed);
        }
    }
}

#[test]
fn size_and_nesting_have_limits() {
    for format in Format::ALL {
        assert!(refusal(format, &" ".repeat((1 << 20) + 1)).contains("at most 1048576"));
        assert!(refusal(format, "").contains("empty"));
        assert!(refusal(format, &"[".repeat(500_000)).contains("nested deeper"));
    }
    assert!(refusal(Format::Protobuf, &"message A {".repeat(50_000)).contains("nested deeper"));
}

#[test]
fn mangled_schemas_and_payloads_are_refused_or_read_without_a_panic() {
    use rand::{RngExt as _, SeedableRng as _};
    let random = &mut rand::rngs::StdRng::seed_from_u64(1);
    let mut mangled = |bytes: &[u8]| {
        let (mut bytes, length) = (bytes.to_vec(), bytes.len());
        for _ in 0..random.random_range(1..4) {
            let other = bytes[random.random_range(0..length)];
            bytes[random.random_range(0..length)] = if random.random_bool(0.7) {
                other
            } else {
                random.random()
            };
        }
        bytes.truncate(random.random_range(length / 2..length * 5));
        bytes
    };
    let avro = r#"{"type":"record","name":"a.R","fields":[/* x */{"name":"m","type":{"type":"map","values":["null","R",{"type":"bytes","logicalType":"decimal","scale":2}]}}]}"#;
    let json =
        r##"{"properties":{"m":{"oneOf":[{"$ref":"#"},{"pattern":"^a+"}]}},"required":["m"]}"##;
    for (format, text, record) in [
        (Format::Avro, avro, r#"{"m":{"a":{"m":{"b":"1.5"}}}}"#),
        (Format::Json, json, r#"{"m":{"m":{}}}"#),
        (
            Format::Protobuf,
            protobuf::PROTO3,
            r#"{"by_name":{"a":{"a":1}},"counts":[1],"at":"2026-01-31T12:00:00Z"}"#,
        ),
        (
            Format::Protobuf,
            protobuf::PROTO2,
            r#"{"s":"x","item":[{"i":1}]}"#,
        ),
    ] {
        let original = parse(format, text);
        let bytes = original
            .encode(1, record.as_bytes(), None)
            .unwrap_or_else(|_| [&b"\0\0\0\0\x01"[..], record.as_bytes()].concat());
        let mut accepted = 0;
        for _ in 0..1_500 {
            let payload = [&bytes[..5], &mangled(&bytes[5..])].concat();
            let _ = (
                original.validate(&framed(&payload)),
                original.decode(&framed(&payload)),
            );
            if let Ok(schema) = parse_with(
                format,
                &String::from_utf8_lossy(&mangled(text.as_bytes())),
                &[],
            ) {
                accepted += 1;
                let printed = schema.text(false);
                assert_eq!(parse(format, &printed).text(false), printed);
                let _ = (problems(&schema, &original), schema.decode(&framed(&bytes)));
            }
        }
        assert!(accepted > 10, "{text}");
    }
}
