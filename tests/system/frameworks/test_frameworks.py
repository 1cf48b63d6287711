"""Kafka Streams and Kafka Connect, unchanged, on Ottla. One of their processes is killed meanwhile.
MirrorMaker 2 moves topics and groups from Apache Kafka to Ottla."""

import json
import re
import urllib.error
import urllib.request
from collections import Counter
from pathlib import Path

import pytest
from engines.story import Story
from harness import ROOT, fail, free_ports, run
from harness.java import build, kafka_classpath, mirror_maker_classpath

pytestmark = pytest.mark.shape("--nodes", "3")
long = pytest.mark.long("frameworks")

TIMEOUT = 120
# The topics of Apache's smoke test for Streams.
SMOKE_TOPICS = ["echo", "data", "min", "min-suppressed", "min-raw", "max", "sum", "sws-raw",
                "sws-suppressed", "dif", "cnt", "avg", "wcnt", "tagg", "fk"]
SMOKE_SECONDS_MAX = 420
GUARANTEES = ["exactly_once_v2", "at_least_once"]
WORDS = ["tea", "milk", "honey", "sugar", "lemon", "ginger", "mint"]
REVIEWS, ORDERS, CUSTOMERS = 6_000, 3_000, 20
# The window in which an order and a payment belong together, as in Shop.java, in milliseconds.
APART = 10_000
LINES = 3_000
# Records of the topic that is moved, and how many of them its group has read before.
MOVED, READ = 5_000, 2_000


def prepare(_):
    # With Apache Kafka's own server and tools, for what is moved from there.
    return build(Path(__file__).parent, kafka_classpath())


@pytest.fixture(scope="module")
def classpath():
    return prepare(None)


@pytest.fixture
def story(cluster, classpath):
    return Story(cluster, classpath, jvm=["-Xmx384m"], timeout=TIMEOUT)


def properties(path, **settings):
    path.write_text("".join(f"{key.replace('__', '.')}={value}\n"
                            for key, value in settings.items()))
    return path


def fill(cluster, topic, records, start, end):
    """Writes a part of the records, whose keys and values are numbers or text."""
    cluster.produce(topic, (f"{key}:{value}" for key, value in records[start:end]), "--format", "%k:%v")


def read_pairs(cluster, topic):
    out = cluster.run("consume", topic, "--from-beginning", "--until-end", "--read-committed",
                      "--format", "%k:%v\n")
    return [tuple(line.split(":")) for line in out.splitlines()]


@long
@pytest.mark.parametrize(("protocol", "guarantees"), [
    pytest.param("classic", GUARANTEES, id="classic"),
    pytest.param("streams", GUARANTEES[:1], id="streams")])
