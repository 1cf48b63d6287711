"""Members that need time for their responses."""

import signal
import subprocess
import time

from harness import wait_for
from stubs.build import BUILT, python
from stubs.calls import Subscriber, records


def prepare(_):
    python()


def test_records_gather_while_a_member_works(logs, side, topic):
    stream = logs[0].Subscribe(topic=topic, group=topic, earliest=True)
    side.write(topic, ["first"], partition=0)
    token = next(stream).ack_token
    producer = side.producer(**{"linger.ms": 0})
    for number in range(200):
        side.write(topic, [number], producer, partition=0)
    sizes = []
    while sum(sizes) < 200:
        logs[1].Ack(ack_tokens=[token])
        response = next(stream)
        token = response.ack_token
        sizes.append(len(response.records))
    assert len(sizes) < 10, sizes


def test_a_slow_member_serves_all_leaders_and_hands_over_after_its_response(logs, side):
    side.create("backlog", 6)
    for partition in range(6):
        logs[0].Publish(topic="backlog", partition=partition, records=records(*range(2_000)))
    request = {"topic": "backlog", "group": "backlog", "earliest": True, "max_response_records": 100}
    slow, served = Subscriber(logs[0], **request), set()
    # The leaders take turns, and one leader may have more partitions than another.
    for _ in range(14):
        response = slow.next()
        served.add(response.records[0].partition)
        time.sleep(1.5)
        logs[1].Ack(ack_tokens=[response.ack_token])
    assert served == set(range(6))
    joined, worked = Subscriber(logs[2], **request), 0
    while joined.responses.empty():
        response = slow.next()
        time.sleep(1.5)
        logs[1].Ack(ack_tokens=[response.ack_token])
        worked += 1
    assert joined.next().records and worked < 5
    for it in slow, joined:
        it.stream.cancel()


def test_a_member_that_answers_no_ping_stays_in_its_group(cluster, side):
    side.create("orders")
    member = cluster.spawn([*python()("consumer"), cluster.nodes[0]["client"], "paused"], cwd=BUILT,
                           stdout=subprocess.DEVNULL)

    def members():
        return [it.member_id for it in side.call("describe_consumer_groups", ["paused"])[0].members]

    side.write("orders", ["first"])
    wait_for("the first acknowledgement", lambda: side.committed("paused", "orders").offset == 1)
    before = members()
    member.send_signal(signal.SIGSTOP)
    time.sleep(20)
    member.send_signal(signal.SIGCONT)
    side.write("orders", ["second"])
    wait_for("the second acknowledgement", lambda: side.committed("paused", "orders").offset == 2)
    assert members() == before
