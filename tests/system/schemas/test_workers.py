"""No schema and no record takes a node down, or holds up other clients."""

import collections
import contextlib
import gc
import http.client
import itertools
import multiprocessing
import os
import random
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, Producer
from harness import is_running, wait_for
from harness.registry import Registry, numbered
from schemas.generators import GENERATORS, array, compact, record
from schemas.test_registry import framed, produce

# Workers have a low priority, and must use up their CPU time before the request times out.
pytestmark = pytest.mark.alone

MEMORY_BYTES = 512 << 20
# Comparing two long enums takes minutes, and little memory.
SLOW = [{"oneOf": [{"enum": list(range(first, first + 60_000))}, {"type": "null"}]} for first in (0, 60_000)]
# Each item of the record meets 3,000 subschemas.
COSTLY = {"items": {"allOf": [{"not": {"const": -i - 1}} for i in range(3_000)]}}
COSTLY_RECORD = b"[" + b"0," * 400_000 + b"0]"


def workers(pid):
    found = []
    for status in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            state, parent = status.read_text().rpartition(")")[2].split()[:2]
            found += [int(status.parent.name)] * (int(parent) == pid and state != "Z")
    return found


def cpu_seconds(pid):
    with contextlib.suppress(OSError):
        return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11]) / 100
    return 0