def test_streams(cluster, story, protocol, guarantees):
    """Words are counted, and orders joined with payments in a window, with each guarantee. An
    instance of each is killed and replaced. The results are those of a run without faults."""
    reviews = [(number, f"{WORDS[number % 7]} {WORDS[number % 5]}") for number in range(REVIEWS)]
    orders = [(number % CUSTOMERS, number * 700) for number in range(ORDERS)]
    payments = [(number % CUSTOMERS, number * 700 + number % 17 * 1_001)
                for number in range(ORDERS)]
    topics = {"reviews": reviews, "orders": orders, "payments": payments}
    for topic in (*topics, *(f"{it}-{out}" for it in guarantees for out in ("counts", "paid"))):
        cluster.run("topic", "create", topic, "--partitions", "3")
    if protocol == "streams":
        cluster.run("cluster", "alter", "--config=group.streams.session.timeout.ms=10000",
                    "--config=group.streams.heartbeat.interval.ms=1000",
                    "--config=group.streams.num.standby.replicas=1")

    def instance(guarantee, number):
        directory = cluster.data_dir / f"{guarantee}-{number}"
        directory.mkdir()
        text = "org.apache.kafka.common.serialization.Serdes$StringSerde"
        settings = properties(
            directory / "streams.properties", application__id=guarantee, state__dir=directory,
            bootstrap__servers=cluster.bootstrap, processing__guarantee=guarantee,
            default__key__serde=text, default__value__serde=text, replication__factor=3,
            # Each change of a count is written.
            statestore__cache__max__bytes=0, session__timeout__ms=6_000, commit__interval__ms=500,
            auto__offset__reset="earliest", group__protocol=protocol)
        story.java(directory.name, "Shop", settings)
        return directory.name

    counted = Counter(word for _, review in reviews for word in review.split())
    paid = {(str(customer), f"{order} {payment}") for customer, order in orders
            for other, payment in payments if customer == other and abs(order - payment) <= APART}

    def finished(guarantee):
        counts = read_pairs(cluster, f"{guarantee}-counts")
        found = read_pairs(cluster, f"{guarantee}-paid")
        highest = {word: int(count) for word, count in counts}
        return (all(highest.get(word, 0) >= count for word, count in counted.items())
                and set(found) >= paid), counts, found

    instances = {it: [instance(it, 1), instance(it, 2)] for it in guarantees}
    for guarantee, both in instances.items():
        story.wait_for(f"{guarantee} to run",
                       lambda: all("state RUNNING" in story.log(it) for it in both))
    for step in range(10):
        for topic, records in topics.items():
            size = len(records) // 10
            fill(cluster, topic, records, step * size, (step + 1) * size)
        if step == 5:
            for guarantee, both in instances.items():
                story.kill(both[1])
                both.append(instance(guarantee, 3))
    for guarantee in guarantees:
        story.wait_for(f"the results of {guarantee}", lambda: finished(guarantee)[0], within=180)
    described = json.loads(cluster.run("group", "describe", guarantees[0], "-o", "json"))
    if described["protocol"] != protocol:
        fail(f"the group does not use the {protocol} protocol: {described}")
    for name in list(story.processes):
        story.kill(name)
    _, counts, found = finished("exactly_once_v2")
    expected = {word: list(range(1, count + 1)) for word, count in counted.items()}
    changes = {word: [int(count) for other, count in counts if other == word] for word in expected}
    if changes != expected or sorted(found) != sorted(paid):
        fail(f"exactly once: {len(counts)} counts and {len(found)} payments, not "
             f"{sum(counted.values())} and {len(paid)}")
    for guarantee in guarantees[1:]:
        if (found := set(finished(guarantee)[2])) != paid:
            fail(f"{guarantee}: {len(found)} payments, not {len(paid)}")


@pytest.mark.parametrize("guarantee", [GUARANTEES[0], pytest.param(GUARANTEES[1], marks=long)])
def test_smoke(cluster, story, guarantee):
    """Apache's smoke test: counts, sums, averages, windows and joins, with state stores, repartition
    and changelog topics. One of two instances is killed and replaced."""
    for topic in SMOKE_TOPICS:
        cluster.run("topic", "create", topic, "--partitions", "5")
    main = "org.apache.kafka.streams.tests.StreamsSmokeTest"

    def instance(number):
        directory = cluster.data_dir / f"streams-{number}"
        directory.mkdir()
        settings = properties(directory / "streams.properties", replication__factor=3, acks="all",
                              bootstrap__servers=cluster.bootstrap, state__dir=directory,
                              processing__guarantee=guarantee, num__standby__replicas=1,
                              session__timeout__ms=10_000)
        story.java(directory.name, main, settings, "process")
        return directory.name

    first, second, stopped = instance(1), instance(2), cluster.data_dir / "stopped"
    for each in (first, second):
        story.wait_for("an instance to start", lambda: "SMOKE-TEST-CLIENT-STARTED" in story.log(each))
    driver = story.java("driver", "SmokeDriver", cluster.bootstrap, guarantee, stopped)
    story.wait_for("half of the records", lambda: " 10000 records produced" in story.log("driver"))
    story.kill(second)
    running = [story.processes[it] for it in (first, instance(3))]
    story.wait_for("all results", lambda: "STOP-THE-INSTANCES" in story.log("driver"), within=SMOKE_SECONDS_MAX)
    for process in running:
        process.terminate()
    for process in running:
        process.wait(TIMEOUT)
    stopped.touch()
    driver.wait(SMOKE_SECONDS_MAX)
    passed = "ALL-RECORDS-DELIVERED" if guarantee == "exactly_once_v2" else "RECORDS-DELIVERED"
    if "SUCCESS" not in (said := story.log("driver").partition("STOP-THE-INSTANCES")[2]) or passed not in said:
        fail(f"the smoke test of Streams failed:\n{said[-3_000:]}")


