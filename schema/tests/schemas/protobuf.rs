use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ottla_schema::Format::Protobuf;
use prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Map, Value, json};

use super::*;

pub const PROTO3: &str = r#"syntax = "proto3"; package shop.v1;
import "google/type/money.proto"; import public "google/protobuf/timestamp.proto";
import "confluent/meta.proto"; import "confluent/type/decimal.proto";
option java_package = "x\"y";
message Order {
  option deprecated = true;
  message First { int32 a = 1; }
  map<string, First> by_name = 9;
  message Second { Order.First first = 1; .shop.v1.Kind kind = 2;
    enum Kind { K = 0; } Kind own = 3; }
  optional string note = 2 [json_name = "NOTE", (confluent.field_meta) = { tags: ["PII", "B"] params: { key: "b" value: "1" } params: { key: "a" value: "2" } }];
  oneof pay { google.type.Money money = 4; confluent.type.Decimal exact = 3; }
  repeated sint64 counts = 1 [packed = false];
  google.protobuf.Timestamp at = 5;
  reserved 10 to 12, 100 to max; reserved "old";
}
message Other { Kind kind_of_it = 1; }
enum Kind { option allow_alias = true; NONE = 0; B = 2 [deprecated = true]; A = -1;
  C = 2; reserved 5 to max; }
service Shop { rpc Watch(stream Order) returns (Other) { option deprecated = true; } }"#;

pub const PROTO2: &str = r#"message A {
  required string s = 1 [default = "a\n\"ö"]; optional bytes b = 2 [default = "\001\"\377"];
  optional double d = 3 [default = -inf]; optional E e = 4 [default = Y];
  repeated group Item = 5 { optional int32 i = 6; }
  oneof o { int32 x = 7; }
  enum E { X = 1; Y = 2; }
  extensions 100 to 199;
}
extend A { optional int32 more = 100; }"#;

fn descriptor(schema: &Schema) -> FileDescriptorProto {
    let bytes = BASE64_STANDARD.decode(schema.serialized()).expect("base64");
    FileDescriptorProto::decode(&*bytes).expect("a descriptor")
}

#[test]
fn the_printed_text_and_the_descriptor_are_the_same_schema() {
    for text in [PROTO3, PROTO2] {
        let schema = parse(Protobuf, text);
        let printed = schema.text(false);
        assert_eq!(
            descriptor(&parse(Protobuf, &printed)),
            descriptor(&schema),
            "{printed}"
        );
        assert_eq!(parse(Protobuf, &schema.serialized()).text(false), printed);
        for _ in 0..10 {
            assert_eq!(parse(Protobuf, text).text(false), printed);
        }
    }
    assert!(parse(Protobuf, PROTO3).text(false).contains("PII"));
}

#[test]
fn every_built_in_file_compiles_and_no_other_is_read() {
    let all = include_str!("../../src/protobuf/built_in.txt").lines();
    for name in all
        .filter_map(|it| it.strip_prefix("--- "))
        .flat_map(|it| it.split(' '))
    {
        parse(Protobuf, &format!("import \"{name}\";"));
    }
    assert!(refusal(Protobuf, "import \"Cargo.toml\";").contains("add a reference"));
    assert!(refusal(Protobuf, "\nmessage A { int32 }").contains("line 2"));
    assert!(refusal(Protobuf, "edition = \"2023\";").contains("editions are not supported"));
}

#[test]
fn records_name_their_message_by_its_position() {
    let schema = parse(Protobuf, PROTO3);
    let json = r#"{"first":{"a":1},"kind":"A","own":"K"}"#;
    assert_eq!(round_trip(&schema, json, Some("Second")).unwrap(), json);
    assert_eq!(
        round_trip(&schema, json, Some("Order.Second")).unwrap(),
        json
    );
    let name = |path: &[u8]| schema.record_name(&framed(&[b"\0\0\0\0\x01", path].concat()));
    assert_eq!(name(&[0]).unwrap(), "shop.v1.Order");
    assert_eq!(name(&[2, 2]).unwrap(), "shop.v1.Other");
    // With and without the entry of the map.
    assert_eq!(
        [name(&[4, 0, 4]), name(&[4, 0, 2])].map(Option::unwrap),
        ["shop.v1.Order.Second"; 2]
    );
    assert_eq!([name(&[2, 8]), name(&[1]), name(&[])], [None, None, None]);
    let header = Framed::read(b"\x08\x07", Some(b"\0\0\0\0\x01\x02\x02")).unwrap();
    assert_eq!(
        schema.decode(&header).unwrap().to_string(),
        r#"{"kind_of_it":7}"#
    );
}

fn message(body: &str) -> Schema {
    parse(
        Protobuf,
        &format!(
            "syntax = \"proto3\"; message M {{ {body} }} message N {{ int32 n = 1; }} message O {{ string n = 1; }} enum E {{ Z = 0; Y = 1; }}"
        ),
    )
}

