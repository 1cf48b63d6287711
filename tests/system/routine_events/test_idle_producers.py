"""Producers that write again after they have expired, and after their partition has moved."""

import pytest
from harness import wait_for
from mirror.source import NEWEST, TIMEOUT, Side, jars
from oracle.codec import CONTROL
from oracle.raw import call, fetch_batches

TOPIC = "t"
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "1000", "max.compaction.lag.ms": "1000",
             "min.cleanable.dirty.ratio": "0"}
# Longer than the move, so that the new leader still knows the earlier batches when the producers continue.
EXPIRATION_MS = 20_000


def prepare(_config):
    jars(NEWEST)


def leader(side):
    """The id and the address of the partition's leader."""
    metadata = side.admin.list_topics(TOPIC, TIMEOUT)
    broker = metadata.brokers[metadata.topics[TOPIC].partitions[0].leader]
    return broker.id, f"{broker.host}:{broker.port}"


def active_producers(side):
    response = call(leader(side)[1], "DescribeProducers", 0, Topics=[{"Name": TOPIC, "PartitionIndexes": [0]}])
    return response["Topics"][0]["Partitions"][0]["ActiveProducers"]


def sequences(side):
    """The first sequence of each batch of records that has a producer id."""
    batches = fetch_batches(leader(side)[1], TOPIC, side.range(TOPIC)[1])
    return [it["BaseSequence"] for it in batches if it["ProducerId"] >= 0 and not it["Flags"] & CONTROL]


def expire_and_move(side):
    """Returns a function that writes a record with an expired producer. The new leader has only the first
    of each producer's two batches."""
    def write(name, key, value):
        producer, is_transactional = producers[name], name == "transactional"
        if is_transactional:
            producer.begin_transaction()
        side.write(TOPIC, [(key, value)], producer)
        if is_transactional:
            producer.commit_transaction(TIMEOUT)

    def is_compacted():
        side.write(TOPIC, [("replaced", "other")], without_id)
        return sequences(side) == [0, 0]

    side.create(TOPIC, configs=COMPACTED)
    producers = {"idempotent": side.producer(), "transactional": side.producer("writer")}
    without_id = side.producer(**{"enable.idempotence": False})
    for name in producers:
        write(name, name, "first")
        write(name, "replaced", "second")
    assert len(active_producers(side)) == 2
    wait_for("the producers to expire", lambda: not active_producers(side), within=120, interval=1)
    wait_for("compaction to remove the second batches", is_compacted, interval=1)
    source, address = leader(side)
    target = min(set(side.admin.list_topics(timeout=TIMEOUT).brokers) - {source})
    call(address, "AlterPartitionReassignments", 0, TimeoutMs=30_000,
         Topics=[{"Name": TOPIC, "Partitions": [{"PartitionIndex": 0, "Replicas": [target]}]}])
    wait_for("the move", lambda: (it := side.partitions(TOPIC)[0]).replicas == [target] and it.leader == target)
    wait_for("the new leader to know the first batches",
             lambda: [it["LastSequence"] for it in active_producers(side)] == [0, 0])
    return write


@pytest.mark.long("routine-events")
@pytest.mark.shape("--controllers", "1", "--brokers", "2")
def test_expired_producers_continue_on_a_new_replica_of_a_compacted_topic(cluster):
    cluster.reconfigure_brokers({"producer_expiration_ms": EXPIRATION_MS, "compaction_check_interval_ms": 300})
    side = Side(cluster.bootstrap)
    write = expire_and_move(side)
    for name in "idempotent", "transactional":
        write(name, f"{name} again", "third")
    assert side.values(TOPIC, committed=True).count("third") == 2
