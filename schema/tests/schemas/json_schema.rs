use ottla_schema::Format::Json;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Map, Value, json};

use super::*;

fn of(schema: &Value) -> Schema {
    parse(Json, &schema.to_string())
}

#[test]
fn an_open_object_cannot_gain_a_property_and_the_refusal_says_what_helps() {
    let old = json!({"type": "object", "properties": {"a": {"type": "string"}}});
    let mut new = old.clone();
    new["properties"]["b"] = json!({"type": "integer"});
    let found = problems(&of(&new), &of(&old));
    assert!(
        found.starts_with("#/b: old is an open object") && found.contains("LENIENT"),
        "{found}"
    );
    let sides = Sides {
        reader: "new",
        writer: "old",
    };
    assert_eq!(of(&new).cannot_read_leniently(&of(&old), sides), []);
    new["required"] = json!(["b"]);
    assert_eq!(of(&new).cannot_read_leniently(&of(&old), sides).len(), 1);
}

#[test]
fn usual_changes_are_compatible_in_one_direction() {
    let closed = |properties: Value| json!({"type": "object", "properties": properties, "additionalProperties": false});
    let event = |kind: &str, of: &str| json!({"type": "object", "required": ["kind"], "properties": {"kind": {"const": kind}, "n": {"type": of}}});
    let list = |of: &str| json!({"$ref": "#/definitions/node", "definitions": {"node": closed(json!({"n": {"type": of}, "next": {"$ref": "#/definitions/node"}}))}});
    for (old, new) in [
        (closed(json!({})), closed(json!({"a": {"type": "string"}}))),
        (
            json!({"type": "integer", "maximum": 5}),
            json!({"type": "number", "exclusiveMaximum": 6}),
        ),
        (json!({"enum": ["a"]}), json!({"enum": ["a", "b"]})),
        (
            json!({"enum": ["ab"]}),
            json!({"type": "string", "pattern": "^a"}),
        ),
        (
            json!({"type": "string"}),
            json!({"oneOf": [{"type": "null"}, {"type": "string"}]}),
        ),
        (
            json!({"oneOf": [event("a", "integer")]}),
            json!({"oneOf": [event("b", "string"), event("a", "number")]}),
        ),
        (
            json!({"items": [{"type": "integer"}], "additionalItems": false}),
            json!({"items": {"type": "number"}}),
        ),
        (
            json!({"$schema": "http://json-schema.org/draft-04/schema", "minimum": 1, "exclusiveMinimum": true}),
            json!({"minimum": 1}),
        ),
        (list("integer"), list("number")),
    ] {
        assert_eq!(problems(&of(&new), &of(&old)), "", "{old} to {new}");
        assert_ne!(problems(&of(&old), &of(&new)), "", "{new} to {old}");
    }
}

