"""Subscriptions with a group and with positions, beside librdkafka's consumers."""

import itertools
import json
import re
import time
import urllib.request

import pytest
from harness import wait_for
from stubs.build import BUILT, python
from stubs.calls import Subscriber, records, refusal


def assignments(side, group):
    return sorted(len(it.assignment.topic_partitions) for it in side.call("describe_consumer_groups", [group])[0].members)


def fill(log, topic, *values):
    for partition in range(2):
        log.Publish(topic=topic, partition=partition, records=records(*values))


@pytest.mark.smoke
def test_only_acknowledged_records_are_committed(cluster, logs, side, topic):
    logs[0].Publish(topic=topic, partition=0, records=records(0, 1, 2))
    stream = logs[0].Subscribe(topic=topic, group=topic, earliest=True, max_response_records=1)
    tokens = [next(stream).ack_token for _ in range(3)]
    assert side.committed(topic, topic).offset < 0
    for token in tokens[1], tokens[0]:
        logs[1].Ack(ack_tokens=[token])
    assert "ottla-subscriber" in cluster.run("group", "describe", topic, "-o", "json")
    with urllib.request.urlopen(f"http://{cluster.nodes[0]['client']}/groups/{topic}") as page:
        assert b"grpc-python" in page.read()
    stream.cancel()
    assert next(logs[2].Subscribe(topic=topic, group=topic)).records[0].value == "2"
    logs[1].Ack(ack_tokens=[tokens[1]])
    assert "FENCED_MEMBER_EPOCH" in refusal(logs[1].Ack, ack_tokens=[tokens[2]])
    assert side.committed(topic, topic).offset == 2


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_partition_goes_to_a_kafka_consumer_after_its_acknowledgements(logs, side, topic, protocol):
    fill(logs[0], topic, "old")
    subscriber = Subscriber(logs[0], topic=topic, group=topic, earliest=True)
    tokens = {it.records[0].partition: it.ack_token for it in (subscriber.next(), subscriber.next())}
    with side.consumer(topic, **{"group.protocol": protocol}) as consumer:
        consumer.subscribe([topic])
        wait_for("the second member", lambda: consumer.poll(0.1) is None and len(assignments(side, topic)) == 2)
        assert not consumer.assignment()
        logs[1].Ack(ack_tokens=tokens.values())
        [moved] = wait_for("the assignment", lambda: consumer.poll(0.1) is None and consumer.assignment())
        fill(logs[0], topic, "new")
        assert consumer.poll(60).value() == b"new"
        assert [(it.partition, it.value) for it in subscriber.next().records] == [(1 - moved.partition, "new")]
        later = tokens[moved.partition].removesuffix(f"/1/{topic}") + f"/2/{topic}"
        assert "FENCED_MEMBER_EPOCH" in refusal(logs[1].Ack, ack_tokens=[later])
    subscriber.stream.cancel()


def test_a_group_that_starts_at_the_end_misses_no_later_record(cluster, logs, side, topic):
    fill(logs[0], topic, "old")
    stream = logs[0].Subscribe(topic=topic, group=topic)
    wait_for("the start", lambda: side.committed(topic, topic).offset == 1)
    stream.cancel()
    logs[0].Publish(topic=topic, partition=0, records=records("new"))
    stream = logs[1].Subscribe(topic=topic, group=topic)
    assert next(stream).records[0].value == "new"
    cluster.run("topic", "alter", topic, "--partitions", "3")
    cluster.produce(topic, ["added"], "--partition", "2")
    assert next(stream).records[0].value == "added"
    cluster.run("topic", "delete", topic)
    assert "NOT_FOUND" in refusal(lambda: stream)


def test_a_member_that_does_not_acknowledge_gets_ten_responses_and_is_removed(cluster, logs, side, topic):
    fill(logs[0], topic, *range(100))
    subscriber = Subscriber(logs[0], topic=topic, group=topic, earliest=True, max_response_records=2, ack_timeout_ms=1_000)
    responses = []
    while not isinstance(response := subscriber.next(), Exception):
        responses.append(response)
    assert 10 <= len(responses) <= 11 and "ack_timeout_ms" in response.details()
    wait_for("the leave", lambda: not assignments(side, topic), 20)
    assert "was removed: records were not acknowledged" in cluster.run("group", "describe", topic, "--history")


