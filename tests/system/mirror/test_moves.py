"""Whole moves from Apache Kafka: under load and kills, with applications, and with many partitions."""

import contextlib
import itertools
import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest
from confluent_kafka import ElectionType, KafkaException, TopicPartition
from engines.story import Story
from harness import ROOT, free_ports, wait_for
from harness.java import build, kafka_classpath
from mirror.source import (
    NEWEST,
    OLDER,
    TIMEOUT,
    Kafka,
    Mirror,
    assert_same,
    assert_same_values,
)

pytestmark = pytest.mark.long("mirror")

TOPICS = ["plain", "compacted", "transactional"]
WORDS = ["tea", "milk", "honey", "sugar", "lemon", "ginger", "mint"]


@pytest.fixture
def cluster(start_cluster):
    return start_cluster("--nodes", "3", "--base-port", str(free_ports(6)[0]))


def load(kafka, topic, stop, seed):
    """Writes until `stop` is set. Transactions also touch the compacted topic."""
    chance, producer = random.Random(seed), None

    def keyed(number):
        return [(f"k{chance.randrange(200)}", f"{number}" * 20 if chance.random() < 0.9 else None) for _ in range(20)]

    for number in itertools.count():
        if stop.wait(0.05):
            break
        try:
            if producer is None:
                producer = kafka.producer(topic if topic == "transactional" else None, **{"compression.type": "lz4"})
            if topic != "transactional":
                kafka.write(topic, keyed(number), producer)
                continue
            producer.begin_transaction()
            kafka.write(topic, keyed(number), producer)
            kafka.write("compacted", keyed(number), producer)
            chance.choice([producer.commit_transaction, producer.abort_transaction])(TIMEOUT)
        except KafkaException:
            producer = None
    if topic == "transactional":
        # Aborts what a failed producer has left open.
        kafka.producer(topic)