#[test]
fn long_numbers_keep_their_digits() {
    let (schema, long) = (parse(Json, "{}"), "123456789012345678901234567891");
    let record =
        |it: &str| format!(r#"[{it},"{long}\"",18446744073709551615,0.25,true,{{"e":{it}}}]"#);
    for number in [long, "-0.1234567890123456789"] {
        let quoted = format!("\"{number}\"");
        assert_eq!(
            round_trip(&schema, &record(number), None).unwrap(),
            record(&quoted)
        );
        assert_eq!(round_trip(&schema, number, None).unwrap(), quoted);
    }
}

#[test]
fn references_come_from_the_registry_alone() {
    assert!(refusal(Json, r#"{"$ref": "a.json"}"#).contains("add a reference"));
    for target in [
        "http://127.0.0.1:1/a.json",
        "file:///a.json",
        "a.json",
        "types/a.json#/definitions/x",
    ] {
        let text = json!({"$id": "https://shop.example/order.json", "properties": {"a": {"$ref": target}}}).to_string();
        assert!(
            refusal(Json, &text).contains("nothing is fetched"),
            "{target}"
        );
        let name = target.split('#').next().unwrap();
        let with = |of: &str| {
            parse_with(
                Json,
                &text,
                &[(
                    name,
                    &json!({"type": of, "definitions": {"x": {"type": of}}}).to_string(),
                )],
            )
            .unwrap()
        };
        assert!(round_trip(&with("integer"), r#"{"a":1}"#, None).is_ok());
        let error = round_trip(&with("integer"), r#"{"a":"secret"}"#, None).unwrap_err();
        assert!(error.contains("/a") && !error.contains("secret"), "{error}");
        assert!(problems(&with("string"), &with("integer")).starts_with("#/a:"));
    }
}

#[test]
fn schemas_on_which_validation_would_not_end_are_refused() {
    assert!(refusal(Json, r##"{"$ref":"#"}"##).contains("cycle"));
    let chain = |count: usize, link: &dyn Fn(Value) -> Value| {
        let mut all = Map::from_iter((0..count).map(|it| {
            (
                format!("d{it}"),
                link(json!({"$ref": format!("#/definitions/d{}", it + 1)})),
            )
        }));
        all.insert(format!("d{count}"), json!({}));
        json!({"allOf": [{"$ref": "#/definitions/d0"}], "definitions": all}).to_string()
    };
    assert!(refusal(Json, &chain(15, &|it| json!({"allOf": [it, it]}))).contains("subschemas"));
    let deep = parse(Json, &chain(3_000, &|it| json!({"items": it})));
    assert!(problems(&deep, &deep).contains("too deeply nested"));
    let allowed = parse(Json, &chain(60, &|it| json!({"items": it})));
    assert_eq!(problems(&allowed, &allowed), "");
}

const NAMES: [&str; 3] = ["a", "b", "xa"];

fn value(random: &mut StdRng, depth: usize) -> Value {
    match random.random_range(0..if depth == 0 { 2 } else { 5 }) {
        0 | 1 => [
            json!(null),
            json!(true),
            json!(0),
            json!(1),
            json!(2),
            json!(1.5),
            json!(""),
            json!("a"),
            json!("xa"),
        ]
        .choose(random)
        .cloned()
        .unwrap_or_default(),
        2 => (0..random.random_range(0..3))
            .map(|_| value(random, depth - 1))
            .collect(),
        _ => {
            let names = Vec::from_iter(
                NAMES
                    .iter()
                    .chain(&["z"])
                    .filter(|_| random.random_bool(0.4)),
            );
            Value::from_iter(names.into_iter().map(|it| (*it, value(random, depth - 1))))
        }
    }
}

fn add_keyword(to: &mut Value, random: &mut StdRng, depth: usize) {
    let (name, number) = (NAMES[random.random_range(0..3)], random.random_range(0..3));
    let types = [
        "null", "integer", "number", "string", "array", "object", "object",
    ];
    let bounds = [
        "minimum",
        "maximum",
        "exclusiveMinimum",
        "exclusiveMaximum",
        "minLength",
        "maxLength",
        "minItems",
        "maxItems",
        "minProperties",
        "maxProperties",
    ];
    let single = [
        "items",
        "additionalItems",
        "additionalProperties",
        "additionalProperties",
        "not",
        "if",
        "then",
        "contains",
        "propertyNames",
    ];
    match random.random_range(0..if depth == 0 { 9 } else { 17 }) {
        0 | 1 => to["type"] = json!(types.choose(random)),
        2 => to["type"] = json!(Vec::from_iter(types[..6].sample(random, 2))),
        3 => to[bounds[random.random_range(0..bounds.len())]] = json!(number),
        4 => to["enum"] = json!([value(random, 0), value(random, 1)]),
        5 => to["required"] = json!([name]),
        6 => to["additionalProperties"] = json!(false),
        7 => to["multipleOf"] = json!(number + 1),
        8 => to["dependencies"][name] = json!(["z"]),
        9..=11 => to["properties"][name] = schema(random, depth - 1),
        12 => to["patternProperties"][["^x", "a$"][number % 2]] = schema(random, depth - 1),
        13 => {
            to[["anyOf", "oneOf", "allOf", "items"][random.random_range(0..4)]] =
                json!([schema(random, depth - 1), schema(random, depth - 1)])
        }
        14 => to["properties"][name] = json!({"$ref": "#"}),
        _ => to[single[random.random_range(0..single.len())]] = schema(random, depth - 1),
    }
}

fn schema(random: &mut StdRng, depth: usize) -> Value {
    let mut schema = json!({});
    (0..random.random_range(1..4)).for_each(|_| add_keyword(&mut schema, random, depth));
    schema
}

/// Adds or removes a keyword, somewhere.
fn mutate(schema: &mut Value, random: &mut StdRng) {
    let keys = Vec::from_iter(schema.as_object().into_iter().flat_map(Map::keys).cloned());
    let Some(key) = keys.choose(random).filter(|_| random.random_bool(0.8)) else {
        return add_keyword(schema, random, 1);
    };
    let inner = match (key.as_str(), &mut schema[key]) {
        ("enum" | "dependencies", _) => None,
        ("properties" | "patternProperties", Value::Object(all)) => all.values_mut().next(),
        (_, Value::Array(all)) => all.last_mut(),
        (_, other) => Some(other),
    };
    match inner.filter(|it| it.is_object()) {
        Some(inner) if random.random_bool(0.7) => mutate(inner, random),
        _ => drop(schema.as_object_mut().map(|it| it.remove(key))),
    }
}

#[test]
fn what_is_called_compatible_accepts_generated_values() {
    let (random, mut compatible) = (&mut StdRng::seed_from_u64(1), 0);
    let values = Vec::from_iter((0..300).map(|_| value(random, 2)));
    let validator = |it: &Value| jsonschema::draft7::new(it).unwrap();
    for _ in 0..5_000 {
        let old = schema(random, 2);
        let mut new = old.clone();
        (0..random.random_range(1..3)).for_each(|_| mutate(&mut new, random));
        let [Ok(reader), Ok(writer)] =
            [&new, &old].map(|it| parse_with(Json, &it.to_string(), &[]))
        else {
            // An enum with the same value twice.
            continue;
        };
        assert_eq!(problems(&writer, &writer), "", "{old}");
        if problems(&reader, &writer).is_empty() {
            compatible += 1;
            let (reads, writes) = (validator(&new), validator(&old));
            let lost = values
                .iter()
                .find(|it| writes.is_valid(it) && !reads.is_valid(it));
            assert_eq!(lost, None, "{old} to {new}");
        }
    }
    assert!((2_000..4_500).contains(&compatible), "{compatible}");
}

#[test]
fn evolutions_that_other_registries_allow_are_compatible() {
    let event = |names: &[&str]| json!({"type": "object", "additionalProperties": false, "properties": Value::from_iter(names.iter().map(|it| (*it, json!({"type": "string"}))))});
    let (a, b, c) = (
        event(&["id", "a"]),
        event(&["id", "b"]),
        event(&["id", "c"]),
    );
    let is_compatible = |old: &Value, new: Value| problems(&of(&new), &of(old)).is_empty();
    let old = json!({"oneOf": [a, b]});
    for branches in [
        json!([b, a]),
        json!([event(&["id", "a", "mail"]), b]),
        json!([a, b, c]),
    ] {
        assert!(
            is_compatible(&old, json!({"oneOf": branches})),
            "{branches}"
        );
    }
    for branches in [
        json!([a, c]),
        json!([a, b, b]),
        json!([a, b, {"type": "object"}]),
    ] {
        assert!(
            !is_compatible(&old, json!({"oneOf": branches})),
            "{branches}"
        );
    }
    let mut required = a.clone();
    required["required"] = json!(["a"]);
    assert!(!is_compatible(&event(&["id"]), required.clone()));
    required["properties"]["a"]["default"] = json!("x");
    assert!(is_compatible(&event(&["id"]), required));
    let tree = |mut node: Value| {
        node["$schema"] = json!("https://json-schema.org/draft/2019-09/schema");
        node["$recursiveAnchor"] = json!(true);
        node["properties"]["next"] = json!({"$recursiveRef": "#"});
        node
    };
    assert!(is_compatible(&tree(event(&["id"])), tree(a)));
}

#[test]
fn javas_patterns_and_generated_names_are_taken() {
    for (pattern, matching, other) in [
        (r"^[\w-.]+$", "a-b.c", "a,b"),
        ("(?i)^ab$", "aB", "ac"),
        (r"\Aa\z", "a", "ba"),
        (r"^\Qa.b\E$", "a.b", "axb"),
        ("^(?i)ö", "Ö", "o"),
    ] {
        let written = json!({"$ref": "#/definitions/Page<A b>", "definitions": {"Page<A b>": {"pattern": pattern}}});
        let schema = of(&written);
        assert_eq!(schema.text(false), written.to_string());
        let is_valid = |it: &str| round_trip(&schema, &json!(it).to_string(), None).is_ok();
        assert!(is_valid(matching) && !is_valid(other), "{pattern}");
    }
    assert!(refusal(Json, r#"{"pattern": "("}"#).contains("regular expression"));
}

#[test]
fn a_wrong_leaf_of_a_recursive_record_is_refused_without_visiting_every_branch() {
    let branch = |op| json!({"type": "object", "required": ["op"], "properties": {"op": {"const": op}, "args": {"items": {"$ref": "#"}}}});
    let schema =
        of(&json!({"oneOf": [{"type": "string"}, branch("and"), branch("or"), branch("not")]}));
    let check = |levels, leaf| {
        let record = (0..levels).fold(
            leaf,
            |inner: Value, _| json!({"op": "and", "args": [inner]}),
        );
        round_trip(&schema, &record.to_string(), None)
    };
    assert!(check(30, json!("leaf")).is_ok());
    assert!(check(1, json!(1)).unwrap_err().contains("oneOf"));
    assert!(
        check(30, json!(1))
            .unwrap_err()
            .contains("too many branches")
    );
}
