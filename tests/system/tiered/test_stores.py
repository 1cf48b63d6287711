"""Upload, cold read, restore and deletion on other stores than MinIO, and the restore of a large topic."""

import hashlib
import time

import pytest
from confluent_kafka import KafkaError, TopicPartition
from harness import tiers, wait_for
from harness.s3 import S3
from manual.load import Load, audit
from mirror.source import TIMEOUT, Side
from tiered import emulators
from tiered.test_audit import QUICK, restart
from tiered.test_restore import report, start_empty, wipe

pytestmark = pytest.mark.shape("--nodes", "1")
PARTITIONS, RECORD_BYTES, TRANSACTION_RECORDS = 4, 100_000, 500


@pytest.mark.long("stores")
@pytest.mark.parametrize("kind", [emulators.Azurite, emulators.FakeGcs, emulators.SeaweedFs])
def test_a_store(cluster, directory, kind):
    emulators.install()
    store, options = kind(cluster, directory), directory / "store.properties"
    options.write_text(store.start())
    cluster.set_object_store(url=store.url, options_file=options)
    cluster.run("cluster", "alter", *QUICK)
    tiers.create(cluster, "orders", 2)
    with Load(cluster.bootstrap) as load:
        wait_for("transactions", lambda: load.progress() > 100)
    Side(cluster.bootstrap).commit("billing", "orders", 7)
    tiers.await_remote(cluster, "orders")
    restart(cluster)
    audit(cluster.bootstrap, "orders", load.committed)
    cluster.run("cluster", "backup", "--now")
    wipe(cluster)
    start_empty(cluster)
    cluster.run("cluster", "restore")
    audit(cluster.bootstrap, "orders", load.committed)
    assert Side(cluster.bootstrap).committed("billing", "orders").offset == 7
    wait_for("the copy", lambda: not report(cluster, "cluster", "backup")["needs_source"])
    folder = f"{report(cluster, 'cluster', 'backup')['cluster_id']}/topics/"
    assert any(folder in it for it in store.objects())
    cluster.run("topic", "delete", "orders")
    cluster.run("cluster", "alter", "--config=remote.restore.point.retention.ms=0")
    wait_for("the deletion", lambda: not any(folder in it for it in store.objects()), detail=lambda: cluster.attempt("cluster", "health").stdout)


def digests(side, committed):
    """The number of records, and a hash for each partition."""
    hashes, left, count = [hashlib.sha1() for _ in range(PARTITIONS)], set(range(PARTITIONS)), 0
    with side.consumer(committed=committed, **{"enable.partition.eof": True, "fetch.queue.backoff.ms": 5}) as consumer:
        consumer.assign([TopicPartition("large", it, 0) for it in left])
        while left:
            record = consumer.poll(TIMEOUT)
            if record.error():
                assert record.error().code() == KafkaError._PARTITION_EOF
                left.discard(record.partition())
            else:
                hashes[record.partition()].update(b"%d %s" % (record.offset(), record.value()))
                count += 1
    return count, [it.hexdigest() for it in hashes]


@pytest.mark.long("tiered")
def test_a_deleted_topic_of_ten_gigabytes_is_readable_within_ten_seconds(cluster, directory):
    """The background copy is slowed down, so that the bucket needs the space only once."""
    s3 = cluster.enter_context(S3(directory)).start()
    s3.attach(cluster, s3.direct_port)
    tiers.create(cluster, "large", PARTITIONS, segment_bytes=64 << 20)
    side, transactions = Side(cluster.bootstrap), 10**10 // RECORD_BYTES // TRANSACTION_RECORDS
    side.create("orders", configs={"remote.backup.enable": "true"})
    producer = side.producer("large")
    for turn in range(transactions):
        producer.begin_transaction()
        for number in range(turn * TRANSACTION_RECORDS, (turn + 1) * TRANSACTION_RECORDS):
            producer.produce("large", b"%010d" % number * (RECORD_BYTES // 10), partition=number % PARTITIONS)
        assert producer.flush(TIMEOUT) == 0
        (producer.commit_transaction if turn % 10 else producer.abort_transaction)(TIMEOUT)
    tiers.await_remote(cluster, "large", 900)
    expected = [digests(side, it) for it in (False, True)]
    assert [count for count, _ in expected] == [100_000, 90_000]
    with Load(cluster.bootstrap) as load:
        cluster.run("cluster", "backup", "--now")
        cluster.run("cluster", "alter", "--config=remote.log.manager.copy.max.bytes.per.second=10000000")
        cluster.run("topic", "delete", "large")
        began = time.monotonic()
        cluster.run("topic", "restore", "large")
        with side.consumer() as consumer:
            for partition in range(PARTITIONS):
                consumer.assign([TopicPartition("large", partition, 0)])
                assert consumer.poll(TIMEOUT).offset() == 0
        took = time.monotonic() - began
        assert [digests(side, it) for it in (False, True)] == expected
    audit(cluster.bootstrap, "orders", load.committed)
    print(f"all partitions were readable after {took:.1f} s; {len(load.committed)} transactions went to another topic")
    assert took <= 10