#[test]
fn changes_are_judged_by_their_encoding() {
    for (old, new, said) in [
        ("int32 a = 1;", "E renamed = 1; string b = 2;", ""),
        ("string a = 1; int32 b = 2;", "repeated bytes a = 1;", ""),
        ("int32 a = 1;", "oneof o { int32 a = 1; int32 b = 2; }", ""),
        ("map<string, N> a = 1;", "map<string, N> b = 1;", ""),
        (
            "int32 a = 1;",
            "sint32 a = 1;",
            "M.a: old writes field 1 as int32, which new cannot read as sint32",
        ),
        ("bytes a = 1;", "string a = 1;", "as string"),
        ("N a = 1;", "O a = 1;", "as O"),
        ("map<string, N> a = 1;", "map<string, O> a = 1;", "as O"),
        (
            "int32 a = 1;",
            "repeated int32 a = 1;",
            "repeated in only one",
        ),
        ("message I {}", "", "M.I: old has this message"),
        (
            "oneof o { int32 a = 1; int32 b = 2; }",
            "oneof o { int32 a = 1; }",
            "in a oneof",
        ),
        (
            "int32 a = 1; int32 b = 2;",
            "oneof o { int32 a = 1; int32 b = 2; }",
            "may set both a and b",
        ),
    ] {
        let found = problems(&message(new), &message(old));
        assert!(
            found.contains(said) && found.is_empty() == said.is_empty(),
            "{old} to {new}: {found}"
        );
    }
    let of = |fields: &str| parse(Protobuf, &format!("message M {{ {fields} }}"));
    assert!(problems(&of("required int32 a = 1;"), &of("")).contains("requires it"));
    assert!(problems(&of(""), &of("required int32 a = 1;")).contains("as required"));
}