@pytest.mark.parametrize("version", [NEWEST, OLDER])
def test_both_sides_lose_nodes_under_load(cluster, directory, seed, version):
    with Kafka(directory, version, nodes=3) as kafka, ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        compacted = {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01"}
        for topic in TOPICS:
            kafka.create(topic, 3, 3, compacted if topic == "compacted" else {})
        stack.callback((stop := Event()).set)
        loads = [pool.submit(load, kafka, it, stop, seed) for it in TOPICS]
        wait_for("gaps at the source", lambda: (it := kafka.read("compacted")) and len(it) < max(r[1] for r in it))
        mirror = Mirror(cluster, "old").create("--source", kafka.bootstrap)

        def ends():
            return [it["end_offset"] or 0 for topic in mirror.status()["topics"] for it in topic["partitions"]]

        def flows():
            before = mirror.wait("all partitions", lambda: len(it := ends()) == 9 and all(it) and it)
            mirror.wait("more records", lambda: len(it := ends()) == 9 and all(a > b for a, b in zip(it, before)))

        for theirs, ours in zip([1, 2, 3], random.Random(seed).sample(cluster.nodes, 3)):
            flows()
            kafka.kill(theirs)
            cluster.kill(ours["id"])
            flows()
            kafka.start(theirs)
            cluster.restart_broker(ours)
            wait_for("Kafka's ISR", lambda: all(len(it.isrs) == 3 for topic in kafka.admin.list_topics(
                timeout=TIMEOUT).topics.values() for it in topic.partitions.values()))
            cluster.healthy()
        stop.set()
        for it in loads:
            it.result()
        mirror.wait("a promotion", lambda: cluster.attempt("mirror", "promote", "old", "--all").returncode == 0)
        assert_same(kafka, mirror.here, "plain")
        assert_same(kafka, mirror.here, "transactional")
        assert_same_values(kafka, mirror.here, "compacted")
        assert len(mirror.here.read("transactional", True)) < len(mirror.here.read("transactional"))
        verified = mirror.run("verify")
        assert verified["equal"]
        print({it["name"]: it["records"] for it in verified["topics"]})


def test_an_unclean_election_stops_the_topic(cluster, directory):
    with Kafka(directory, nodes=3) as kafka:
        kafka.create("t", 1, 2, {"min.insync.replicas": "1"})
        kafka.write("t", ["kept"])
        leader, follower = kafka.partitions("t")[0].replicas
        kafka.kill(follower)
        kafka.write("t", ["lost"])
        mirror = Mirror(cluster, "old").create("--source", kafka.bootstrap)
        mirror.catch_up(kafka, "t")
        kafka.kill(leader)
        kafka.start(follower)
        wait_for("no leader", lambda: kafka.partitions("t")[0].leader < 0)
        kafka.call("elect_leaders", ElectionType.UNCLEAN, [TopicPartition("t", 0)])
        assert kafka.write("t", ["else", "more"]) == [1, 2]
        assert "truncated" in mirror.stops("t")
        assert mirror.here.values("t") == ["kept", "lost"]


@pytest.mark.parametrize("state", ["__consumer_offsets", "__transaction_state"])
def test_a_promotion_needs_every_coordinator_of_the_source(cluster, directory, state):
    """The other brokers list their groups and transactional ids without an error."""
    prefix = "offsets.topic" if state == "__consumer_offsets" else "transaction.state.log"
    settings = {f"{prefix}.num.partitions": 1, f"{prefix}.replication.factor": 1, "transaction.state.log.min.isr": 1}
    with Kafka(directory, nodes=3, settings=settings) as kafka:
        kafka.create("t", 1, 3)
        kafka.write("t", range(10))
        kafka.producer("id")
        kafka.commit("g", "t", 3)
        mirror = Mirror(cluster, "old").create("--source", kafka.bootstrap)
        mirror.wait("the offset", lambda: mirror.here.committed("g", "t").offset == 3)
        mirror.run("pause")
        kafka.commit("g", "t", 7)
        kafka.kill(coordinator := kafka.partitions(state)[0].leader)
        wait_for("no coordinator", lambda: kafka.partitions(state)[0].leader < 0)
        mirror.run("resume")
        assert f"{state}-0" in mirror.refused("promote", "--all")
        kafka.start(coordinator)
        mirror.wait("a promotion", lambda: cluster.attempt("mirror", "promote", "old", "--all").returncode == 0)
        assert mirror.here.committed("g", "t").offset == 7


def test_a_thousand_partitions_are_promoted_within_five_seconds(cluster, directory):
    with Kafka(directory) as kafka:
        topics = [f"t{it}" for it in range(20)]
        for topic in topics:
            kafka.create(topic, 50)
        producer = kafka.producer()
        for topic, partition in itertools.product(topics, range(50)):
            producer.produce(topic, "x", partition=partition)
        assert producer.flush(TIMEOUT) == 0
        with kafka.consumer("g") as consumer:
            consumer.commit(offsets=[TopicPartition(topic, it, 1) for topic in topics for it in range(50)],
                            asynchronous=False)
        cluster.run("mirror", "create", "old", "--source", kafka.bootstrap)
        mirror = Mirror(cluster, "old")
        mirror.wait("the copy", lambda: [it["end_offset"] for topic in mirror.status()["topics"]
                                         for it in topic["partitions"]] == [1] * 1_000)
        began = time.monotonic()
        promoted = mirror.run("promote", "--all")
        seconds = time.monotonic() - began
        print(f"promoted 1,000 partitions in {seconds:.2f} s")
        assert [it["end_offset"] for topic in promoted["topics"] for it in topic["partitions"]] == [1] * 1_000
        assert mirror.here.write("t19", ["own"], partition=49) == [1]
        assert seconds <= 5


def test_streams_goes_on_exactly_once(cluster, directory):
    """The application is killed on Kafka in mid-stream, and starts here without its local state."""
    story = Story(cluster, build(ROOT / "tests/system/frameworks", kafka_classpath()))
    reviews = [(str(it), f"{WORDS[it % 7]} {WORDS[it % 5]}") for it in range(6_000)]
    orders = [(str(it % 20), str(it * 700)) for it in range(2_000)]
    payments = [(str(it % 20), str(it * 700 + it % 17 * 1_001)) for it in range(2_000)]
    counted = Counter(word for _, review in reviews for word in review.split())
    paid = sorted(f"{order} {payment}" for customer, order in orders for other, payment in payments
                  if customer == other and abs(int(order) - int(payment)) <= 10_000)

    def start(name, side):
        text = "org.apache.kafka.common.serialization.Serdes$StringSerde"
        (directory / name).write_text("".join(f"{key}={value}\n" for key, value in {
            "application.id": "shop", "bootstrap.servers": side.bootstrap, "state.dir": directory / f"{name}-state",
            "processing.guarantee": "exactly_once_v2", "default.key.serde": text, "default.value.serde": text,
            "statestore.cache.max.bytes": 0, "commit.interval.ms": 500, "repartition.purge.interval.ms": 1_000,
            "session.timeout.ms": 6_000}.items()))
        story.java(name, "Shop", directory / name)

    def fill(side, first, last):
        for topic, records in {"reviews": reviews, "orders": orders, "payments": payments}.items():
            side.write(topic, records[len(records) * first // 10:len(records) * last // 10])

    with Kafka(directory) as kafka:
        for topic in ("reviews", "orders", "payments", "shop-counts", "shop-paid"):
            kafka.create(topic, 3)
        mirror = Mirror(cluster, "old").create("--source", kafka.bootstrap)
        start("before", kafka)
        fill(kafka, 0, 3)
        story.wait_for("results on Kafka", lambda: len(kafka.read("shop-counts", True)) == 3_600)
        fill(kafka, 3, 6)
        story.kill("before")
        fill(kafka, 6, 7)
        # Its transaction has to time out.
        mirror.wait("a promotion", lambda: cluster.attempt("mirror", "promote", "old", "--all").returncode == 0)
    here = mirror.here
    start("after", here)
    fill(here, 7, 10)
    story.wait_for("all results", lambda: len(here.read("shop-counts", True)) >= counted.total()
                   and len(here.read("shop-paid", True)) >= len(paid))
    counts = here.read("shop-counts", True)
    for word, count in counted.items():
        assert [int(it[4]) for it in counts if it[3] == word.encode()] == list(range(1, count + 1))
    assert sorted(here.values("shop-paid", True)) == paid


def test_flink_goes_on_from_a_savepoint_taken_on_kafka(cluster, directory):
    story = Story(cluster, build(ROOT / "tests/system/engines/flink"))
    with Kafka(directory, settings={"transaction.max.timeout.ms": 3_600_000}) as kafka:
        for topic in ("input", "output"):
            kafka.create(topic, 3)
        mirror = Mirror(cluster, "old").create("--source", kafka.bootstrap, "--groups", "none")
        job = story.java("before", "FlinkCounts", kafka.bootstrap, directory)
        kafka.write("input", [(word, word) for word in WORDS * 100])
        story.wait_for("results on Kafka", lambda: len(kafka.read("output", True)) == 700)
        kafka.write("input", [(word, word) for word in WORDS * 100])
        (directory / "stop").touch()
        assert job.wait(TIMEOUT) == 0
        story.kill("before")
        kafka.write("input", [(word, word) for word in WORDS * 100])
        mirror.run("promote", "--all")
    (savepoint,) = directory.glob("savepoint-*")
    story.java("after", "FlinkCounts", cluster.bootstrap, directory, savepoint)
    mirror.here.write("input", [(word, word) for word in WORDS * 100])
    story.wait_for("all results", lambda: len(mirror.here.read("output", True)) >= 2_800)
    assert sorted(mirror.here.values("output", True)) == sorted(f"{word} {it + 1}" for word in WORDS for it in range(400))
