"""Members that need time for their responses."""

import re
import signal
import subprocess
import sys
import time

import pytest
from harness import run, wait_for
from stubs.build import BUILT, PROGRAMS, python
from stubs.calls import Subscriber, records


def prepare(_):
    python()


def members(side, group):
    return [it.member_id for it in side.call("describe_consumer_groups", [group])[0].members]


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

    side.write("orders", ["first"])
    wait_for("the first acknowledgement", lambda: side.committed("paused", "orders").offset == 1)
    before = members(side, "paused")
    member.send_signal(signal.SIGSTOP)
    time.sleep(20)
    member.send_signal(signal.SIGCONT)
    side.write("orders", ["second"])
    wait_for("the second acknowledgement", lambda: side.committed("paused", "orders").offset == 2)
    assert members(side, "paused") == before
    member.kill()


@pytest.mark.long("grpc")
@pytest.mark.parametrize("gets_records", [False, True])
def test_a_member_whose_host_is_gone_is_removed_long_before_its_ack_timeout(cluster, side, topic, gets_records):
    program = (PROGRAMS / "consumer.py").read_text().replace('"orders"', f'"{topic}"').replace("10_000", "0")
    python()
    member = cluster.spawn([sys.executable, "-c", program, cluster.nodes[0]["client"], topic], cwd=BUILT)
    wait_for("the member", lambda: members(side, topic))
    [port] = re.findall(rf":(\d+) +\S+ +users.*pid={member.pid},", run("ss", "-Htnp"))
    table = f"inet lost_host_{port}"
    run("nft", f"table {table} {{ chain lost {{ type filter hook input priority 0; iif lo tcp dport {port} drop; "
               f"iif lo tcp sport {port} drop; }}; }}")
    try:
        member.kill()
        if gets_records:
            side.write(topic, ["unread"])
        wait_for("the removal", lambda: not members(side, topic), 90, 1)
    finally:
        run("nft", f"delete table {table}")
