"""Tiered storage on a real S3 server that is slow and fails."""

import json
import random
import re
import shutil
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import TopicPartition
from harness import run, tiers, wait_for
from harness.s3 import FAULTS, S3, install
from mirror.source import TIMEOUT, Side

PARTITIONS, RECORD_BYTES = 4, 10_000


def prepare(_):
    install()


@pytest.fixture
def s3(directory, seed, cluster):
    with S3(directory, seed) as server:
        server.start().attach(cluster)
        yield server


def value(number):
    return b"%010d" % number * (RECORD_BYTES // 10)


def local_bytes(cluster):
    described = (json.loads(cluster.run("broker", "describe", str(it["id"]), "-o", "json")) for it in cluster.nodes)
    return max(sum(it["size_bytes"] or 0 for it in broker["replicas"]) for broker in described)


@pytest.mark.shape("--nodes", "3")
@pytest.mark.parametrize(("total", "kills"), [
    pytest.param(60_000_000, 2, id="small"), pytest.param(10_000_000_000, 20, id="10GB", marks=pytest.mark.long("tiered"))])
def test_every_record_is_read_once(cluster, s3, seed, total, kills):
    """Brokers keep a twentieth. Every second node that is killed loses its broker's data."""
    dice, count, kept, errors = random.Random(seed), total // RECORD_BYTES, total // 20 // PARTITIONS, []
    cluster.run("cluster", "alter", "--config=remote.log.delete.delay.ms=2000", "--config=remote.restore.point.retention.ms=0",
                f"--config=remote.log.object.bytes={min(8 << 20, kept // 2)}")
    tiers.create(cluster, "t", PARTITIONS, local_retention_ms=-2, local_retention_bytes=kept, segment_bytes=kept // 4)
    s3.failing, side = 0.15, Side(cluster.bootstrap)
    producer = side.producer(**{"batch.size": 100_000, "on_delivery": lambda error, _: error and errors.append(error)})

    def kill(wipes):
        node = cluster.kill(dice.choice(cluster.nodes)["id"])
        if wipes:
            shutil.rmtree(f"{node['data_dir']}/broker")
        cluster.restart(node)
        cluster.healthy(300)

    with ThreadPoolExecutor(1) as pool:
        for turn in range(kills):
            share = range(turn * count // kills, (turn + 1) * count // kills)
            for number in share:
                if number == share[len(share) // 2]:
                    fault = pool.submit(kill, turn % 2 == 1)
                producer.produce("t", value(number), partition=number % PARTITIONS)
                while len(producer) > 500:
                    producer.poll(1)
            assert producer.flush(300) == 0 and not errors
            fault.result()
            # Retention keeps up to a segment more, and a follower whose segments end elsewhere another one.
            wait_for("uploads", lambda: local_bytes(cluster) <= 1.6 * kept * PARTITIONS, 300, 0.5)
        wait_for("the uploads of each partition",
                 lambda: min(tiers.offsets(cluster, "t", "earliest-local")) > 0.9 * count / PARTITIONS)

        expected = [0] * PARTITIONS
        with side.consumer(**{"auto.offset.reset": "error", "queued.max.messages.kbytes": 4_000,
                              "fetch.queue.backoff.ms": 5}) as consumer:
            consumer.assign([TopicPartition("t", it, 0) for it in range(PARTITIONS)])
            for number in range(count):
                if number == count // 3:
                    fault = pool.submit(kill, False)
                it = consumer.poll(TIMEOUT)
                assert it is not None and not it.error(), (expected, it and it.error())
                assert it.offset() == expected[it.partition()]
                assert it.value() == value(it.offset() * PARTITIONS + it.partition())
                expected[it.partition()] += 1
        fault.result()
    wait_for("no further records", lambda: tiers.offsets(cluster, "t", "latest") == expected)
    assert all(s3.counts[it] for it in FAULTS) and s3.paths()
    print(f"{count} records; requests: {dict(s3.counts)}")
    cluster.run("topic", "delete", "t")
    wait_for("an empty bucket", lambda: not s3.paths(), 300, 0.5, s3.paths)


@pytest.mark.shape("--nodes", "1")
def test_a_store_that_hangs_delays_only_its_own_records(cluster, s3):
    tiers.create(cluster, "t", 2)
    Side(cluster.bootstrap).write("t", ["old"], partition=0)
    tiers.await_remote(cluster, "t")
    s3.answers.clear()
    cluster.restart_broker(cluster.kill(cluster.nodes[0]["id"]))
    side = Side(cluster.bootstrap)
    with side.consumer(**{"auto.offset.reset": "latest"}) as consumer:
        consumer.assign([TopicPartition("t", it, 0) for it in range(2)])
        for partition in range(2):
            side.write("t", ["new"], partition=partition)
        assert consumer.poll(TIMEOUT).partition() == 1
        wait_for("the lag", lambda: tiers.metric(cluster, "upload_lag_seconds")[0] > 0)

        s3.failing = 1
        s3.answers.set()
        wait_for("a warning", lambda: side.write("t", ["more" * 100_000], partition=0)
                 and re.search(r"the disk lasts \d", cluster.attempt("cluster", "health").stdout))
        assert tiers.offsets(cluster, "t", "earliest-local") == [1, 0]
        s3.failing = 0
        assert [consumer.poll(TIMEOUT).value() for _ in range(2)] == [b"old", b"new"]
    tiers.await_remote(cluster, "t")


@pytest.mark.shape("--nodes", "1")
def test_a_download_outlives_the_fetch_that_began_it(cluster, s3):
    for topic in "command", "console":
        tiers.create(cluster, topic)
        cluster.produce(topic, ["archived"])
    for topic in "command", "console":
        tiers.await_remote(cluster, topic)
    cluster.run("cluster", "alter", "--config=remote.fetch.max.wait.ms=20")
    s3.delay, before = 0.5, s3.counts["GET"]
    assert cluster.run("consume", "command", "--from-beginning", "--until-end") == "archived\n"
    # The index, and the chunk.
    assert s3.counts["GET"] - before == 2
    with urllib.request.urlopen(f"http://{cluster.bootstrap}/topics/console/messages", timeout=TIMEOUT) as page:
        assert b"archived" in page.read()


@pytest.mark.shape("--nodes", "1")
def test_a_store_with_a_private_ca(cluster, directory, monkeypatch):
    with S3(directory) as s3:
        s3.with_tls().start().attach(cluster, s3.direct_port)
        assert "certificate" in cluster.attempt("cluster", "backup").stderr
        monkeypatch.setenv("SSL_CERT_FILE", str(s3.ca))
        s3.attach(cluster, s3.direct_port)
        tiers.create(cluster, "t")
        cluster.produce("t", ["x"])
        tiers.await_remote(cluster, "t")
        assert cluster.run("consume", "t", "--from-beginning", "--until-end") == "x\n"


@pytest.fixture
def small_disk(directory):
    """Has room for the reserve of 576 MiB at which writes resume, the controller, and five journal files."""
    disk = directory / "disk"
    disk.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=800m", "tmpfs", disk)
    yield disk
    run("umount", disk)


def test_a_disk_that_fills_during_an_outage_is_freed_after_it(small_disk, start_cluster, directory):
    """The topic's settings alone would keep every record on the disk."""
    cluster = start_cluster("--nodes", "1", data_dir=small_disk)
    with S3(directory) as s3:
        s3.start().attach(cluster)
        tiers.create(cluster, "t", local_retention_ms=-2, segment_bytes=1 << 20)
        s3.failing, sent, written = 1, [], []
        producer = Side(cluster.bootstrap).producer(**{
            "on_delivery": lambda error, it: written.append(error or it.offset()), "message.timeout.ms": 0})

        def is_full():
            # len(producer) would also count the delivery reports that wait.
            for number in range(len(sent), len(written) + 500):
                producer.produce("t", value(number), partition=0)
                sent.append(number)
            producer.flush(0.5)
            return "out of room" in cluster.attempt("cluster", "health").stdout

        wait_for("a full disk", is_full)
        assert tiers.offsets(cluster, "t", "earliest-local") == [0]
        s3.failing = 0
        assert producer.flush(TIMEOUT) == 0
        wait_for("free space", lambda: tiers.offsets(cluster, "t", "earliest-local") > [0])
        assert written == sent
        assert [it[4] for it in Side(cluster.bootstrap).read("t")] == [value(it) for it in written]
