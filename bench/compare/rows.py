"""The rows of the comparison: each is one load, which runs unchanged on both systems."""

import contextlib
import itertools
import json
import os
import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import floors
import idle
import machine
import profiles
from systems import System

KIB = 1024
TOPICS = (f"t{number}" for number in itertools.count())
# What a load prints: records and seconds, and for latency p50_ms and p99_ms.
Measured = dict[str, float]


@dataclass(frozen=True)
class Bench:
    """A running cluster, and the programs that load it."""

    system: Any
    franzload: Path
    class_path: str
    certs: Path | None
    # Whether its topics have flush.messages=1.
    flushes: bool = False

    def franz(self, load: str, topic: str, **options: object) -> Measured:
        flags = [f"-{key.replace('_', '-')}={value}" for key, value in options.items()]
        if self.certs:
            flags.append(f"-certs={self.certs}")
        out = self.system.call(self.franzload, f"-bootstrap={self.system.bootstrap}", f"-load={load}",
                               f"-topic={topic}", *flags)
        return dict(json.loads(out))

    def java(self, tool: str, topic: str, *arguments: object) -> str:
        return str(self.system.call("java", "-Duser.language=en", "-cp", self.class_path,
                                    f"org.apache.kafka.tools.{tool}", "--bootstrap-server",
                                    self.system.bootstrap, "--topic", topic, *arguments))

    @contextlib.contextmanager
    def topic(self, partitions: int) -> Iterator[str]:
        topic = next(TOPICS)
        self.franz("create", topic, partitions=partitions, replicas=len(self.system.nodes), flush=self.flushes)
        yield topic
        self.franz("delete", topic)


Load = Callable[[Bench, str, float], Measured]


@dataclass(frozen=True)
class Row:
    label: str
    load: Load
    # "MB/s", "records/s", "ms" or "%".
    unit: str = "MB/s"
    record_bytes: int = KIB
    partitions: int = 12
    # Whether the load reads, so that the topic is filled first.
    reads: bool = False
    tls: bool = False


def franz(load: str, **options: object) -> Load:
    return lambda bench, topic, seconds: bench.franz(load, topic, seconds=seconds, **options)


def java_produce(bench: Bench, topic: str, seconds: float) -> Measured:
    """kafka-producer-perf-test. It takes a number of records, not a time."""
    records = int(seconds * 25_000)
    out = bench.java("ProducerPerformance", topic, "--num-records", records, "--record-size", KIB,
                     "--throughput", -1)
    return {"records": records, "seconds": records / float(re.findall(r"([\d.]+) records/sec", out)[-1])}


def java_consume(bench: Bench, topic: str, seconds: float) -> Measured:
    """kafka-consumer-perf-test, without the time in which it joins its group."""
    records = int(bench.franz("count", topic)["records"])
    out = bench.java("ConsumerPerformance", topic, "--num-records", records, "--timeout", 60_000)
    fields = out.strip().splitlines()[-1].split(",")
    return {"records": int(fields[4]), "seconds": float(fields[7]) / 1e3}


def grpc(bench: Bench, topic: str, seconds: float) -> Measured:
    done = bench.system.bench("produce", topic, "--record-size", KIB, "--batch-bytes", 128 * KIB,
                              "--linger", "5ms", "--warmup", "0ms", "--duration", f"{int(seconds * 1e3)}ms")
    records = done["acknowledged"]["records"]
    return {"records": records, "seconds": records / done["acknowledged"]["records_per_second"]}


def mixed(bench: Bench, topic: str, seconds: float) -> Measured:
    """Three kinds of producers and consumers at once. The records are those that were written."""
    loads = [franz("consume", clients=8), franz("produce", clients=4),
             franz("produce", clients=8, batch_bytes=16 * KIB, keys=True), franz("single", clients=32)]
    with ThreadPoolExecutor(len(loads)) as pool:
        _, *written = pool.map(lambda load: load(bench, topic, seconds), loads)
    return {"records": sum(it["records"] for it in written), "seconds": max(it["seconds"] for it in written)}


def catch_up(bench: Bench, topic: str, seconds: float) -> Measured:
    """The rate of four producers beside a consumer of old records, over their rate before and after."""
    with bench.topic(12) as written, ThreadPoolExecutor(1) as pool:
        write = franz("single", record_bytes=200, clients=4)
        before = write(bench, written, seconds / 2)
        reading = pool.submit(franz("consume"), bench, topic, seconds)
        beside, read = write(bench, written, seconds), reading.result()
        after = write(bench, written, seconds / 2)
    return {**read, "percent": 100 * beside["records"] / (before["records"] + after["records"])}


