"""The names and settings of topics, their compaction, and their deletion."""

import itertools
import re
from pathlib import Path

from confluent_kafka.admin import NewTopic
from oracle.raw import fetch_batches

from regressions import kafka
from regressions.kafka import TIMEOUT, Clients, results, soon, write

prepare = kafka.prepare

COMPACTED_AT_ONCE = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "segment.ms": "100"}


def test_a_topic_may_allow_batches_of_ten_megabytes(clients, name):
    """More than half of Sentry's topics do."""
    topic = clients.create_topic(name, config={"max.message.bytes": "10000000"})
    clients.write(topic, [bytes(9_500_000)], {"message.max.bytes": 10_000_000})


def test_a_topic_may_begin_with_two_underscores(clients):
    """Kafka reserves only the names of its own topics. Debezium and Cruise Control have such topics."""
    clients.create_topic("__created-by-a-tool")
    clients.write("__debezium-heartbeat.shop", ["beat"])


def test_a_topic_may_name_a_compression_codec(clients, name):
    """The value must be described as it was set, or declarative tools see a difference for ever."""
    for codec in ("lz4", "zstd", "snappy", "gzip", "uncompressed"):
        topic = clients.create_topic(f"{name}-{codec}", config={"compression.type": codec})
        assert clients.config("topic", topic)["compression.type"] == codec
    clients.write(f"{name}-zstd", ["record"])


def test_topic_settings_at_the_defaults_of_kafka_are_accepted(clients, name):
    """A definition that was exported from Kafka names settings with their default values."""
    defaults = {"segment.index.bytes": 10485760, "index.interval.bytes": 4096, "segment.jitter.ms": 0,
                "file.delete.delay.ms": 60000, "flush.ms": 2**63 - 1, "flush.messages": 2**63 - 1,
                "preallocate": "false", "remote.storage.enable": "false", "local.retention.ms": -2}
    for key, value in defaults.items():
        clients.create_topic(f"{name}-{key}", config={key: str(value)})


def test_compacted_topic_with_a_long_gap_is_readable(shared, clients, name):
    """More than a million records in a row are superseded."""
    topic = clients.create_topic(name, config={"segment.ms": "100"})
    producer = clients.producer()
    write(producer, topic, ["value"], "first")
    shared.run("bench", "produce", topic, "--keys", 1, "--records", 1_300_000, "--record-size", 1)
    write(producer, topic, ["value"], "last")
    shared.run("topic", "alter", topic, "--config", "cleanup.policy=compact", "--config", "min.cleanable.dirty.ratio=0")

    def is_compacted():
        # Compaction leaves out the newest segment, which only a write ends.
        write(producer, topic, ["value"], "filler")
        offsets = shared.run("consume", topic, "--offset", 1, "--max-messages", 1, "-f", "%o")
        return int(offsets) >= 1_300_000

    soon("the topic is compacted", is_compacted, within=180, interval=0.1)
    keys = shared.run("consume", topic, "--from-beginning", "--until-end", "-f", "%k\\n").splitlines()
    assert keys[0] == "first"
    assert keys[2] == "last"


def test_kafka_go_can_read_a_compacted_topic(shared, clients, name):
    """kafka-go 0.4.51 panics at two batches without records in a row. Kafka leaves none of these records."""
    topic = clients.create_topic(name, config=COMPACTED_AT_ONCE)
    producer = clients.producer({"enable.idempotence": True})
    keys = "abbbbbbb"
    for key in keys:
        write(producer, topic, ["value"], key)

    def counts_after_compaction():
        # Compaction leaves out the newest segment, which only a write ends.
        write(producer, topic, ["value"], str(clients.end_offset(topic)))
        batches = fetch_batches(shared.bootstrap, topic, len(keys))
        is_compacted = sum(batch["Count"] for batch in batches if batch["BaseOffset"] < len(keys)) == 2
        return is_compacted and [batch["Count"] for batch in batches]

    counts = soon("the topic is compacted", counts_after_compaction, interval=0.1)
    assert (0, 0) not in itertools.pairwise(counts)


def test_deleted_topics_leave_no_memory_behind_in_a_broker(toml_cluster):
    toml_cluster.add("controller")
    broker = toml_cluster.add("broker")
    clients = Clients(toml_cluster.launch_all().bootstrap)
    numbers = itertools.count()

    def kib_after(topic_count):
        """Creates, writes and deletes so many topics."""
        for _ in range(topic_count // 20):
            topics = [f"topic-{next(numbers)}" for _ in range(20)]
            results(clients.admin.create_topics([NewTopic(topic, 3) for topic in topics]))
            producer = clients.producer()
            for topic, partition in itertools.product(topics, range(3)):
                producer.produce(topic, "record", partition=partition)
            assert producer.flush(TIMEOUT) == 0
            results(clients.admin.delete_topics(topics))
        return int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{broker['pid']}/status").read_text())[1])

    warmed_up = kib_after(2_000)
    assert (kib_after(2_000) - warmed_up) / 2_000 < 2
