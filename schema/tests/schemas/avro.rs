use ottla_schema::Format::Avro;

use super::*;

fn record(fields: &str) -> Schema {
    parse(
        Avro,
        &format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#),
    )
}

#[test]
fn schemas_are_printed_as_java_does() {
    assert_eq!(
        parse(Avro, r#"{"type":"string"}"#).text(false),
        r#""string""#
    );
    let written = r#"/* "licence" */ {"name":"a.b.R","type":"record","x":1,"fields":[ // why
        {"type":{"type":"fixed","name":"F","namespace":"a.b","size":2},"name":"f","doc":"a // b"},
        {"name":"g","type":"a.b.F","default":"ab","order":"ascending"}]}"#;
    let printed = r#"{"type":"record","name":"R","namespace":"a.b","fields":[{"name":"f","type":{"type":"fixed","name":"F","size":2},"doc":"a // b"},{"name":"g","type":"F","default":"ab"}],"x":1}"#;
    assert_eq!(parse(Avro, written).text(false), printed);
}

#[test]
fn referenced_types_stay_names() {
    let address =
        r#"{"type":"record","name":"x.Address","fields":[{"name":"city","type":"string"}]}"#;
    let text =
        r#"{"type":"record","name":"R","fields":[{"name":"at","type":["null","x.Address"]}]}"#;
    assert!(refusal(Avro, text).contains("'x.Address' is not defined"));
    let schema = parse_with(Avro, text, &[("x.Address", address)]).unwrap();
    assert_eq!(schema.text(false), text);
    let json = r#"{"at":{"city":"Oslo"}}"#;
    assert_eq!(round_trip(&schema, json, None).unwrap(), json);
}