def test_positions_resume_a_stream_and_a_read(logs, side, topic):
    fill(logs[0], topic, *range(10))
    for read in lambda **it: logs[1].Subscribe(**it, until_end=True), lambda **it: [logs[2].Read(**it)]:
        positions, found = {}, []
        for _ in range(8):
            for response in read(topic=topic, earliest=True, positions=positions, max_records=3):
                positions |= response.positions
                found += [(it.partition, it.offset) for it in response.records]
        assert sorted(found) == [it[:2] for it in side.read(topic)]
    assert logs[0].Read(topic=topic, max_wait_ms=50).positions == {0: 10, 1: 10}
    assert logs[0].Read(topic=topic, earliest=False).records
    assert list(logs[0].Subscribe(topic=topic, earliest=False, until_end=True))
    assert "OUT_OF_RANGE" in refusal(logs[0].Subscribe, topic=topic, positions={0: 11})
    assert "partition 2" in refusal(logs[0].Read, topic=topic, positions={2: 0})
    assert "until_end" in refusal(logs[0].Subscribe, topic=topic, group=topic, until_end=True)


@pytest.mark.smoke
@pytest.mark.parametrize("has_group", [False, True])
def test_a_record_that_is_published_after_the_response_headers_is_delivered(logs, side, has_group):
    topic = f"started-{has_group}"
    side.create(topic, 12)
    for number in range(10):
        stream = logs[number % 3].Subscribe(topic=topic, group=f"{topic}-{number}" if has_group else "")
        stream.initial_metadata()
        logs[0].Publish(topic=topic, partition=number, records=[{"value": "new", "timestamp_ms": 1}])
        assert [it.partition for it in next(stream).records] == [number]
        stream.cancel()


def test_a_stream_reads_an_added_partition_and_says_where_it_is(cluster, logs, topic):
    stream = logs[0].Subscribe(topic=topic, status_interval_ms=100)
    assert next(stream).status.partitions == [0, 1]
    cluster.run("topic", "alter", topic, "--partitions", "3")
    cluster.produce(topic, ["added"], "--partition", "2")
    responses = list(itertools.takewhile(lambda it: not it.records, stream))
    assert responses[-1].status.partitions == [0, 1, 2]
    assert next(stream).status.partitions == [0, 1, 2]
    assert "status_interval_ms" in refusal(logs[0].Subscribe, topic=topic, status_interval_ms=1)


def test_a_member_is_told_of_its_partitions(logs, topic):
    def reach(stream, count):
        return next(it.status.partitions for it in stream if len(it.status.partitions) == count)

    first = logs[0].Subscribe(topic=topic, group=topic, status_interval_ms=600_000)
    reach(first, 2)
    second = logs[1].Subscribe(topic=topic, group=topic, status_interval_ms=600_000)
    assert sorted([*reach(first, 1), *reach(second, 1)]) == [0, 1]
    second.cancel()
    reach(first, 2)


def test_short_reads_serve_the_partitions_of_every_leader(logs, side):
    side.create("fair", 6)
    for partition in range(6):
        side.write("fair", range(10), partition=partition)
    for read in lambda **it: next(logs[0].Subscribe(**it)), logs[0].Read:
        firsts = {read(topic="fair", earliest=True, max_records=5).records[0].partition for _ in range(150)}
        assert firsts == set(range(6))


def test_positions_and_tokens_of_a_deleted_topic_are_refused(cluster, logs, topic):
    fill(logs[0], topic, "old")
    read = logs[0].Read(topic=topic, earliest=True)
    stream = logs[0].Subscribe(topic=topic, group=topic, earliest=True)
    token = next(stream).ack_token
    cluster.run("topic", "delete", topic)
    cluster.run("topic", "create", topic, "--partitions", "2")
    cluster.healthy()
    fill(logs[0], topic, "new", "newer")
    for call in logs[1].Read, logs[1].Subscribe:
        assert "created again" in refusal(call, topic=topic, positions=read.positions, topic_id=read.topic_id)
    assert "was deleted" in refusal(logs[1].Ack, ack_tokens=[token])