def memory_bytes(pid, key):
    with contextlib.suppress(OSError, TypeError):
        return int(re.search(rf"{key}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) << 10
    return 0


def create(cluster, topic, validation):
    settings = [f"value.schema.validation={validation}", "retention.bytes=50000000", "segment.bytes=20000000"]
    cluster.run("topic", "create", topic, "--partitions", "1", *(f"--config={it}" for it in settings))


@pytest.mark.shape("--nodes", "1")
def test_a_batch_over_its_budget_is_refused_and_a_killed_worker_costs_nothing(cluster):
    registry, node = Registry(cluster.bootstrap), cluster.nodes[0]["pid"]
    for validation, error in ("payload", KafkaError.INVALID_RECORD), ("report", None):
        create(cluster, validation, validation)
        number = registry.register(f"{validation}-value", COSTLY, schemaType="JSON")
        assert produce(cluster, validation, [framed(number, b"[0]")]) == [None]
        assert workers(node)
        for worker in workers(node):
            os.kill(worker, signal.SIGKILL)
        assert produce(cluster, validation, [framed(number, b"[0]")], retries=1) == [None]
        assert produce(cluster, validation, [framed(number, COSTLY_RECORD)]) == [error]
    assert "CPU time limit" in cluster.run("schema", "violations", "payload", "-o", "json")


@pytest.mark.shape("--nodes", "1")
def test_work_ends_with_its_client_and_a_crash_costs_one_request(cluster):
    registry, node = Registry(cluster.bootstrap), cluster.nodes[0]["pid"]
    registry.register("s", SLOW[0], schemaType="JSON")
    check = "POST", "/compatibility/subjects/s/versions/1", {"schemaType": "JSON", "schema": compact(SLOW[1])}

    def busy_worker():
        before = {it: cpu_seconds(it) for it in workers(node)}
        return wait_for("a busy worker", lambda: [it for it in workers(node) if cpu_seconds(it) > before.get(it, 0) + 1])[0]

    registry.connection.request(*check[:2], compact(check[2]))
    worker = busy_worker()
    registry.connection.close()
    wait_for("the end of the worker, before its budget is used up", lambda: not is_running(worker), within=3)
    with ThreadPoolExecutor() as threads:
        answer = threads.submit(registry.attempt, *check)
        # The first worker has parsed the schema before, so a fresh worker tries once more.
        for _ in range(2):
            os.kill(busy_worker(), signal.SIGABRT)
        status, body = answer.result()
    assert (status, body["error_code"]) == (422, 42209) and "crashed" in body["message"]
    assert registry.register("other", numbered(1))


@pytest.mark.shape("--nodes", "1")
def test_a_page_of_compressed_records_takes_little_memory(cluster):
    create(cluster, "zeros", "off")
    producer, node = Producer({"bootstrap.servers": cluster.bootstrap, "compression.type": "zstd"}), cluster.nodes[0]["pid"]
    for _ in range(500):
        producer.produce("zeros", b"0" * 900_000)
        assert producer.flush(10) == 0
    before = memory_bytes(node, "VmHWM")
    status, page = Registry(cluster.bootstrap).attempt("GET", "/api/v1/topics/zeros/messages?from=start&limit=500")
    assert status == 200 and page["records"] and memory_bytes(node, "VmHWM") - before < 100 << 20


class Load:
    """Clients, each in a process of its own."""

    def __init__(self, cluster):
        self.context = multiprocessing.get_context("fork")
        self.cluster, self.address, self.clients = cluster, cluster.bootstrap, []
        self.stop, self.results = self.context.Event(), self.context.Queue()
        self.acknowledged = self.context.RawValue("q", 0)

    def start(self, client, *arguments):
        process = self.context.Process(target=lambda: self.results.put(client(*arguments)))
        process.start()
        self.cluster.callback(process.kill)
        self.clients.append(process)

    def producer(self, name):
        return Producer({"bootstrap.servers": self.address, "client.id": name, "retries": 0, "linger.ms": 1_000,
                         "compression.type": "lz4", "log_level": 0})

    def ordinary(self, number):
        producer, errors = self.producer("ordinary"), []
        value = framed(number, b"\x02\x50" + b"\x2ean article of the order\x02" * 40 + b"\0")
        while not self.stop.is_set():
            for _ in range(500):
                producer.produce("orders", value, partition=0, on_delivery=lambda error, _: error and errors.append(error))
            assert producer.flush(10) == 0 and not errors, errors[:1]
            self.acknowledged.value += 500
        return []

    def probe(self):
        """Connects for each probe, as a kubelet does."""
        # A full collection of pytest's objects pauses this client for 70 ms and more.
        gc.freeze()
        times = []
        while not self.stop.wait(0.05):
            began, connection = time.monotonic(), http.client.HTTPConnection(self.address, timeout=10)
            connection.request("GET", "/livez")
            assert connection.getresponse().status == 200
            times.append(("livez", 200, time.monotonic() - began))
            connection.close()
        return times

    def hostile(self, kind, seed):
        # These clients stand for other machines.
        os.nice(10)
        rng, registry, producer, times = random.Random(f"{kind}{seed}"), Registry(self.address), self.producer(kind), []

        def call(what, *request):
            began = time.monotonic()
            status, body = registry.attempt(*request)
            times.append((what, body["error_code"] if status != 200 and "error_code" in body else status, time.monotonic() - began))
            return body

        def write(topic, value):
            producer.list_topics(topic, 10)
            began, errors = time.monotonic(), []
            for _ in range(max(1, min(rng.choice([1, 50, 9_000]), 800_000 // (len(value) + 20)))):
                producer.produce(topic, value, partition=0, on_delivery=lambda error, _: errors.append(error))
            assert producer.flush(30) == 0
            times.append(("produce", errors[0].name() if errors[0] else "ok", time.monotonic() - began))

        for generate in itertools.cycle(rng.sample(GENERATORS[kind], len(GENERATORS[kind]))):
            if self.stop.is_set():
                return times
            topic = f"{kind}-{rng.choice(['payload', 'report'])}"
            subject, (schema, payload) = f"/subjects/{topic}-value", generate(rng)
            first, second = ({"schemaType": kind, "schema": it if kind == "PROTOBUF" else compact(it)} for it in (schema, generate(rng)[0]))
            if number := call("register", "POST", f"{subject}/versions", first).get("id"):
                call("check", "POST", f"/compatibility{subject}/versions/latest", second)
                write(topic, framed(number, payload))
                call("page", "GET", f"/api/v1/topics/{topic}/messages" + rng.choice(["", "?filter=x", "?where=a%3D1"]))
                call("delete", "DELETE", subject)
                call("delete", "DELETE", f"{subject}?permanent=true")

    def watch(self, node, seconds):
        """The ordinary records per second, and the most memory of the node with its workers."""
        began, before, most = time.monotonic(), self.acknowledged.value, 0
        while time.monotonic() < began + seconds:
            assert is_running(node) and all(it.is_alive() for it in self.clients)
            found = workers(node)
            for _ in range(5):
                most = max(most, memory_bytes(node, "VmHWM") + sum(memory_bytes(it, "RssAnon") for it in found))
                time.sleep(0.02)
        return (self.acknowledged.value - before) / (time.monotonic() - began), most


@pytest.mark.shape("--nodes", "1")
@pytest.mark.parametrize("seconds", [60, pytest.param(1_800, marks=pytest.mark.long("schemas"))])
def test_generated_schemas_and_records(cluster, seed, seconds):
    node = cluster.nodes[0]
    config = Path(node["config"])
    config.write_text(config.read_text().replace("[node]", f"[node]\nmemory_bytes = {MEMORY_BYTES}"))
    cluster.stop_node(node["id"])
    cluster.restart_broker(node)
    create(cluster, "orders", "payload")
    for kind, validation in itertools.product(GENERATORS, ["payload", "report"]):
        create(cluster, f"{kind}-{validation}", validation)
    load = Load(cluster)
    order = record("Order", "long", array(record("Line", "string", "int")))
    load.start(load.ordinary, Registry(cluster.bootstrap).register("orders-value", order))
    load.start(load.probe)
    wait_for("ordinary records", lambda: load.acknowledged.value)
    usual, _ = load.watch(node["pid"], min(seconds / 10, 20))
    for kind in GENERATORS:
        load.start(load.hostile, kind, seed)
    rate, memory = load.watch(node["pid"], seconds)
    load.stop.set()
    times = [it for _ in load.clients for it in load.results.get(timeout=60)]
    slowest = {what: round(took, 3) for what, _, took in sorted(times, key=lambda it: it[2])}
    outcomes = collections.Counter(it[:2] for it in times)
    print(f"{rate:.0f} of {usual:.0f} records/s, {memory >> 20} MiB, slowest: {slowest}, outcomes: {dict(outcomes)}")
    assert memory <= MEMORY_BYTES and rate >= usual / 2
    assert slowest["livez"] <= 0.1 and max(slowest.values()) <= 10
    assert outcomes["register", 200] and "produce" in slowest and "page" in slowest
