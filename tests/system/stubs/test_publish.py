"""Numbered calls. librdkafka reads what they have stored."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import releases
from mirror.source import Side
from stubs.calls import TIMEOUT, Log, pb, records, refusal


@pytest.fixture
def producer(logs):
    return logs[0].CreateProducer().producer


@pytest.mark.smoke
def test_a_repeated_call_has_the_same_offsets_whatever_has_changed(cluster, logs, side, topic, producer):
    call = {"topic": topic, "producer": producer, "sequence": 1, "records": records(*range(20)) + records("x" * 999, keyed=False)}
    with ThreadPoolExecutor(9) as pool:
        first, *others = pool.map(lambda it: it.Publish(**call), logs * 3)
    assert others == [first] * 8
    cluster.run("topic", "alter", topic, "--partitions", "7")
    assert [it.Publish(**call) for it in logs] == [first] * 3
    cluster.run("topic", "alter", topic, "--config=max.message.bytes=500")
    for node in cluster.nodes:
        cluster.kill(node["id"])
    for node in cluster.nodes:
        cluster.restart(node)
    cluster.healthy()
    assert Log(cluster.nodes[1]["client"]).Publish(**call) == first
    stored = {it[:2]: it[4].decode() for it in side.read(topic)}
    assert stored == {(at.partition, at.offset): it.value for at, it in zip(first.records, call["records"])}


def test_a_repeated_call_gets_no_offsets_of_a_deleted_topic(cluster, logs, side, topic, producer):
    call = {"topic": topic, "partition": 0, "producer": producer, "sequence": 1, "records": records("mine")}
    logs[0].Publish(**call)
    cluster.run("topic", "delete", topic)
    cluster.run("topic", "create", topic)
    cluster.healthy()
    side.write(topic, ["other"])
    assert [it.Publish(**call).records[0].offset for it in logs] == [1] * 3
    assert side.values(topic) == ["other", "mine"]


def test_a_repeated_call_is_recognised_after_a_trim_and_a_crash(cluster, logs, side, topic, producer):
    call = {"topic": topic, "partition": 0, "producer": producer, "sequence": 1, "records": records("once")}
    first = logs[0].Publish(**call)
    side.trim(topic, 1)
    for node in cluster.nodes:
        cluster.kill(node["id"])
    for node in cluster.nodes:
        cluster.restart(node)
    cluster.healthy()
    assert [Log(it["client"]).Publish(**call) for it in cluster.nodes] == [first] * 3
    assert side.values(topic) == []


def test_a_call_without_a_producer_keeps_the_order_of_its_batches_in_each_partition(cluster, logs, side, topic):
    cluster.run("topic", "alter", topic, "--partitions", "6", "--config=max.message.bytes=300")
    cluster.healthy()
    sent = records(*range(200))
    placed = [(it.partition, it.offset) for it in logs[0].Publish(topic=topic, records=sent).records]
    assert {it[:2]: it[4].decode() for it in side.read(topic)} == {at: it.value for at, it in zip(placed, sent, strict=True)}
    assert sorted(placed, key=lambda it: it[0]) == sorted(placed)


def test_the_coordinator_is_written_once_for_many_calls_and_added_partitions_follow(cluster, logs, side, topic, producer):
    def written():
        return sum(side.range("__transaction_state", it)[1] for it in side.partitions("__transaction_state"))

    def publish(sequence):
        response = logs[sequence % 3].Publish(topic=topic, producer=producer, sequence=sequence, records=records(*range(30)))
        return {it.partition for it in response.records}

    before = written()
    assert publish(1) == {0, 1}
    cluster.run("topic", "alter", topic, "--partitions", "3")
    cluster.healthy()
    assert [len(publish(it)) for it in range(2, 101)] == [2] * 63 + [3] * 36
    assert written() - before <= 5


def test_a_producer_of_the_last_release_survives_the_upgrade(start_cluster, ottla, pytestconfig):
    cluster = start_cluster("--nodes", "3", program=releases.program(pytestconfig))
    cluster.ottla = str(ottla)
    cluster.run("topic", "create", "orders", "--partitions", "3")
    producer, responses = Log(cluster.nodes[0]["client"]).CreateProducer().producer, []

    def publish_and_repeat_all():
        cluster.healthy()
        for node in cluster.nodes:
            calls = [pb.PublishStreamRequest(topic="orders", producer=producer, sequence=it + 1, records=records(it, -it - 1))
                     for it in range(len(responses) + 1)]
            *repeated, new = Log(node["client"]).stub.PublishStream(iter(calls), timeout=TIMEOUT)
            assert repeated == responses
            responses.append(new)

    for node in cluster.nodes:
        publish_and_repeat_all()
        cluster.stop_node(node["id"])
        cluster.restart_broker(node)
    cluster.run("cluster", "upgrade", "--yes")
    publish_and_repeat_all()
    assert sorted(map(int, Side(cluster.bootstrap).values("orders"))) == list(range(-12, 12))


def test_a_wrong_producer_or_sequence_stores_nothing(logs, side, topic, producer):
    call = {"topic": topic, "producer": producer, "records": records("right")}
    for sequence in range(1, 34):
        logs[sequence % 3].Publish(**call, sequence=sequence)
    assert logs[0].Publish(**call, sequence=2).records[0].offset == 1
    for fields, said in [
        ({"producer": "0" * 32}, "UNKNOWN_PRODUCER_ID"), ({"producer": "mine"}, "UNKNOWN_PRODUCER_ID"),
        ({"producer": ""}, "CreateProducer"), ({"sequence": 0}, "1, 2, 3"), ({"sequence": 1}, "too old"),
        ({"sequence": 2**64 - 1}, "too high"), ({"acks": pb.ACKS_LEADER}, "ACKS_ALL"),
        ({"sequence": 33, "records": [{"key": "right", "value": "other"}]}, "other content"), ({"records": []}, "INVALID_ARGUMENT"),
        ({"topic": "missing"}, "NOT_FOUND"), ({"records": records(*["x" * 600_000] * 6, keyed=False)}, "RECORD_LIST_TOO_LARGE"),
    ]:
        assert said in refusal(logs[1].Publish, **call | {"sequence": 34} | fields)
    logs[2].Publish(**call, sequence=35)
    assert side.values(topic) == ["right"] * 34


@pytest.mark.parametrize(("setting", "fault"), [
    ("message.timestamp.before.max.ms=3600000", {"timestamp_ms": 1}), ("cleanup.policy=compact", {"key": ""}),
    ("value.schema.validation=id", {"null_value": False, "value": "no schema"})])
def test_an_invalid_record_refuses_its_whole_call_and_no_other(cluster, logs, side, topic, producer, setting, fault):
    cluster.run("topic", "alter", topic, f"--config={setting}")
    cluster.healthy()
    calls = [[{"key": f"{call}-{it}", "null_value": True} for it in range(8)] for call in range(5)]
    calls[1][6] |= fault
    requests = [pb.PublishStreamRequest(topic=topic, producer=producer, sequence=number, records=it) for number, it in enumerate(calls, 1)]
    assert "records[6]" in refusal(lambda: logs[0].stub.PublishStream(iter(requests), timeout=TIMEOUT))
    assert len(list(logs[1].stub.PublishStream(iter(requests[2:]), timeout=TIMEOUT))) == 3
    assert sorted(it[3].decode() for it in side.read(topic)) == [it["key"] for call in calls[:1] + calls[2:] for it in call]


def test_limits_that_would_fail_late_are_refused_at_once(logs, topic, producer):
    assert "at least 1000" in refusal(logs[0].CreateProducer, transactional_id=topic, transaction_timeout_ms=60)
    assert "100000" in refusal(logs[0].Publish, topic=topic, producer=producer, sequence=1, records=records(*range(100_001)))


def test_a_stream_that_is_cut_is_resumed_at_another_broker(cluster, logs, side, topic, producer):
    cluster.run("topic", "alter", topic, "--config=max.message.bytes=300")
    requests = [pb.PublishStreamRequest(topic=topic, producer=producer, sequence=it + 1, records=records(*range(it * 10, it * 10 + 10)))
                for it in range(100)]
    responses = []
    for start in range(0, 100, 10):
        stream = logs[start % 3].stub.PublishStream(iter(requests[start:start + 32]), timeout=TIMEOUT)
        responses += [next(stream) for _ in range(10)]
        stream.cancel()
    placed = [(at.partition, at.offset) for it in responses for at in it.records]
    assert {it[:2]: int(it[4]) for it in side.read(topic)} == dict(zip(placed, range(1_000)))
    assert sorted(placed, key=lambda it: it[0]) == sorted(placed)


@pytest.mark.smoke
def test_an_atomic_call_commits_everything_or_nothing(logs, side, topic, producer):
    left, right = f"{topic}-left", f"{topic}-right"
    side.create(left)
    side.create(right, configs={"cleanup.policy": "compact"})
    logs[0].Publish(topic=topic, partition=0, records=records(1, 2, 3))
    stream = logs[0].Subscribe(topic=topic, group=topic, earliest=True, max_response_records=1)
    tokens = [next(stream).ack_token for _ in range(3)]
    atomic = logs[1].CreateProducer(transactional_id=topic).producer

    def call(sequence, token, keyed=True):
        writes = [{"topic": it, "records": records(sequence, keyed=keyed)} for it in (left, right)]
        return {"producer": atomic, "sequence": sequence, "writes": writes, "ack_tokens": [tokens[token]]}

    assert "transactional_id" in refusal(logs[0].PublishAtomic, **call(1, 0) | {"producer": producer})
    assert "INVALID_RECORD" in refusal(logs[0].PublishAtomic, **call(1, 0, keyed=False))
    assert side.committed(topic, topic).offset < 0
    with ThreadPoolExecutor(3) as pool:
        first, *others = pool.map(lambda it: it.PublishAtomic(**call(2, 0)), logs)
    assert others == [first] * 2
    assert "committed already" in refusal(logs[1].PublishAtomic, **call(3, 0))
    logs[2].PublishAtomic(**call(4, 1) | {"writes": []})
    logs[2].CreateProducer(transactional_id=topic)
    assert "PRODUCER_FENCED" in refusal(logs[0].PublishAtomic, **call(5, 2))
    assert (side.values(left, True), side.values(right, True), side.committed(topic, topic).offset) == (["2"], ["2"], 2)
