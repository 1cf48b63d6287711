"""Leaders, coordinators and controllers change, by plan or after a fault."""

import functools
import itertools
import json
import os
import signal
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, TopicPartition
from harness import audit, pause, run, wait_for
from harness.toml_cluster import TomlCluster
from harness.web import metric
from oracle.raw import call
from plugin import kept_on_failure

from regressions import kafka
from regressions.kafka import QUICK_CLUSTER, TIMEOUT, Clients, connect, repeating, soon

prepare = kafka.prepare

BROKERS = [2, 3, 4]


def launch_three_brokers(cluster):
    cluster.add("controller")
    for _ in BROKERS:
        cluster.add("broker", cluster=QUICK_CLUSTER)
    return cluster.launch_all()


@pytest.fixture(scope="module")
def three_brokers(request, ottla):
    with kept_on_failure(request) as directory, TomlCluster(ottla, directory) as cluster:
        yield launch_three_brokers(cluster)


def move_leaders(cluster, clients, partitions, turn):
    """Hands these pairs of topic and partition to the broker whose turn it is."""
    replicas = [BROKERS[(turn + place) % len(BROKERS)] for place in range(len(BROKERS))]
    plan = cluster.data_dir / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [
        {"topic": topic, "partition": index, "replicas": replicas} for topic, index in partitions]}))
    cluster.run("partition", "reassign", "apply", plan)
    clients.elect(replicas[0], partitions)


def test_a_planned_leader_move_keeps_what_was_acknowledged_with_acks_1(three_brokers):
    """The balancer and a rolling restart hand over leadership like this. Kafka loses such records (KAFKA-20554)."""
    clients = Clients(three_brokers.bootstrap)
    topic = clients.create_topic("acks-1", 6, replicas=BROKERS)
    producer = clients.producer({"acks": 1})
    numbers = itertools.count()
    acknowledged = []

    def note(error, record):
        if not error:
            acknowledged.append(record.value().decode())

    def write_to_each_partition():
        for partition in range(6):
            producer.produce(topic, str(next(numbers)), partition=partition, on_delivery=note)
        producer.poll(0.002)

    def await_acknowledgements():
        goal = len(acknowledged) + 100
        soon("the leaders take records", lambda: check() or len(acknowledged) >= goal)

    with repeating(write_to_each_partition) as check:
        for turn in range(1, 26):
            await_acknowledgements()
            move_leaders(three_brokers, clients, [(topic, partition) for partition in range(6)], turn)
    assert producer.flush(TIMEOUT) == 0
    # With acks=all, so that the records before these are committed.
    for partition in range(6):
        three_brokers.produce(topic, ["last"], "--partition", partition)
    read = three_brokers.run("consume", topic, "--from-beginning", "--until-end").split()
    audit(topic, acknowledged, set(read), allow_others=True)


def test_moving_a_leader_is_no_fatal_error_for_transactions(three_brokers):
    """Transactions may have to retry or to abort. This is a race, so it has many tries."""
    clients = three_brokers.enter_context(Clients(three_brokers.bootstrap))
    topic = clients.create_topic("transactions", replicas=BROKERS)
    group = clients.consumer("readers").consumer_group_metadata()
    committers = set()

    def transact(producer):
        producer.begin_transaction()
        try:
            producer.produce(topic, "record")
            producer.send_offsets_to_transaction([TopicPartition(topic, 0, 1)], group, TIMEOUT)
            producer.commit_transaction(TIMEOUT)
            committers.add(id(producer))
        except KafkaException as failure:
            assert not failure.args[0].fatal()
            producer.abort_transaction(TIMEOUT)

    def are_busy_again():
        """Most producers back off after a move, and miss the next one."""
        check()
        return len(committers) >= 8

    producers = [clients.transactional_producer(f"writer-{number}") for number in range(32)]
    with repeating(*(functools.partial(transact, producer) for producer in producers)) as check:
        soon("transactions are committed", are_busy_again)
        for turn in range(1, 81):
            move_leaders(three_brokers, clients, [(topic, 0), ("__consumer_offsets", 0)], turn)
            committers.clear()
            soon("transactions are committed", are_busy_again)


