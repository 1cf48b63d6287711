"""Batches of 16 KiB stay in the journal's files, on real processes and a real file system."""

import json
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import audit, run, wait_for

MIB = 2**20
RECORDS = 40_000
PARTITIONS = 6
TOPICS = ["kept", "deleted"]

pytestmark = pytest.mark.shape("--nodes", "3")


def value(topic, number):
    return f"{number} {topic} ".encode().ljust(1_000, b"x")


def write(cluster):
    """Writes 40 MB to each topic at the same time, so that the topics share files."""
    failures = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "batch.size": 16_384, "linger.ms": 200,
                         "enable.idempotence": True, "on_delivery": lambda error, _: error and failures.append(error)})
    for number in range(RECORDS):
        for topic in TOPICS:
            producer.produce(topic, value(topic, number), partition=number % PARTITIONS)
        if number % 2_000 == 1_999:
            assert producer.flush(120) == 0
    assert not failures


def read_back(cluster, topic):
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "enable.auto.commit": False,
                         "check.crcs": True})
    consumer.assign([TopicPartition(topic, it, 0) for it in range(PARTITIONS)])
    values = []

    def has_all():
        values.extend(it.value() for it in consumer.consume(10_000, 0.1) if not it.error())
        return len(values) >= RECORDS

    try:
        wait_for(f"all records of {topic} are read", has_all, 120, 0)
    finally:
        consumer.close()
    audit(topic, (value(topic, it) for it in range(RECORDS)), values)


def store(node):
    return Path(node["data_dir"], "broker", "log")


def is_intact(cluster, node):
    segments = store(node).glob("partitions/*/*.log")
    return subprocess.run([cluster.ottla, "log", "dump", *segments], check=False, capture_output=True).returncode == 0


def allocated(paths):
    return sum(it.stat().st_blocks * 512 for it in paths)


@pytest.fixture
def written(cluster):
    for node in cluster.nodes:
        cluster.set_config(node, "journal_file_bytes", 16 * MIB)
        cluster.set_config(node, "checkpoint_bytes", 16 * MIB)
        cluster.stop_node(node["id"])
        cluster.restart_broker(node)
        cluster.healthy()
    for topic in TOPICS:
        cluster.run("topic", "create", topic, "--partitions", str(PARTITIONS))
    write(cluster)
    return cluster


def test_batches_are_written_once_and_a_deletion_frees_their_space(written):
    cluster = written
    for node in cluster.nodes:
        cluster.kill(node["id"])
        # The journal's first file, of 32 MiB, is not retained.
        assert allocated(store(node).glob("partitions/*/*.log")) < 40 * MIB
        cluster.local("log", "verify", node["data_dir"])
    for node in cluster.nodes:
        cluster.restart(node)
    cluster.healthy()
    # The second read may use sendfile.
    for topic in [*TOPICS, *TOPICS]:
        read_back(cluster, topic)

    assert all(any(store(node).glob("retained/*")) for node in cluster.nodes)
    cluster.run("topic", "delete", "deleted")
    wait_for("the retained files are removed",
             lambda: not any(any(store(node).glob("retained/*")) for node in cluster.nodes), 60, 0.1)
    read_back(cluster, "kept")


def test_a_corrupt_retained_file_is_repaired(written):
    cluster, node = written, written.nodes[0]
    cluster.stop_node(node["id"])
    file = min(store(node).glob("retained/*.wal"))
    content = bytearray(file.read_bytes())
    content[content.index(b" kept xxx", 100_000) + 20] ^= 1
    file.write_bytes(content)
    verified = subprocess.run([cluster.ottla, "log", "verify", node["data_dir"]], check=False,
                              capture_output=True, text=True)
    assert verified.returncode == 3 and "is corrupt" in verified.stdout + verified.stderr

    cluster.set_config(node, "scrub_interval_ms", 200)
    cluster.set_config(node, "scrub_bytes_per_second", 200 * MIB)
    cluster.restart_broker(node)
    wait_for("the repair", lambda: is_intact(cluster, node), 60, 0.5)
    cluster.healthy()
    read_back(cluster, "kept")


def test_replicas_are_repaired_without_a_reader_when_a_retained_file_is_deleted(written):
    cluster, node = written, written.nodes[0]
    cluster.stop_node(node["id"])
    lost = min(store(node).glob("retained/*.wal"))
    lost.unlink()
    dumped = subprocess.run([cluster.ottla, "log", "dump", "-o", "json", min(store(node).glob("partitions/*/*.log"))],
                            check=False, capture_output=True, text=True)
    assert dumped.returncode == 3 and f"{lost.name} is missing" in dumped.stderr
    assert json.loads(dumped.stdout.splitlines()[-1])["last_offset"] + 1 >= RECORDS // PARTITIONS

    # At this rate, the scrubber needs hours for the logs.
    cluster.set_config(node, "scrub_bytes_per_second", 4096)
    cluster.restart_broker(node)
    wait_for("the repair", lambda: is_intact(cluster, node), 60, 0.5)
    cluster.healthy()
    for topic in TOPICS:
        read_back(cluster, topic)


@pytest.mark.shape("--nodes", "1")
def test_log_verify_counts_partitions_that_are_only_in_the_journal(cluster):
    cluster.run("topic", "create", "young", "--partitions", "1")
    cluster.produce("young", ["first"])
    cluster.kill(1)
    verified = json.loads(cluster.local("log", "verify", cluster.node(1)["data_dir"], "-o", "json"))
    assert verified["partitions"] == 1


@pytest.fixture
def xfs(directory):
    image, disk = directory / "image", directory / "xfs"
    disk.mkdir()
    run("truncate", "--size", "2G", image)
    run("mkfs.xfs", "-q", image)
    run("mount", "-o", "loop", image, disk)
    yield disk
    run("umount", disk)


def test_the_holes_of_segments_take_no_space_on_xfs(xfs, start_cluster):
    cluster = start_cluster("--nodes", "1", data_dir=xfs)
    cluster.run("topic", "create", "mixed", "--partitions", "16")
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 1})
    for size in ([32 * 1024] + [100] * 10) * 300:
        for partition in range(16):
            producer.produce("mixed", b"x" * size, partition=partition)
        assert producer.flush(30) == 0
    cluster.stop_node(1)
    segments = list(store(cluster.node(1)).glob("partitions/*/*.log"))
    assert allocated(segments) < sum(it.stat().st_size for it in segments) / 2
