"""Consumers of verified segments are served by sendfile, and get what the first consumer got."""

import re
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import wait_for

PARTITIONS = 2
RECORDS = 6_000
ABORTED = range(3_000, 3_200)


def value(number):
    return b"record %d " % number + b"v" * 1_000


@pytest.fixture
def node(start_cluster):
    """A broker whose records are only in segments."""
    cluster = start_cluster("--nodes", "1")
    cluster.run("topic", "create", "t", "--partitions", str(PARTITIONS))
    (node,) = cluster.nodes
    producer = Producer({"bootstrap.servers": node["client"], "transactional.id": "p", "batch.size": 16_384})
    producer.init_transactions(60)
    for numbers in (range(ABORTED.start), ABORTED, range(ABORTED.stop, RECORDS)):
        producer.begin_transaction()
        for number in numbers:
            producer.produce("t", value(number), partition=number % PARTITIONS)
        assert producer.flush(60) == 0
        (producer.abort_transaction if numbers == ABORTED else producer.commit_transaction)(60)
    cluster.transactions_end()
    cluster.kill(node["id"])
    cluster.restart_broker(node)
    cluster.healthy()
    return node


def metric(node, name):
    with urllib.request.urlopen(f"http://{node['client']}/metrics", timeout=30) as response:
        return float(re.search(rf"(?m)^{name} (.*)$", response.read().decode())[1])


def read(node, until, isolation="read_uncommitted"):
    """The client checks no checksum, and its small buffer makes the broker send in steps."""
    consumer = Consumer({"bootstrap.servers": node["client"], "group.id": "g", "enable.auto.commit": False,
                         "isolation.level": isolation, "socket.receive.buffer.bytes": 65_536})
    consumer.assign([TopicPartition("t", it, 0) for it in range(PARTITIONS)])
    values = []

    def has_ended():
        values.extend(it.value() for it in consumer.consume(RECORDS, 0.1) if not it.error())
        return until(values)

    wait_for("the end of the records", has_ended, 60)
    consumer.close()
    return sorted(values)


def test_later_consumers_get_the_same_records_and_no_corruption(node):
    written = sorted(map(value, range(RECORDS)))
    committed = sorted(value(it) for it in range(RECORDS) if it not in ABORTED)
    for _ in range(3):
        assert read(node, lambda it: len(it) >= RECORDS) == written
        assert read(node, lambda it: len(it) >= len(committed), "read_committed") == committed
    assert metric(node, "ottla_fetch_sendfile_bytes_total") > RECORDS * 1_000

    data = Path(node["data_dir"])
    segment = next(it for it in data.glob("**/partitions/*/*.log") if value(100) in it.read_bytes())
    with segment.open("r+b") as file:
        file.seek(file.read().index(value(100)))
        file.write(b"x")
    assert set(read(node, lambda values: value(RECORDS - 2) in values)) <= set(written)