@pytest.mark.parametrize("read_committed", [False, True])
def test_a_group_passes_markers_and_aborted_records(logs, side, topic, read_committed):
    subscriber = Subscriber(logs[0], topic=topic, group=topic, earliest=True, read_committed=read_committed)
    producer = side.producer(topic)
    for end in producer.commit_transaction, producer.abort_transaction:
        producer.begin_transaction()
        side.write(topic, ["x"], producer, partition=0)
        end(60)
        if end == producer.commit_transaction or not read_committed:
            logs[1].Ack(ack_tokens=[subscriber.next().ack_token])
    wait_for("the progress", lambda: side.committed(topic, topic).offset == 4, 30)
    subscriber.stream.cancel()


def test_a_group_gets_past_a_bad_record(cluster, logs, side, topic):
    logs[0].Publish(topic=topic, partition=0, records=records("good", "bad", "later"))
    stream = logs[0].Subscribe(topic=topic, group=topic, earliest=True)
    token = next(stream).ack_token
    assert "ends before 3" in refusal(logs[1].Ack, ack_tokens=[token], ack_before_offset=4)
    assert "exactly one" in refusal(logs[1].Ack, ack_tokens=[token, token], ack_before_offset=1)
    logs[1].Ack(ack_tokens=[token], ack_before_offset=1)
    stream.cancel()
    wait_for("the leave", lambda: not assignments(side, topic), 20)
    reset = "group", "reset", topic, "--topic", topic, "--to", "2", "--execute", "-o", "json", "--partition"
    assert "no partition 7" in cluster.attempt(*reset, "7").stderr
    assert json.loads(cluster.run(*reset, "0"))["offsets"] == [{"topic": topic, "partition": 0, "from": 1, "to": 2}]
    assert next(logs[2].Subscribe(topic=topic, group=topic)).records[0].value == "later"


def test_a_stalled_reader_of_many_partitions_holds_little_memory(cluster, logs, side):
    """A batch has 6 MB after decompression, more than a gRPC client accepts in one message."""
    side.create("wide", 20)
    producer = side.producer(**{"compression.type": "lz4", "batch.size": 8 << 20, "message.max.bytes": 8 << 20, "linger.ms": 1_000})
    for partition in range(20):
        side.write("wide", ["x" * 100_000] * 60, producer, partition=partition)
    stream = logs[0].Subscribe(topic="wide", earliest=True, until_end=True)
    count, held = 0, []
    for response in stream:
        count += len(response.records)
        with urllib.request.urlopen(f"http://{cluster.nodes[0]['client']}/metrics") as metrics:
            held.append(float(re.search(rb'used_bytes{buffer="fetch_responses"} (\S+)', metrics.read())[1]))
    assert count == 1_200 and 0 < max(held) < 32 << 20


@pytest.mark.alone
def test_a_member_is_replaced_when_its_process_or_its_broker_dies(cluster, logs, side):
    side.create("orders", 2, 3)
    survivor = Subscriber(logs[0], topic="orders", group="pair", earliest=True)
    fill(logs[0], "orders", "first")
    logs[0].Ack(ack_tokens=[survivor.next().ack_token for _ in range(2)])
    node, seconds = cluster.nodes[2], []
    for kills_broker in False, True:
        process = cluster.spawn([*python()("consumer"), node["client"], "pair"], cwd=BUILT)
        wait_for("both members", lambda: assignments(side, "pair") == [1, 1])
        began = time.monotonic()
        if kills_broker:
            cluster.kill(node["id"])
        process.kill()
        producer = logs[0].CreateProducer().producer
        for partition in range(2):
            logs[0].Publish(topic="orders", partition=partition, records=records("next"), producer=producer, sequence=partition + 1)
        logs[0].Ack(ack_tokens=[survivor.next().ack_token for _ in range(2)])
        seconds.append(time.monotonic() - began)
    print(f"replaced after {seconds} s")
    assert seconds[0] < 1 and seconds[1] < 10
    cluster.restart_broker(node)