class Worker:
    """A worker of Kafka Connect."""

    def __init__(self, story, number):
        cluster, self.name = story.cluster, f"worker-{number}"
        directory = cluster.data_dir / self.name
        directory.mkdir()
        self.url = f"http://127.0.0.1:{free_ports(1)[0]}"
        text = "org.apache.kafka.connect.storage.StringConverter"
        settings = properties(
            directory / "worker.properties", bootstrap__servers=cluster.bootstrap,
            group__id="connect", key__converter=text, value__converter=text, listeners=self.url,
            offset__storage__topic="connect-offsets", config__storage__topic="connect-configs",
            status__storage__topic="connect-status", offset__flush__interval__ms=1_000,
            exactly__once__source__support="enabled", scheduled__rebalance__max__delay__ms=2_000,
            session__timeout__ms=10_000, plugin__discovery="only_scan")
        main = "org.apache.kafka.connect.cli.ConnectDistributed"
        story.java(self.name, main, settings)

    def call(self, method, path, body=None):
        request = urllib.request.Request(self.url + path, method=method,
                                         headers={"Content-Type": "application/json"},
                                         data=json.dumps(body).encode() if body else None)
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                return json.loads(response.read() or "null")
        except (urllib.error.URLError, ConnectionError):
            return None

    def has_tasks(self, name):
        status = self.call("GET", f"/connectors/{name}/status")
        return bool(status and status["tasks"]) and all(it["state"] == "RUNNING"
                                                        for it in status["tasks"])


@long
def test_connect(cluster, story):
    """Lines go from a file to a topic, exactly once, and from there to another file. One of two
    workers is killed."""
    cluster.run("topic", "create", "lines", "--partitions", "1")
    source, sink = cluster.data_dir / "source.txt", cluster.data_dir / "sink.txt"
    source.touch()
    workers = [Worker(story, number) for number in (1, 2)]
    for worker in workers:
        story.wait_for("a worker to serve", lambda: worker.call("GET", "/connectors") is not None)
    connectors = {
        "source": {"connector.class": "FileStreamSource", "file": str(source),
                   "topic": "lines", "exactly.once.support": "required"},
        "sink": {"connector.class": "FileStreamSink", "file": str(sink), "topics": "lines"}}
    for name, config in connectors.items():
        made = {"name": name, "config": {**config, "tasks.max": "1"}}
        story.wait_for(f"{name} to be made",
                       lambda: workers[0].call("POST", "/connectors", made) is not None
                       or workers[0].call("GET", f"/connectors/{name}") is not None)
        story.wait_for(f"{name} to run", lambda: workers[0].has_tasks(name))
    written = 0

    def write(count):
        nonlocal written
        with open(source, "a") as lines:
            lines.writelines(f"line {number}\n" for number in range(written, written + count))
        written += count

    def arrived():
        return set(sink.read_text().split("\n")[:-1]) if sink.exists() else set()

    write(LINES)
    story.wait_for("the first lines", lambda: len(arrived()) == LINES)
    write(LINES)
    story.kill(workers[1].name)
    write(LINES)
    expected = [f"line {number}" for number in range(written)]
    story.wait_for("all lines", lambda: arrived() == set(expected), within=180)
    committed = cluster.run("consume", "lines", "--from-beginning", "--until-end",
                            "--read-committed").splitlines()
    if committed != expected:
        fail(f"the topic has {len(committed)} lines, not {written}, or in another order")


