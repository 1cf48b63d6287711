"""The schema registry, on three nodes with three replicas: what validation costs producers, and how fast lookups and
failovers are with 100,000 schemas.

    bench/run schemas [--ottla target/release/ottla]

Takes about eight minutes. Needs Go, and 5 GiB of free space."""

import argparse
import contextlib
import json
import random
import statistics
import time
from pathlib import Path

import idle
import machine
import peers
import systems
from harness import find_partitions
from harness.registry import TOPIC, Registry

HERE = Path(__file__).resolve().parent
TARGET = HERE.parent.parent / "target"
LOAD = TARGET / "schemaload"

STEPS = ["off", "id", "payload"]
SHAPES = {"Avro, 110 B": ["-lines=4"], "Avro, 1 KB": ["-lines=40"], "Avro, 110 B, zstd": ["-lines=4", "-zstd"],
          "Protobuf, 130 B": ["-lines=4"], "JSON, 230 B": ["-lines=4"]}
JSON_LINE = {"type": "object", "properties": {"article": {"type": "string"}, "count": {"type": "integer"}}}
OTHER_SCHEMAS = {
    "PROTOBUF": 'syntax = "proto3"; message Order { int64 number = 1; repeated Line lines = 2; } '
                "message Line { string article = 1; int32 count = 2; }",
    "JSON": json.dumps({"type": "object", "properties": {"number": {"type": "integer"}, "lines": {"type": "array", "items": JSON_LINE}}}),
}
FIRST_IMPORTED_ID = 10
LOOKUPS, FAILOVERS, IMPORTED_AT_ONCE = 5_000, 5, 1_000


def schema(number: int) -> str:
    line = {"type": "record", "name": "Line", "fields": [{"name": "article", "type": "string"}, {"name": "count", "type": "int"}]}
    fields = [{"name": "number", "type": "long"}, {"name": "lines", "type": {"type": "array", "items": line}}]
    return json.dumps({"type": "record", "name": f"Order{number}", "doc": "An order. " * 70, "fields": fields})


def registry_at(system: systems.Ottla, node: systems.Node) -> Registry:
    return Registry(system.bootstrap.split(",")[node.number - 1])


def cpu_seconds(system: systems.Ottla) -> float:
    """Of the nodes with their schema workers, running or ended."""
    nodes, ticks = {node.pid for node in system.nodes}, 0
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            fields = stat.read_text().rpartition(")")[2].split()
            if nodes & {int(stat.parent.name), int(fields[1])}:
                ticks += sum(map(int, fields[11:15]))
    return ticks / int(machine.TICKS)


def turn(system: systems.Ottla, step: str, shape: str, seconds: float) -> tuple[float, float]:
    """Records per second, and the nodes' CPU seconds for a million."""
    kind = shape.partition(",")[0].upper()
    topic = f"orders-{kind}"
    number = registry_at(system, system.nodes[0]).register(f"{topic}-value", OTHER_SCHEMAS.get(kind, schema(0)), schemaType=kind)
    system.create_topic(topic, 6, **{"value.schema.validation": step})
    idle.wait()
    before = cpu_seconds(system)
    printed = system.call(LOAD, f"-bootstrap={system.bootstrap}", f"-topic={topic}", f"-format={kind}", f"-id={number}",
                          f"-for={seconds}s", *SHAPES[shape])
    cpu = cpu_seconds(system) - before
    system.delete_topic(topic)
    records, elapsed = map(float, printed.split())
    return records / elapsed, cpu * 1e6 / records


def validation(system: systems.Ottla, options: argparse.Namespace) -> None:
    print(f"| records | validation | records/s | range | of off | nodes' CPU s per million |\n{'|---' * 6}|")
    for shape in SHAPES:
        turns: dict[str, list[tuple[float, float]]] = {it: [] for it in STEPS}
        for number in range(options.rounds):
            # No step always follows the same one.
            for step in STEPS[::-1] if number % 2 else STEPS:
                turns[step].append(turn(system, step, shape, options.seconds))
        rates = {step: [it[0] for it in done] for step, done in turns.items()}
        for step, all_rates in rates.items():
            rate, cpu = statistics.median(all_rates), statistics.median(it[1] for it in turns[step])
            print(f"| {shape} | {step} | {rate:,.0f} | {min(all_rates):,.0f} to {max(all_rates):,.0f} "
                  f"| {rate / statistics.median(rates['off']):.0%} | {cpu:.2f} |", flush=True)


def coordinator(system: systems.Ottla) -> tuple[systems.Node, Registry]:
    """With a connection to another broker."""
    described = system.call(system.program, "topic", "describe", TOPIC, "-o", "json", "--bootstrap", system.bootstrap)
    leader = find_partitions(json.loads(described))[0]["leader"]
    return system.nodes[leader - 1], registry_at(system, system.nodes[leader % len(system.nodes)])


def lookups(system: systems.Ottla, count: int) -> None:
    registry = coordinator(system)[1]
    for first in range(FIRST_IMPORTED_ID, count + FIRST_IMPORTED_ID, IMPORTED_AT_ONCE):
        versions = [{"subject": f"s{it}", "version": 1, "id": it, "schema": schema(it)} for it in range(first, first + IMPORTED_AT_ONCE)]
        assert registry.call("POST", "/v1/import", {"versions": versions})["added"] == IMPORTED_AT_ONCE
    idle.wait()
    print(f"\n{count:,} schemas of {len(schema(count))} bytes; the largest node has {system.resident_mib():.0f} MiB")
    for name, method, path in [("by id", "GET", "/schemas/ids/{}"), ("latest version", "GET", "/subjects/s{}/versions/latest"),
                               ("by text", "POST", "/subjects/s{}")]:
        times = []
        for number in random.sample(range(FIRST_IMPORTED_ID, count), LOOKUPS):
            # Another spelling than the stored one, so that both are parsed.
            body = {"schema": schema(number) + "\n"} if method == "POST" else None
            began = time.perf_counter()
            registry.call(method, path.format(number), body)
            times.append((time.perf_counter() - began) * 1e3)
        print(f"{name}: p50 {statistics.median(times):.2f} ms, p99 {statistics.quantiles(times, n=100)[-1]:.2f} ms", flush=True)


def failovers(system: systems.Ottla) -> None:
    for number in range(FAILOVERS):
        node, registry = coordinator(system)
        registry.get("/schemas/ids/2")
        began = time.perf_counter()
        node.process.kill()
        node.process.wait()
        registry.register(f"failover{number}", schema(-number - 1).replace("Order-", "Late"))
        print(f"kill -9 to the next registration: {time.perf_counter() - began:.3f} s", flush=True)
        system.spawn(node)
        system.call(system.program, "cluster", "health", "-w", "-e", "--timeout", "120s", "--bootstrap", system.bootstrap)
        idle.wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ottla", type=Path, default=TARGET / "release" / "ottla")
    parser.add_argument("--data", type=Path, default=TARGET / "compare", help="where the nodes store")
    parser.add_argument("--port", type=int, default=24_400, help="the first of 6 ports")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=2, help="the length of a turn")
    parser.add_argument("--schemas", type=int, default=100_000)
    options = parser.parse_args()
    options.data.mkdir(parents=True, exist_ok=True)
    peers.run("go", "build", "-o", LOAD, ".", cwd=HERE / "schemaload")
    print(machine.description(), end="\n\n")
    with systems.Ottla(options.data.resolve(), options.port, {"ottla": str(options.ottla.resolve())}) as system:
        validation(system, options)
        lookups(system, options.schemas)
        failovers(system)


main()