/// A field's type, and whether it is repeated (1) or in the oneof (2).
type Field = Option<(&'static str, u8)>;

const TYPES: [&str; 16] = [
    "int32", "int64", "uint32", "uint64", "bool", "E", "sint32", "sint64", "fixed32", "sfixed32",
    "fixed64", "float", "string", "bytes", "N", "O",
];

fn field(random: &mut StdRng) -> Field {
    let field = (*TYPES.choose(random)?, *[0, 0, 1, 2].choose(random)?);
    random.random_bool(0.8).then_some(field)
}

fn schema_of(fields: &[Field]) -> Schema {
    let declared = |place: u8| {
        let all = (1..)
            .zip(fields)
            .filter_map(|(number, it)| Some((number, it.filter(|it| it.1 == place)?.0)));
        String::from_iter(all.map(|(number, of)| {
            format!(
                "{} {of} f{number} = {number};",
                if place == 1 { "repeated" } else { "" }
            )
        }))
    };
    let oneof = Some(declared(2))
        .filter(|it| !it.is_empty())
        .map(|it| format!("oneof o {{ {it} }}"));
    message(&format!(
        "{} {} {}",
        declared(0),
        declared(1),
        oneof.unwrap_or_default()
    ))
}

/// No value is a default, so each must show in what is read.
fn record_of(fields: &[Field], random: &mut StdRng) -> Map<String, Value> {
    let of_oneof = Vec::from_iter(
        (1..)
            .zip(fields)
            .filter(|it| it.1.is_some_and(|it| it.1 == 2))
            .map(|it| it.0),
    );
    let chosen = of_oneof.choose(random).copied();
    let set = (1..).zip(fields).filter_map(|(number, it)| {
        Some((number, it.filter(|it| it.1 != 2 || chosen == Some(number))?))
    });
    Map::from_iter(set.map(|(number, (of, place))| {
        let value = match of {
            "bool" => json!(true),
            "string" => json!("ö"),
            "bytes" => json!("/w=="),
            "N" => json!({"n": 1}),
            "O" => json!({"n": "o"}),
            _ => json!(1),
        };
        (
            format!("f{number}"),
            if place == 1 {
                json!([value, value])
            } else {
                value
            },
        )
    }))
}

#[test]
fn what_is_called_compatible_reads_generated_records() {
    let (random, mut compatible) = (&mut StdRng::seed_from_u64(1), 0);
    for _ in 0..1_500 {
        let old = [(); 4].map(|()| field(random));
        let new = old.map(|it| {
            if random.random_bool(0.4) {
                field(random)
            } else {
                it
            }
        });
        let (reader, writer) = (schema_of(&new), schema_of(&old));
        if !problems(&reader, &writer).is_empty() {
            continue;
        }
        compatible += 1;
        let record = record_of(&old, random);
        let bytes = writer
            .encode(1, json!(record).to_string().as_bytes(), None)
            .unwrap();
        let read = reader
            .decode(&framed(&bytes))
            .unwrap_or_else(|error| panic!("{old:?} {new:?}: {error}"));
        for number in
            (1..=4).filter(|it| new[it - 1].is_some() && record.contains_key(&format!("f{it}")))
        {
            let value = read
                .get(&format!("f{number}"))
                .map_or(String::new(), ToString::to_string);
            assert!(
                !["", "0", "0.0", "\"\"", "[]", "false", "\"Z\""].contains(&&*value),
                "{old:?} {new:?} loses f{number}: {read}"
            );
        }
    }
    assert!((300..1_200).contains(&compatible), "{compatible}");
}

#[test]
fn connects_options_need_no_import() {
    let field = r#"int32 a = 1 [(confluent.field_meta) = { params: [ { key: "connect.type", value: "int16" } ] }];"#;
    let printed = message(field).text(false);
    assert!(printed.contains("int16") && printed.contains("confluent/meta.proto"));
    parse(
        Protobuf,
        &format!(
            "syntax = 'proto3'; import 'confluent/type/decimal.proto'; message M {{ {field} }}"
        ),
    );
    assert!(refusal(Protobuf, "option (other_meta) = 1;").contains("not defined"));
}

#[test]
fn field_names_may_differ_only_in_case_and_underscores() {
    for (syntax, a, b) in [
        ("proto3", "_id", "id"),
        ("proto3", "id", "ID"),
        ("proto3", "username", "user_name"),
        ("proto2", "foo_bar", "fooBar"),
    ] {
        let of = |kind| {
            parse(
                Protobuf,
                &format!(
                    "syntax = '{syntax}'; message O {{ message M {{ optional int32 {a} = 1 [(confluent.field_meta).doc = 'kept']; optional {kind} {b} = 2; }} }}"
                ),
            )
        };
        let (schema, json) = (of("int32"), format!(r#"{{"{a}":1,"{b}":2}}"#));
        assert_eq!(round_trip(&schema, &json, Some("M")), Ok(json));
        let printed = schema.text(false);
        assert!(
            printed.contains(&format!(" {b} = 2;")) && printed.contains("kept"),
            "{printed}"
        );
        assert_eq!(
            descriptor(&schema).message_type[0].nested_type[0].field[1].name(),
            b
        );
        assert_eq!(parse(Protobuf, &schema.serialized()).text(false), printed);
        assert!(problems(&of("string"), &schema).starts_with(&format!("O.M.{b}: ")));
    }
    refusal(
        Protobuf,
        "syntax = 'proto3'; message M { int32 foo_bar = 1; int32 fooBar = 2; }",
    );
}

#[test]
fn a_part_without_a_json_form_does_not_hide_its_record() {
    let schema = parse(Protobuf, "syntax = 'proto3'; import 'google/protobuf/any.proto'; import 'google/protobuf/timestamp.proto';
        message M { google.protobuf.Any any = 1; google.protobuf.Timestamp at = 2; }");
    let field =
        |number: u8, content: &[u8]| [&[number << 3 | 2, content.len() as u8], content].concat();
    let any = |url: &str, value| field(1, &[field(1, url.as_bytes()), field(2, value)].concat());
    for (payload, json) in [
        (
            any("t/shop.Order", b"\x08\x01"),
            r#"{"any":{"@type":"t/shop.Order","value":"CAE="}}"#,
        ),
        (
            any("t/google.protobuf.StringValue", b"\x0a\x01x"),
            r#"{"any":{"@type":"t/google.protobuf.StringValue","value":"x"}}"#,
        ),
        (
            any("t/M", b"\x12\0"),
            r#"{"any":{"@type":"t/M","at":"1970-01-01T00:00:00Z"}}"#,
        ),
        (any("", b""), r#"{"any":{}}"#),
        (
            field(2, b"\x08\x80\x80\x80\x80\x80\x80\x01"),
            r#"{"at":{"seconds":4398046511104,"nanos":0}}"#,
        ),
    ] {
        let bytes = [&b"\0\0\0\0\x01\0"[..], &payload].concat();
        assert_eq!(schema.decode(&framed(&bytes)).unwrap().to_string(), json);
    }
}

#[test]
fn a_missing_required_field_is_refused_at_any_depth() {
    let schema = parse(
        Protobuf,
        "message M { repeated N n = 1; } message N { required int32 a = 1; }",
    );
    let missing = "the required field N.a is missing";
    assert_eq!(
        schema
            .validate(&framed(b"\0\0\0\0\x01\0\x0a\0"))
            .unwrap_err(),
        missing
    );
    assert_eq!(
        schema.encode(1, br#"{"n":[{}]}"#, None).unwrap_err(),
        missing
    );
    assert!(round_trip(&schema, r#"{"n":[{"a":0}]}"#, None).is_ok());
}

#[test]
fn an_index_after_a_map_means_the_message_that_fits() {
    let schema = message(
        "map<int32, int32> m = 1; message Created { int32 a = 1; } message Deleted { int32 b = 2; }",
    );
    let name = |tag| {
        schema
            .record_name(&framed(&[0, 0, 0, 0, 1, 4, 0, 2, tag, 1]))
            .unwrap()
    };
    assert_eq!([name(8), name(16)], ["M.Created", "M.Deleted"]);
}

#[test]
fn long_dotted_names_are_refused() {
    let path = " . /* x */ a".repeat(3_000);
    for text in [
        format!("package a{path};"),
        format!("option (n){path} = 1;"),
    ] {
        assert!(refusal(Protobuf, &text).contains("more than 64 dots"));
    }
}