def tool(classpath, main, *arguments, text=None):
    return run("java", "-Xmx256m", "-cp", classpath, main, *arguments, input=text, timeout=TIMEOUT)


def apache_kafka(story, classpath):
    """Starts a node of Apache Kafka; its address."""
    directory = story.directory / "apache-kafka"
    directory.mkdir()
    client, controller = (f"127.0.0.1:{free_ports(1)[0]}" for _ in range(2))
    settings = properties(
        directory / "server.properties", process__roles="broker,controller", node__id=1,
        controller__quorum__voters=f"1@{controller}", controller__listener__names="CONTROLLER",
        listeners=f"PLAINTEXT://{client},CONTROLLER://{controller}", log__dirs=directory / "data",
        listener__security__protocol__map="PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        offsets__topic__replication__factor=1, offsets__topic__num__partitions=1,
        group__initial__rebalance__delay__ms=0)
    # Any 16 bytes in URL-safe base64 are a valid cluster id.
    tool(classpath, "kafka.tools.StorageTool", "format", "-t", "bWlycm9yLXNvdXJjZS1pZA", "-c",
         settings)
    story.java("kafka", "kafka.Kafka", settings)
    return client


@long
def test_mirror(cluster, story, classpath):
    """MirrorMaker 2, configured as docs/from-kafka.md says, copies a topic, its settings and the
    offsets of a group. The group goes on in Ottla, and leaves nothing out."""
    old = apache_kafka(story, classpath)
    story.wait_for("Apache Kafka to start", lambda: "Kafka Server started" in story.log("kafka"), within=240)
    server = ("--bootstrap-server", old)
    topics = "org.apache.kafka.tools.TopicCommand"
    tool(classpath, topics, *server, "--create", "--topic", "orders", "--partitions", 3,
         "--config", "retention.ms=7200000", "--config", "compression.type=lz4",
         "--config", "flush.ms=60000")
    tool(classpath, "org.apache.kafka.tools.ConsoleProducer", *server, "--topic", "orders",
         text="".join(f"{number}\n" for number in range(MOVED)))
    read = tool(classpath, "org.apache.kafka.tools.consumer.ConsoleConsumer", *server,
                "--topic", "orders", "--group", "billing", "--from-beginning",
                "--max-messages", READ).split()
    text = (ROOT / "deploy" / "mirror" / "mirror.properties").read_text()
    text = text.replace("old.example.com:9092", old)
    text = text.replace("new.example.com:9092", cluster.bootstrap)
    settings = cluster.data_dir / "mirror.properties"
    settings.write_text(text)
    story.java("mirror", "org.apache.kafka.connect.mirror.MirrorMaker", settings, classpath=mirror_maker_classpath())

    def copied():
        if "orders" not in cluster.topics():
            return False
        out = cluster.run("consume", "orders", "--from-beginning", "--until-end")
        return len(out.split()) >= MOVED

    story.wait_for("all records to be copied", copied, within=240)
    described = cluster.run("topic", "describe", "orders", "-o", "json")
    replicas = [len(it["replicas"]) for it in json.loads(described)[0]["partitions"]]
    if "7200000" not in described or set(replicas) != {3}:
        fail(f"the settings or the replicas are wrong: {described}")

    def translated():
        groups = json.loads(cluster.run("group", "list", "-o", "json"))
        return any(it["name"] == "billing" and it["lag"] is not None
                   and it["lag"] < MOVED for it in groups)

    story.wait_for("the offsets of the group", translated, within=240)
    story.kill("mirror")
    rest = cluster.run("consume", "orders", "--group", "billing", "--timeout", "10s").split()
    missing = set(map(str, range(MOVED))) - set(read) - set(rest)
    if missing or len(rest) >= MOVED:
        fail(f"{len(read)} records were read before and {len(rest)} after; "
             f"{len(missing)} missing")