#[test]
fn an_incompatibility_names_the_field_the_reason_and_the_remedy() {
    let old = record(r#"{"name":"a","type":"long"}"#);
    let added = problems(&record(r#"{"name":"b","type":"int"}"#), &old);
    assert!(
        added.starts_with("R.b: new has no default") && added.contains("alias"),
        "{added}"
    );
    let narrowed = problems(&record(r#"{"name":"a","type":["null","int"]}"#), &old);
    assert!(
        narrowed.starts_with("R.a: old writes long, which new cannot read as [null, int]"),
        "{narrowed}"
    );
    assert_eq!(
        problems(
            &record(r#"{"name":"b","aliases":["a"],"type":"double"}"#),
            &old
        ),
        ""
    );
}

#[test]
fn a_default_of_another_type_makes_no_field_optional() {
    let old = record(r#"{"name":"a","type":"long"}"#);
    let adding = |field: &str| problems(&record(&format!(r#"{{"name":"b",{field}}}"#)), &old);
    for wrong in [r#""n/a""#, "null", "1.5"] {
        let problem = adding(&format!(r#""type":"int","default":{wrong}"#));
        assert!(problem.contains("the default is no valid int"), "{problem}");
    }
    assert_eq!(adding(r#""type":"int","default":0"#), "");
    assert_eq!(adding(r#""type":["int","null"],"default":null"#), "");
}

#[test]
fn a_type_that_contains_an_incompatible_recursive_type_is_incompatible() {
    let node = |value: &str| {
        format!(
            r#"{{"type":"record","name":"Node","fields":[
            {{"name":"link","type":{{"type":"record","name":"Link","fields":[
                {{"name":"to","type":["null","Node"]}}]}}}},
            {{"name":"value","type":"{value}"}}]}}"#
        )
    };
    // `Any` reads the first field, so only the second field shows that `Node` has changed.
    let any = r#"{"type":"record","name":"Any","aliases":["Node"],"fields":[]}"#;
    let first = |value| format!(r#"{{"name":"a","type":[{},{any}]}}"#, node(value));
    let both = |value| record(&(first(value) + r#",{"name":"b","type":"Link"}"#));
    assert_eq!(problems(&record(&first("int")), &both("string")), "");
    let found = problems(&both("int"), &both("string"));
    assert!(found.starts_with("Node.value: old writes"), "{found}");
}

#[test]
fn records_are_plain_json() {
    let schema = record(
        r#"{"name":"größe","type":["null","float"]},{"name":"e","type":{"type":"enum","name":"E","symbols":["X","Y"]}},
        {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
        {"name":"cents","type":{"type":"fixed","name":"F","size":3,"logicalType":"decimal","precision":5}},
        {"name":"raw","type":"bytes","default":"\u00ff"},{"name":"m","type":{"type":"map","values":["R","E"]},"default":{}}"#,
    );
    let shown = r#"{"größe":0.1,"e":"Y","price":"-1.28","cents":"128","raw":"/w==","m":{"k":"X"}}"#;
    assert_eq!(round_trip(&schema, shown, None).unwrap(), shown);
    let wrapped =
        r#"{"größe":{"float":0.1},"e":"Y","price":-1.28,"cents":128,"m":{"k":{"E":"X"}}}"#;
    assert_eq!(round_trip(&schema, wrapped, None).unwrap(), shown);
    for (from, to, said) in [
        (
            "-1.28",
            "1.234",
            "the field price is no decimal of at most 9 digits, 2 of",
        ),
        ("\"Y\"", "\"Z\"", "the field e is no valid E"),
        ("\"e\"", "\"f\"", "no field f"),
        ("\"e\":\"Y\",", "", "the field e is missing"),
    ] {
        let error = round_trip(&schema, &shown.replace(from, to), None).unwrap_err();
        assert!(error.contains(said), "{error}");
    }
}

#[test]
fn numbers_are_encoded_whole_or_refused() {
    let decimal = |precision| {
        format!(r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":2}}"#)
    };
    let union = r#"["null","float","double","long"]"#;
    for (of, given, kept) in [
        (&*decimal(5), "999.5", Some(r#""999.50""#)),
        (&decimal(5), r#""1000""#, None),
        (&decimal(30), "12345678901234567.89", None),
        (&decimal(30), "1.000000000000000001", None),
        (&decimal(30), "1e20", Some(r#""100000000000000000000.00""#)),
        (
            &decimal(30),
            r#""12345678901234567.89""#,
            Some(r#""12345678901234567.89""#),
        ),
        (union, "0.1234567890123", Some("0.1234567890123")),
        (union, "9007199254740993", Some("9007199254740993")),
        (r#""float""#, "1e60", None),
        (r#""float""#, r#""Infinity""#, Some(r#""Infinity""#)),
    ] {
        let schema = record(&format!(r#"{{"name":"n","type":{of}}}"#));
        let wrapped = |it| format!(r#"{{"n":{it}}}"#);
        assert_eq!(
            round_trip(&schema, &wrapped(given), None).ok(),
            kept.map(wrapped),
            "{given} as {of}"
        );
    }
    let schema = record(r#"{"name":"a","type":"int","default":"x"}"#);
    assert!(
        round_trip(&schema, "{}", None)
            .unwrap_err()
            .starts_with("the default of the field a")
    );
}

#[test]
fn a_record_that_is_cut_anywhere_is_called_truncated() {
    for (of, whole) in [
        (r#""int""#, &b"\x80\x01"[..]),
        (r#""boolean""#, b"\x01"),
        (r#""float""#, b"\0\0\0\0"),
        (r#""string""#, b"\x04ab"),
        (r#""bytes""#, b"\x04ab"),
        (r#"["null","string"]"#, b"\x02\x02a"),
        (r#"{"type":"fixed","name":"F","size":2}"#, b"ab"),
        (r#"{"type":"map","values":"int"}"#, b"\x02\x02a\x02\0"),
    ] {
        let schema = record(&format!(r#"{{"name":"a","type":{of}}}"#));
        let cut = |at| schema.validate(&framed(&[b"\0\0\0\0\x01", &whole[..at]].concat()));
        assert_eq!(cut(whole.len()), Ok(()), "{of}");
        for at in 0..whole.len() {
            assert!(
                cut(at).is_err_and(|it| it.contains("truncated")),
                "{of} at {at}"
            );
        }
    }
}

#[test]
fn payloads_that_lie_about_their_size_are_refused() {
    let nulls = parse(Avro, r#"{"type":"array","items":"null"}"#);
    assert!(
        nulls
            .validate(&framed(b"\0\0\0\0\x01\xfe\xff\xff\xff\x07\0"))
            .is_err()
    );
    assert!(
        nulls
            .validate(&framed(b"\0\0\0\0\x01\0\0"))
            .unwrap_err()
            .contains("1 bytes follow")
    );
    let list = record(r#"{"name":"next","type":["null","R"]}"#);
    assert!(
        list.validate(&framed(&[&b"\0\0\0\0\x01"[..], &[2; 100_000]].concat()))
            .is_err()
    );
    assert!(
        record(r#"{"name":"s","type":"string"}"#)
            .validate(&framed(b"\0\0\0\0\x01\x08ab"))
            .is_err()
    );
}

#[test]
fn a_long_chain_of_types_ends_in_a_refusal() {
    let chain = (1..5_000).map(|it| {
        format!(
            r#",{{"type":"record","name":"A{it}","fields":[{{"name":"a","type":"A{}"}}]}}"#,
            it - 1
        )
    });
    let types = format!(
        r#"[{{"type":"fixed","name":"A0","size":1}}{}]"#,
        String::from_iter(chain)
    );
    let schema = parse_with(Avro, r#""A4999""#, &[("all", &types)]).unwrap();
    assert!(problems(&schema, &schema).contains("too deeply nested"));
    assert!(
        schema
            .validate(&framed(b"\0\0\0\0\x01a"))
            .unwrap_err()
            .contains("nested deeper")
    );
}

#[test]
fn apaches_library_writes_the_same_bytes_and_refuses_the_same_records() {
    use apache_avro::reader::datum::GenericDatumReader;
    use apache_avro::writer::datum::GenericDatumWriter;
    let schema = record(
        r#"{"name":"i","type":"int"},{"name":"l","type":"long"},{"name":"f","type":"float"},{"name":"d","type":"double"},
        {"name":"b","type":"boolean"},{"name":"y","type":"bytes"},{"name":"x","type":{"type":"fixed","name":"F","size":1}},
        {"name":"a","type":{"type":"array","items":["null","string",{"type":"map","values":{"type":"enum","name":"E","symbols":["X","Y"]}}]}}"#,
    );
    let json = r#"{"i":-2147483648,"l":9223372036854775807,"f":1.5,"d":-0.1,"b":true,"y":"/w==","x":"AA==","a":[null,"ö",{"k":"Y"},{}]}"#;
    assert_eq!(round_trip(&schema, json, None).unwrap(), json);
    let bytes = schema.encode(1, json.as_bytes(), None).unwrap();
    let theirs = apache_avro::Schema::parse_str(&schema.text(false)).unwrap();
    let reader = GenericDatumReader::builder(&theirs).build().unwrap();
    let read = |mut rest: &[u8]| {
        reader
            .read_value(&mut rest)
            .ok()
            .filter(|_| rest.is_empty())
    };
    let writer = GenericDatumWriter::builder(&theirs).build().unwrap();
    assert_eq!(
        writer
            .write_value_to_vec(read(&bytes[5..]).unwrap())
            .unwrap(),
        bytes[5..]
    );
    for at in 5..bytes.len() {
        for byte in [0, 1, 0x80, 0xff] {
            let mut changed = bytes.clone();
            changed[at] = byte;
            assert_eq!(
                schema.validate(&framed(&changed)).is_ok(),
                read(&changed[5..]).is_some(),
                "{byte} at {at}"
            );
        }
    }
}

#[test]
fn the_cost_of_a_record_is_in_proportion_to_its_bytes() {
    let nulls = parse(Avro, r#"{"type":"array","items":"null"}"#);
    assert_eq!(
        round_trip(&nulls, "[null,null]", None).unwrap(),
        "[null,null]"
    );
    let million = nulls.validate(&framed(b"\0\0\0\0\x01\x80\x89\x7a\0"));
    assert!(million.unwrap_err().contains("too many empty values"));
    let symbol = "A".repeat(500_000);
    let named = parse(
        Avro,
        &format!(
            r#"{{"type":"array","items":{{"type":"enum","name":"E","symbols":["{symbol}"]}}}}"#
        ),
    );
    let bytes = [&b"\0\0\0\0\x01\x64"[..], &[0; 51]].concat();
    assert!(
        named
            .decode(&framed(&bytes))
            .unwrap_err()
            .contains("too much JSON")
    );
}

#[test]
fn large_decimals_equal_records_and_long_lists_survive_a_round_trip() {
    let decimal = |of| format!(r#"{{{of},"logicalType":"decimal","precision":77,"scale":38}}"#);
    let event = |name| {
        format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"id","type":"int"}}]}}"#)
    };
    let number = format!("\"-25.{:0<38}\"", 5);
    for (of, value) in [
        (decimal(r#""type":"bytes""#), number.clone()),
        (decimal(r#""type":"fixed","name":"F","size":33"#), number),
        (
            format!("[{},{}]", event("Created"), event("Deleted")),
            r#"{"Deleted":{"id":1}}"#.to_owned(),
        ),
        (
            r#"["null","R"]"#.to_owned(),
            r#"{"n":"#.repeat(90) + "null" + &"}".repeat(90),
        ),
    ] {
        let (schema, json) = (
            record(&format!(r#"{{"name":"n","type":{of}}}"#)),
            format!(r#"{{"n":{value}}}"#),
        );
        assert_eq!(round_trip(&schema, &json, None), Ok(json));
    }
}