def test_a_coordinator_that_is_replaced_while_it_loads_sends_its_clients_on(toml_cluster):
    """It must answer NOT_COORDINATOR: after COORDINATOR_LOAD_IN_PROGRESS, clients ask the same broker again."""
    cluster = launch_three_brokers(toml_cluster)
    init = {"TransactionalId": "writer", "TransactionTimeoutMs": 60_000}

    def partition(broker):
        """As this broker sees it. A client library might ask a paused one."""
        (topic,) = call(broker["client"], "Metadata", 1, Topics=[{"Name": "__transaction_state"}])["Topics"]
        return topic["Partitions"][0]

    def log_end(broker):
        return metric(broker["client"], "ottla_partition_log_end_offset", topic="__transaction_state")

    def init_error(broker):
        return call(broker["client"], "InitProducerId", 0, **init)["ErrorCode"]

    Clients(cluster.bootstrap).transactional_producer("writer")
    cluster.healthy()
    first, second, third = map(cluster.node, partition(cluster.node(BROKERS[0]))["ReplicaNodes"])
    assert partition(first)["LeaderId"] == first["id"]

    # The second broker is elected with a record that cannot be committed, so it keeps loading.
    committed_end = log_end(first)
    pause(third["pid"])
    with connect(first["client"]) as connection:
        connection.send("InitProducerId", 0, init)
        soon("the second broker has the record", lambda: log_end(second) > committed_end)
        cluster.kill(first["id"])
    soon("only the second broker is in sync", lambda: partition(second)["IsrNodes"] == [second["id"]])
    assert init_error(second) == "COORDINATOR_LOAD_IN_PROGRESS"

    def producer_has_asked():
        with pytest.raises(KafkaException) as timeout:
            waiting.init_transactions(0.1)
        return timeout.value.args[0].name() == "COORDINATOR_LOAD_IN_PROGRESS"

    waiting = Clients(second["client"]).producer({"transactional.id": "writer"})
    soon("a producer waits for the second broker", producer_has_asked)

    def second_is_replaced():
        # At first, the third broker still has the metadata from before its pause.
        seen = partition(third)
        return seen["LeaderId"] in (first["id"], third["id"]) and second["id"] not in seen["IsrNodes"]

    pause(second["pid"])
    os.kill(third["pid"], signal.SIGCONT)
    cluster.restart(first)
    soon("another broker leads", second_is_replaced)
    os.kill(second["pid"], signal.SIGCONT)
    cluster.healthy()
    waiting.init_transactions(TIMEOUT)
    assert partition(second)["LeaderId"] != second["id"]
    assert init_error(second) == "NOT_COORDINATOR"


@pytest.mark.alone
def test_a_crashed_controller_is_replaced_on_disks_that_sync_in_100_ms(toml_cluster, directory, monkeypatch):
    """As on a busy network volume. An election needs a few syncs, and must not time out again and again."""
    library = directory / "slow_syncs.so"
    fault = directory / "fault"
    source = Path(__file__).parents[1] / "lasting_faults/slow_syncs.c"
    run("cc", "-std=gnu23", "-shared", "-fPIC", "-o", library, source)
    monkeypatch.setenv("LD_PRELOAD", str(library))
    monkeypatch.setenv("SLOW_SYNCS", str(fault))
    controllers = [toml_cluster.add("controller") for _ in range(3)]
    toml_cluster.add("broker")
    toml_cluster.launch_all()
    for controller in controllers:
        toml_cluster.takes_part(controller)
    active = toml_cluster.active_controller()

    def activations():
        return sum(toml_cluster.log(node).count("became active") for node in controllers if node["id"] != active)

    earlier_activations = activations()
    fault.write_text(f"100 {directory}")
    toml_cluster.kill(active)
    wait_for("another controller is active", lambda: activations() > earlier_activations, within=15)
