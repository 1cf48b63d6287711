"""Deep, wide, recursive and repetitive schemas, within the registry's limits. A generator takes a source of
randomness, and returns a schema with a payload for it."""

import json


def size(random, most):
    """Every order of magnitude is equally likely, and the largest size is frequent."""
    return most if random.random() < 0.3 else int(most ** random.random())


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def nest(levels, wrap, inner):
    for level in range(levels):
        inner = wrap(level, inner)
    return inner


def compact(value):
    return json.dumps(value, separators=(",", ":"))


def record(name, *types):
    return {"type": "record", "name": name, "fields": [{"name": f"f{i}", "type": it} for i, it in enumerate(types)]}


def array(items):
    return {"type": "array", "items": items}


def avro_deep(random):
    levels = size(random, 98)
    return nest(levels, lambda _, it: array(it), "null"), b"\x02" * levels + b"\0" * levels


def avro_wide(random):
    items = size(random, 100_000)
    schema = array(record("R", "int", *["null"] * size(random, 30_000)))
    return schema, varint(2 * items) + bytes(items + 1)


def avro_wide_union(random):
    items = size(random, 100_000)
    return array([record(f"R{i}", "int") for i in range(size(random, 12_000))]), varint(2 * items) + bytes(2 * items + 1)


def avro_recursive(random):
    return record("R", ["null", "R"]), b"\x02" * size(random, 500_000) + b"\0"


def avro_doubling(random):
    return nest(size(random, 32), lambda i, it: record(f"R{i + 1}", it, f"R{i}"), record("R0")), b""


def avro_nulls(random):
    return array("null"), varint(2 * size(random, 2_000_000)) + b"\0"


def avro_long_names(random):
    items = size(random, 100_000)
    schema = array({"type": "enum", "name": "E", "symbols": ["A" * size(random, 900_000)]})
    return schema, varint(2 * items) + bytes(items + 1)


def json_deep(random):
    levels = size(random, 15_000)
    chain = {f"d{i}": {"items": {"$ref": f"#/definitions/d{(i + 1) % levels}"}} for i in range(levels)}
    return {"$ref": "#/definitions/d0", "definitions": chain}, b"[" * 99 + b"]" * 99


def json_wide(random):
    names = [f"p{i}" for i in range(size(random, 25_000))]
    schema = {"properties": {it: {"type": "string"} for it in names}, "required": names}
    return schema, compact(dict.fromkeys(names, 1)).encode()


def json_patterns(random):
    patterns = {f"^\\p{{L}}{{1,{i % 90 + 1}}}(a+)+(?=x{i})": {"type": "null"} for i in range(size(random, 2_000))}
    return {"patternProperties": patterns}, compact({"a" * 40 + str(i): 1 for i in range(size(random, 5_000))}).encode()


def json_recursive(random):
    branches = [{"items": {"$ref": "#"}, "type": "array", "maxItems": i + 1} for i in range(1 + size(random, 50))]
    levels = size(random, 99)
    return {random.choice(["oneOf", "anyOf", "allOf"]): branches}, b"[" * levels + random.choice([b"", b"1"]) + b"]" * levels


def json_repetitive(random):
    schema = {"items": {"allOf": [{"not": {"const": i}} for i in range(size(random, 4_000))]}}
    return schema, b"[" + b'{"a":{}},' * size(random, 90_000) + b"0]"


def proto(body):
    return f'syntax = "proto3"; import "google/protobuf/descriptor.proto"; {body}'


def protobuf_deep(random):
    text = nest(size(random, 31), lambda _, it: f"message {'M' * size(random, 20_000)} {{ {it} }}",
                "".join(f"int32 f{i} = {i + 1};" for i in range(size(random, 10_000))))
    return proto(text), b"\0"


def protobuf_dotted(random):
    path = ".a" * size(random, 40_000)
    declared = "message N { N a = 1; int32 v = 2; } extend google.protobuf.FileOptions { N n = 50000; }"
    return proto(declared + random.choice([f"option (n){path}.v = 1;", f"package a{path};"])), b"\0"


def protobuf_wide(random):
    fields = "".join(f"string f{i} = {i + 2};" for i in range(size(random, 18_000)))
    return proto(f"message M {{ repeated M m = 1; {fields} }}"), b"\0" + b"\x0a\0" * size(random, 400_000)


def protobuf_recursive(random):
    payload = nest(size(random, 3_000), lambda _, it: b"\x0a" + varint(len(it)) + it, b"")
    return proto("message M { M m = 1; }"), b"\0" + payload


def protobuf_repetitive(random):
    count = size(random, 25_000)
    text = "".join(f"message M{i} {{ M{(i + 1) % count} m = 1; }}" for i in range(count))
    return proto(text), b"\0" + b"\x0a\0" * size(random, 400_000)


GENERATORS = {
    "AVRO": [avro_deep, avro_wide, avro_wide_union, avro_recursive, avro_doubling, avro_nulls, avro_long_names],
    "JSON": [json_deep, json_wide, json_patterns, json_recursive, json_repetitive],
    "PROTOBUF": [protobuf_deep, protobuf_dotted, protobuf_wide, protobuf_recursive, protobuf_repetitive],
}