ROWS = {
    # First, because it leaves the JIT compiler the most CPU time.
    "single": Row("one record of 200 B at a time", franz("single", record_bytes=200), "records/s", 200),
    "singles": Row("64 such producers", franz("single", record_bytes=200, clients=64), "records/s", 200),
    "latency": Row("producer to consumer at 5 MB/s, p99", franz("latency"), "ms"),
    "medium": Row("batches of 16 KiB, keys", franz("produce", batch_bytes=16 * KIB, keys=True)),
    "large": Row("batches of 128 KiB", franz("produce")),
    "grpc": Row("the same with gRPC and `ottla bench`", grpc),
    "small": Row("records of 100 B, keys", franz("produce", record_bytes=100, keys=True), record_bytes=100),
    "zstd": Row("zstd", franz("produce", zstd=True)),
    "read": Row("four consumers, warm", franz("consume", clients=4), reads=True),
    "catch-up": Row("what producers keep while a consumer catches up", catch_up, "%", reads=True),
    "java": Row("`kafka-producer-perf-test`", java_produce),
    "java-read": Row("`kafka-consumer-perf-test`", java_consume, reads=True),
    "mixed": Row("mixed load", mixed, partitions=48, reads=True),
    # Last, because deleting its files slows the file system down for a minute.
    "partitions": Row("1,000 partitions, keys", franz("produce", keys=True), partitions=1_000),
    "tls": Row("batches of 128 KiB, TLS", franz("produce"), tls=True),
}
# The rows of each system. The floor serves only franz-go, and only without TLS.
PLAIN_WRITES = {"single", "singles", "latency", "medium", "large", "small", "zstd", "partitions"}
SYSTEMS = {
    "kafka": ROWS.keys() - {"grpc", "mixed"},
    "kafka-flush": PLAIN_WRITES,
    "floor": {*PLAIN_WRITES, "read"},
    "ottla": set(ROWS),
}
# It is for the shares of threads, and compares nothing.
ON_REQUEST = {"mixed"}
# The size of the topic of a reader.
FILL_MEGABYTES = 800


@dataclass
class Turn:
    """One load on one system."""

    # In the row's unit.
    value: float
    cpu_us_per_record: float
    # How long the disk needed afterwards for what the system had left in the page cache.
    unwritten_seconds: float
    resident_mib: float
    mb_per_second: float
    # The servers' bytes from and to the disk, for each byte of the records.
    disk_reads: float
    disk_writes: float
    # The share of the servers' CPU time, by the name of a thread.
    threads: dict[str, float] = field(default_factory=dict)
    # The share of the machine's time, by the kind of work. Empty unless the turn was profiled.
    profile: dict[str, float] = field(default_factory=dict)


# Runs a turn of so many seconds, with a profile or without.
Run = Callable[[float, bool], Turn]


def turn(row: Row, bench: Bench, topic: str, seconds: float, profiled: bool) -> Turn:
    system: System = bench.system
    if row.reads:
        bench.franz("produce", topic, megabytes=FILL_MEGABYTES)
    idle.wait()
    pids = [node.pid for node in system.nodes]
    disk = machine.disk_bytes(pids)
    before, threads = system.cpu_seconds(), machine.thread_seconds(system.nodes[0].pid)
    with contextlib.ExitStack() as stack:
        profile = stack.enter_context(profiles.recorded(set(pids))) if profiled else {}
        measured = row.load(bench, topic, seconds)
    cpu, began = system.cpu_seconds() - before, time.monotonic()
    after = machine.thread_seconds(system.nodes[0].pid)
    os.sync()
    read, written = ((new - old) / (measured["records"] * row.record_bytes)
                     for new, old in zip(machine.disk_bytes(pids), disk))
    used = {name: it - threads.get(name, 0) for name, it in after.items()}
    total = sum(used.values()) or 1
    rate = measured["records"] / measured["seconds"]
    value = {"MB/s": rate * row.record_bytes / 1e6, "records/s": rate, "ms": measured.get("p99_ms", 0),
             "%": measured.get("percent", 0)}
    return Turn(value[row.unit], cpu * 1e6 / measured["records"], time.monotonic() - began,
                system.resident_mib(), value["MB/s"], read, written,
                {name: it / total for name, it in used.items()}, profile)


@contextlib.contextmanager
def turns(row: Row, bench: Bench) -> Iterator[Run]:
    """Runs turns of a row. Writers of large amounts get a new topic each time, which frees the space.
    So do readers: a topic that waited for the turns of other systems may have left the page cache."""
    if row.partitions > 12 or row.unit == "records/s":
        with bench.topic(row.partitions) as topic:
            yield lambda seconds, profiled: turn(row, bench, topic, seconds, profiled)
        return

    def on_new_topic(seconds: float, profiled: bool) -> Turn:
        with bench.topic(row.partitions) as topic:
            return turn(row, bench, topic, seconds, profiled)

    yield on_new_topic


def floor_turns(row: Row, data: Path, program: Path, franzload: Path) -> Run:
    def on_new_floor(seconds: float, profiled: bool) -> Turn:
        with floors.Floor(data, program, floors.READING if row.reads else floors.WRITING) as floor:
            bench, topic = Bench(floor, franzload, "", None), f"p{row.partitions}"
            # The floor creates the files of a topic at its first write.
            bench.franz("produce", topic, megabytes=1, keys=True)
            return turn(row, bench, topic, seconds, profiled)

    return on_new_floor
