"""A broker that lost its links to the controllers still takes itself for the coordinator. Its stale state
must fence no client of its successor, and Kafka's tools read what a coordinator writes to make sure."""

import contextlib
from pathlib import Path

import pytest
from harness import run, wait_for
from harness.java import QUICK_JVM
from harness.links import behind_relays
from oracle import servers
from oracle.calls import joining

NAME = "x"
PARTITION = ord(NAME) % 50
RETRIABLE = {"NOT_COORDINATOR", "COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS"}


class Producer:
    key_type, decoder, fenced = 1, "--transaction-log-decoder", "PRODUCER_FENCED"

    @staticmethod
    def start(broker):
        return broker.call("InitProducerId", 4, TransactionalId=NAME, TransactionTimeoutMs=60_000)

    @staticmethod
    def proceed(broker, started):
        return broker.call("AddOffsetsToTxn", 3, TransactionalId=NAME, GroupId=NAME,
                           ProducerId=started["ProducerId"], ProducerEpoch=started["ProducerEpoch"])


class StaticMember:
    key_type, decoder, fenced = 0, "--offsets-decoder", "FENCED_INSTANCE_ID"

    @staticmethod
    def start(broker):
        joined = broker.call("JoinGroup", 9, **joining(NAME, GroupInstanceId=NAME))
        if joined["ErrorCode"] != "NONE":
            return joined
        return joined | broker.call("SyncGroup", 3, GroupId=NAME, GroupInstanceId=NAME,
                                    MemberId=joined["MemberId"], GenerationId=joined["GenerationId"])

    @staticmethod
    def proceed(broker, started):
        return broker.call("Heartbeat", 4, GroupId=NAME, GroupInstanceId=NAME, MemberId=started["MemberId"],
                           GenerationId=started["GenerationId"])


def prepare(_):
    servers.jars()


def succeed(what, call):
    """Repeats a request as a client does; returns the response."""
    responses = []
    wait_for(what, lambda: responses.append(call()) or servers.succeeded(responses[-1]), 60,
             detail=lambda: responses[-1])
    return responses[-1]


@pytest.mark.parametrize("client", [Producer, StaticMember])
def test_a_replaced_coordinator_fences_no_client(cluster, client):
    libs = servers.jars()
    relays = behind_relays(cluster)
    brokers = {}
    for node in cluster.with_role("broker"):
        connection = servers.Connection(servers.kafka_protocol(), int(node["client"].rpartition(":")[2]))
        brokers[node["id"]] = cluster.enter_context(contextlib.closing(connection))

    def coordinator(broker):
        return broker.call("FindCoordinator", 3, Key=NAME, KeyType=client.key_type)

    old = succeed("a coordinator", lambda: coordinator(next(iter(brokers.values()))))["NodeId"]
    cluster.healthy()
    first = succeed("the first start", lambda: client.start(brokers[old]))

    for (broker, _), relay in relays.items():
        if broker == old:
            relay.cut()
    other = next(connection for broker, connection in brokers.items() if broker != old)
    wait_for("a new coordinator", lambda: coordinator(other)["NodeId"] not in (old, -1), 60)
    new = coordinator(other)["NodeId"]
    second = succeed("the second start", lambda: client.start(brokers[new]))

    assert client.proceed(brokers[old], second)["ErrorCode"] in RETRIABLE
    assert client.proceed(brokers[new], second)["ErrorCode"] == "NONE"
    assert client.proceed(brokers[new], first)["ErrorCode"] == client.fenced

    cluster.stop()
    segments = Path(cluster.node(new)["data_dir"]).glob(f"broker/log/partitions/*-{PARTITION}/*.log")
    dumped = run("java", *QUICK_JVM, "-cp", f"{libs}/*", "org.apache.kafka.tools.DumpLogSegments", client.decoder,
                 "--files", ",".join(map(str, segments)))
    assert "payload: <DELETE>" in dumped
    assert "Error" not in dumped
