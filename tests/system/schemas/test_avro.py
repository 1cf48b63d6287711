"""Avro's Java library judges generated pairs of schemas."""

import copy
import json
import random
from pathlib import Path

import pytest
from harness import java, run
from harness.registry import Registry

PAIRS, PRINTED = 10_000, 1_000
PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
DEFAULTS = dict(zip(PRIMITIVES, [None, True, 1, 1, 1.5, 1.5, "b", "s"], strict=True)) | {"array": [], "map": {}}
FIELDS, NAMESPACES = "abcde", ["x", "x.y"]


def prepare(config):
    java.build(Path(__file__).with_name("avro"))


class Generator:
    """Named types have numbers. A type is written out where it first occurs, so it may be recursive."""

    def __init__(self, seed):
        self.random = random.Random(seed)

    def chance(self, share):
        return self.random.random() < share

    def type(self, depth=2, in_union=False):
        roll = self.random.random()
        if depth == 0 or roll < 0.4:
            return self.random.choice(PRIMITIVES)
        if roll < 0.7:
            return self.random.randrange(5)
        if roll < 0.8 or in_union:
            return self.random.choice(["array", "map"]), self.type(depth - 1)
        branches = [self.type(depth, True) for _ in range(self.random.randint(1, 4))]
        return list({it[0] if isinstance(it, tuple) else it: it for it in branches}.values())

    def field(self):
        field = {"type": self.type()}
        for name, value, share in [("default", None, 0.4), ("aliases", [self.random.choice(FIELDS)], 0.1),
                                   ("doc", "ö\n", 0.1), ("order", "ignore", 0.05), ("x", [1.5], 0.1)]:
            if self.chance(share):
                field[name] = value
        return field

    def named(self, number, kind=None):
        kind = kind or self.random.choice(["record", "record", "enum", "fixed"])
        named = {"name": f"T{number}", "namespace": self.random.choice(NAMESPACES), "type": kind}
        if kind == "record":
            named["fields"] = {it: self.field() for it in self.random.sample(FIELDS, self.random.randint(1, 4))}
        elif kind == "enum":
            named["symbols"] = self.random.sample("ABC", self.random.randint(1, 3))
            named |= {"default": named["symbols"][0]} if self.chance(0.3) else {}
        else:
            named["size"] = self.random.randint(1, 2)
        return named | ({"x": True, "doc": "d"} if self.chance(0.1) else {})

    def change(self, types):
        number = self.random.choice([0, 0, *range(5)])
        named, roll = types[number], self.random.random()
        if roll < 0.15:
            alias = self.random.choice([named["name"], f"{self.random.choice(NAMESPACES)}.{named['name']}"])
            named |= {"name": f"U{number}"} | ({"aliases": [alias]} if self.chance(0.7) else {})
        elif roll < 0.25 or named["type"] != "record":
            types[number] = self.named(number, named["type"] if self.chance(0.7) else None)
        elif roll < 0.45:
            named["fields"].pop(self.random.choice(FIELDS), None)
        else:
            named["fields"][self.random.choice(FIELDS)] = self.field()

    def text(self, types):
        defined = set()

        def with_fitting_default(field):
            """Java's rules count any default, and Ottla's only one that fits."""
            of = field["type"][0] if isinstance(field["type"], list) else field["type"]
            plain = {name: value for name, value in field.items() if name != "default"}
            if "default" not in field or isinstance(of, int) and types[of]["type"] == "record":
                return plain
            if isinstance(of, int):
                return plain | {"default": types[of]["symbols"][0] if "symbols" in types[of] else "x" * types[of]["size"]}
            return plain | {"default": DEFAULTS[of[0] if isinstance(of, tuple) else of]}

        def write(of):
            if isinstance(of, str):
                return self.random.choice([of, of, {"type": of}, {"type": of, "x": "y"}])
            if isinstance(of, tuple):
                return {"type": of[0], "items" if of[0] == "array" else "values": write(of[1])}
            if isinstance(of, list):
                return [write(it) for it in of]
            named = types[of]
            if of in defined:
                return f"{named['namespace']}.{named['name']}"
            defined.add(of)
            fields = [with_fitting_default(it) | {"name": name, "type": write(it["type"])}
                      for name, it in named.get("fields", {}).items()]
            return named | ({"fields": fields} if "fields" in named else {})
        return json.dumps(write(0))

    def pair(self):
        old = [self.named(it, None if it else "record") for it in range(5)]
        new = copy.deepcopy(old)
        for _ in range(self.random.randint(1, 3)):
            self.change(new)
        return [self.text(it) for it in self.random.sample([old, new], 2)]


@pytest.mark.shape("--nodes", "1")
def test_verdicts_and_printing_are_those_of_java(cluster, seed):
    generator, registry = Generator(seed), Registry(cluster.bootstrap)
    pairs = [generator.pair() for _ in range(PAIRS * 3 // 2)]
    judged = run("java", *java.QUICK_JVM, "-Dstdout.encoding=UTF-8", "-Dfile.encoding=UTF-8", "-cp",
                 java.build(Path(__file__).with_name("avro")), "Verdicts",
                 input="".join("\t".join(it) + "\n" for it in pairs), encoding="utf-8")
    judged = [it.split("\t") for it in judged.splitlines()]
    # The library throws where an alias is ambiguous, even in a branch of a union that is not meant.
    pairs, judged = zip(*[it for it in zip(pairs, judged, strict=True) if it[1][0] != "null"][:PAIRS], strict=True)
    assert len(pairs) == PAIRS and 0.25 < sum(it == "true" for it, _ in judged) / PAIRS < 0.75
    writers = [{"subject": f"s{number}", "version": 1, "id": number + 1, "schema": writer}
               for number, (_, writer) in enumerate(pairs)]
    for first in range(0, PAIRS, 500):
        assert registry.call("POST", "/v1/import", {"versions": writers[first:first + 500]})["refused"] == 0
    imported = {writer for _, writer in pairs}
    for number, ((reader, writer), (verdict, printed)) in enumerate(zip(pairs, judged, strict=True)):
        ours = registry.call("POST", f"/compatibility/subjects/s{number}/versions/1?verbose=true", {"schema": reader})
        assert ours["is_compatible"] == (verdict == "true"), f"{reader}\n{writer}\n{ours}"
        if number < PRINTED:
            stored = registry.call("POST", f"/subjects/p{number}/versions", {"schema": reader})["schema"]
            # An equal schema that was imported keeps its text.
            assert stored == printed or stored == reader in imported
