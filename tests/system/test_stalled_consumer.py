"""A Kafka client that pipelines fetches and stops reading holds nothing up."""

import contextlib
import re
import select
import urllib.request

import pytest
from confluent_kafka import Producer
from harness import run, wait_for
from oracle.servers import Connection, kafka_protocol

# More than the buffers of a socket take.
LARGE = 20 << 20


@pytest.fixture
def cluster(start_cluster):
    cluster = start_cluster("--nodes", "1")
    cluster.run("topic", "create", "t", "--partitions", "2", f"--config=max.message.bytes={2 * LARGE}")
    return cluster


def write(cluster, partition, size):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "message.max.bytes": 2 * LARGE})
    producer.produce("t", bytes(size), partition=partition)
    assert producer.flush(60) == 0


def fetches(cluster, partitions):
    connection = Connection(kafka_protocol(), int(cluster.bootstrap.rpartition(":")[2]))
    for it in partitions:
        topic = {"Topic": "t", "Partitions": [{"Partition": it, "FetchOffset": 0, "PartitionMaxBytes": 1}]}
        connection.send("Fetch", 4, {"ReplicaId": -1, "MaxWaitMs": 60_000, "MinBytes": 1, "MaxBytes": 1, "Topics": [topic]})
    return cluster.enter_context(contextlib.closing(connection)).socket


def metric(cluster, pattern):
    with urllib.request.urlopen(f"http://{cluster.bootstrap}/metrics", timeout=30) as response:
        return sum(map(float, re.findall(rf"(?m)^{pattern} (.*)$", response.read().decode())))


def test_a_fetch_that_has_begun_finishes_behind_an_unread_response(cluster):
    """A fetch that stopped halfway would keep its slot for disk reads from all other consumers."""
    socket = fetches(cluster, [0, 1])
    wait_for("both requests", lambda: metric(cluster, 'ottla_requests_total.*"Fetch".*}') == 2, 20)
    write(cluster, 0, LARGE)
    assert select.select([socket], [], [], 60)[0]
    write(cluster, 1, 1)
    wait_for("the second fetch", lambda: metric(cluster, "ottla_fetch_seconds_count") == 2, 20)


def test_a_connection_with_a_full_pipeline_is_closed_when_idle(cluster):
    write(cluster, 0, LARGE)
    cluster.run("cluster", "alter", "--config=connections.max.idle.ms=3000")
    port = fetches(cluster, [0] + [1] * 50).getsockname()[1]
    wait_for("the end", lambda: not run("ss", "-Htn", "state", "established", "dport", port).strip(), 20)
