"""Other people's topics on three nodes: all of Sentry's definitions, a record of 50 MB through the death
of every node, a topic's codec, and defaults of the cluster."""

import json
import random
import subprocess

import peers
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic
from harness import TARGET, fail

SENTRY = ("sentry-kafka-schemas", "3.0.4")
DEFINITIONS = """import json, sentry_kafka_schemas as it
print(json.dumps({name: it.get_topic(name)["topic_creation_config"] for name in it.list_topics()}))"""
LARGE = {"message.max.bytes": 60_000_000}


def prepare(_):
    peers.python(TARGET / "sentry", *SENTRY)


@pytest.fixture(scope="module")
def cluster(start_module_cluster):
    return start_module_cluster("--nodes", "3")


@pytest.fixture
def admin(cluster):
    return AdminClient({"bootstrap.servers": cluster.bootstrap})


def results(futures):
    return [it.result(60) for it in futures.values()]


def write(cluster, topic, values, **settings):
    """Returns the errors of the records that were refused."""
    errors = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, **settings})
    for value in values:
        producer.produce(topic, value, partition=0, on_delivery=lambda error, _: errors.append(error))
    if producer.flush(120):
        fail(f"timeout while writing to {topic}")
    return [it.name() for it in errors if it]


def read(cluster, topic, count):
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "g", "check.crcs": True})
    consumer.assign([TopicPartition(topic, 0, 0)])
    records = [it.value() for it in consumer.consume(count, 120) if not it.error()]
    consumer.close()
    return records


def test_sentry(cluster, admin):
    topics = json.loads(peers.run(peers.python(TARGET / "sentry", *SENTRY), "-c", DEFINITIONS))
    if len(topics) != 77:
        fail(f"Sentry has {len(topics)} topics")
    results(admin.create_topics([NewTopic(name, 1, 3, config=it) for name, it in topics.items()]))
    cluster.healthy()
    for name, wanted in topics.items():
        [described] = results(admin.describe_configs([ConfigResource("topic", name)]))
        if any(described[key].value != str(value) for key, value in wanted.items()):
            fail(f"{name} was created with {wanted}, and has {described}")


def test_defaults(cluster, admin):
    topic = "__debezium-heartbeat.shop"
    results(admin.create_topics([NewTopic(topic, 1, 3)]))
    cluster.run("cluster", "alter", "--config", "compression.type=zstd",
                "--config", "message.max.bytes=5000000")
    cluster.healthy()
    values = [bytes([n]) * 2_000_000 for n in range(5)]
    for value, codec in zip(values, ("none", "gzip", "snappy", "lz4", "zstd")):
        if errors := write(cluster, topic, [value], **LARGE, **{"compression.type": codec}):
            fail(f"the cluster's message.max.bytes does not hold for {codec}: {errors}")
    if read(cluster, topic, 5) != values:
        fail("recompressed records differ")
    described = json.loads(cluster.run("broker", "describe", "1", "-o", "json"))
    [size] = [it["size_bytes"] for it in described["replicas"] if it["topic"] == topic]
    if not 0 < size < 10_000:
        fail(f"with compression.type=zstd the partition has {size} bytes")


def test_large_record(cluster, admin):
    results(admin.create_topics([NewTopic("large", 1, 3, config={"max.message.bytes": "55000000"})]))
    first, second = (random.Random(seed).randbytes(25_000_000).hex().encode() for seed in (1, 2))
    values = [b"before", first, b"between", second, b"after"]
    if errors := write(cluster, "large", values[:3], **LARGE):
        fail(f"a record of 50 MB was refused: {errors}")
    if (errors := write(cluster, "large", [bytes(56_000_000)], **LARGE)) != ["MSG_SIZE_TOO_LARGE"]:
        fail(f"a record above max.message.bytes got {errors}")
    # A follower serves the first large record, and the old leader has to copy the second.
    leader = cluster.kill(cluster.leading_broker("large"))
    if write(cluster, "large", values[3:], **LARGE) or read(cluster, "large", 5) != values:
        fail("the new leader does not have the records")
    cluster.restart(leader)
    cluster.healthy()
    for node in [cluster.kill(it["id"]) for it in cluster.nodes]:
        cluster.restart(node)
    cluster.healthy()
    command = cluster.command("consume", "large", "--from-beginning", "--until-end")
    if subprocess.run(command, capture_output=True, check=True).stdout.split() != values:
        fail("the records do not come back over gRPC after all nodes were killed")
