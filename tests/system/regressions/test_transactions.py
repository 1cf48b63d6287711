"""Transactions on one broker."""

import random
import time

from confluent_kafka import KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import OffsetSpec
from oracle.raw import call

from regressions import kafka
from regressions.kafka import (
    CONSUMER_PROTOCOL,
    TIMEOUT,
    Clients,
    await_markers,
    committed_offset,
    poll_until,
    results,
    soon,
    write,
)

prepare = kafka.prepare


def outdated_group_metadata(clients, group, topic):
    """That of a member which has kept the topic's partition, and whose epoch rose when another member joined."""
    first = clients.member(group, topic, CONSUMER_PROTOCOL)
    outdated = first.consumer_group_metadata()
    clients.member(group, clients.create_topic(f"{topic}-other"), CONSUMER_PROTOCOL)
    poll_until("the epoch rises", lambda _: first.consumer_group_metadata() != outdated, first)
    return outdated


def test_a_rebalance_during_a_transaction_is_no_fatal_error(clients, topic, name):
    """Up to version 5 of TxnOffsetCommit, Kafka accepts an outdated epoch or answers ILLEGAL_GENERATION.
    STALE_MEMBER_EPOCH is fatal for Java producers before 4.4."""
    producer = clients.transactional_producer(name)
    outdated = outdated_group_metadata(clients, name, topic)
    producer.begin_transaction()
    try:
        producer.send_offsets_to_transaction([TopicPartition(topic, 0, 0)], outdated, TIMEOUT)
    except KafkaException as refusal:
        assert refusal.args[0].code() == KafkaError.ILLEGAL_GENERATION
    producer.abort_transaction(TIMEOUT)


def test_a_transaction_takes_offsets_of_a_partition_that_its_member_kept(clients, topic, name):
    """A member's epoch rises whenever another one joins. As in Kafka 4.4, a transaction that began before goes on."""
    producer = clients.transactional_producer(name)
    producer.begin_transaction()
    outdated = outdated_group_metadata(clients, name, topic)
    producer.send_offsets_to_transaction([TopicPartition(topic, 0, 7)], outdated, TIMEOUT)
    producer.commit_transaction(TIMEOUT)
    assert committed_offset(clients.consumer(name), topic) == 7


def test_the_later_of_two_offset_commits_holds(shared, clients, topic, name):
    """An offset that is committed after that of an open transaction holds, because compaction keeps that one, too."""
    consumer = clients.consumer(name)
    producer = clients.transactional_producer(name)
    producer.begin_transaction()
    producer.send_offsets_to_transaction([TopicPartition(topic, 0, 10)], consumer.consumer_group_metadata(), TIMEOUT)
    consumer.commit(offsets=[TopicPartition(topic, 0, 20)], asynchronous=False)
    producer.commit_transaction(TIMEOUT)
    await_markers(shared, name)
    assert committed_offset(consumer, topic) == 20


def test_a_duration_filter_of_zero_lists_finished_transactions(shared, clients, topic, name):
    """`kcl txn list` leaves the filter at 0. Kafka measures from the start of the last transaction, finished or not."""
    producer = clients.transactional_producer(name)
    producer.begin_transaction()
    producer.produce(topic, "record")
    producer.commit_transaction(TIMEOUT)
    await_markers(shared, name)
    listed = call(shared.bootstrap, "ListTransactions", 1, DurationFilter=0)["TransactionStates"]
    assert name in [transaction["TransactionalId"] for transaction in listed]


def test_the_newest_timestamp_is_found_after_a_transaction(clients, topic, name):
    """A partition whose last batch is a marker is not empty. Kafka names the marker; the last record is right, too."""
    producer = clients.transactional_producer(name)
    producer.begin_transaction()
    for age in (3, 2, 1):
        producer.produce(topic, "record", timestamp=int((time.time() - age) * 1000))
    producer.commit_transaction(TIMEOUT)
    soon("the marker", lambda: clients.end_offset(topic) == 4)
    assert clients.offset(topic, OffsetSpec.max_timestamp()) in (2, 3)


def test_a_trim_cannot_erase_the_state_of_groups_and_transactions(single_node):
    """Kafka refuses DeleteRecords for its internal topics."""
    clients = single_node.enter_context(Clients(single_node.bootstrap))
    topic = clients.create_topic("orders")
    producer = clients.transactional_producer("writer")
    producer.begin_transaction()
    write(producer, topic, ["open"])
    clients.write(topic, ["later"])
    consumer = clients.consumer("shop")
    consumer.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
    consumer.close()
    trims = [TopicPartition(internal, 0, -1) for internal in ("__consumer_offsets", "__transaction_state")]
    assert all(trim.exception(TIMEOUT) for trim in clients.admin.delete_records(trims).values())
    single_node.restart_broker(single_node.kill(1))
    # Only a coordinator that remembers the open transaction aborts it for the producer's successor.
    clients.transactional_producer("writer")
    soon("the transaction is aborted", lambda: clients.read_values(topic) == [b"later"])
    assert committed_offset(clients.consumer("shop"), topic) == 1


def test_aborted_records_stay_hidden_while_a_trim_deletes_them(single_node, seed):
    """Readers of committed records may get an error, but no record. This is a race, so it has many tries."""
    tries = 150
    records_each = 100
    clients = single_node.enter_context(Clients(single_node.bootstrap))
    topic = clients.create_topic("aborted")
    producer = clients.transactional_producer("writer", {"linger.ms": 5})
    for _ in range(tries):
        producer.begin_transaction()
        write(producer, topic, ["aborted".ljust(200)] * records_each)
        producer.abort_transaction(TIMEOUT)
    await_markers(single_node, "writer")
    # After a restart, the records are only on the disk.
    single_node.stop_node(1)
    single_node.restart_broker(single_node.node(1))
    # An admin client that saw the partition without a leader refuses a trim.
    clients = single_node.enter_context(Clients(single_node.bootstrap))
    assert clients.read(topic) == []

    readers = [clients.consumer("readers", {"isolation.level": "read_committed", "auto.offset.reset": "error",
                                            "fetch.wait.max.ms": 5, "fetch.error.backoff.ms": 0,
                                            "enable.partition.eof": True}) for _ in range(3)]
    jitter = random.Random(seed)
    offsets_each = records_each + 1
    for first in range(0, tries * offsets_each, offsets_each):
        for reader in readers:
            reader.assign([TopicPartition(topic, 0, first)])
        # Varies the moment of the fetches at which the trim arrives.
        time.sleep(jitter.uniform(0, 0.005))
        results(clients.admin.delete_records([TopicPartition(topic, 0, first + offsets_each)]))
        for reader in readers:
            assert reader.poll(TIMEOUT).error(), f"a reader got an aborted record from offset {first} on"
            reader.unassign()
