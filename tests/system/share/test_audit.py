"""Workers drain a queue with poison jobs while they, leaders and coordinators are killed."""

import contextlib
import itertools
import json
import random
import time
from math import inf
from pathlib import Path

import pytest
from confluent_kafka import ElectionType
from harness import KEYED, TARGET, run, wait_for
from mirror.source import Side
from share.audit import History
from share.queues import Jvm, Queue, configure, driver_command

PARTITIONS, PROCESSES, LOCK_SECONDS = 3, 5, 5
WORKER = TARGET / "clients" / "share-worker"


def prepare(_):
    driver_command()
    run("go", "build", "-o", WORKER, ".", cwd=Path(__file__).with_name("worker"))


class Workers:
    """Processes of worker/main.go, and their history."""

    def __init__(self, cluster, queue, count):
        self.cluster, self.history, self.processes, self.outputs = cluster, History(LOCK_SECONDS), {}, []
        self.command = [WORKER, cluster.bootstrap, queue.name, str(count // PROCESSES)]
        for _ in range(PROCESSES):
            self.start()

    def start(self):
        number = len(self.outputs)
        path = self.cluster.data_dir / f"workers-{number}.json"
        with path.open("w") as output, path.with_suffix(".log").open("w") as log:
            self.processes[number] = self.cluster.spawn(self.command, stdout=output, stderr=log)
        self.outputs.append(self.cluster.enter_context(path.open("rb")))

    def kill(self, number):
        process = self.processes.pop(number)
        assert process.poll() is None, f"the workers {number} have ended by themselves"
        self.history.killed[number] = time.monotonic()
        process.kill()
        process.wait()

    def delivered(self):
        """Reads their new lines. Returns how many different jobs they have had."""
        for number, output in enumerate(self.outputs):
            *lines, unfinished = output.read().split(b"\n")
            output.seek(-len(unfinished), 1)
            for line in lines:
                self.history.add(number, line)
        return len(self.history.deliveries)

    @contextlib.contextmanager
    def deposing(self, *brokers):
        began = time.monotonic()
        yield
        for broker in brokers:
            self.history.deposed[broker].append((began, time.monotonic()))


@pytest.mark.shape("--nodes", "3")
@pytest.mark.parametrize(("count", "members", "rounds"), [
    pytest.param(6_000, 10, 3, id="short"), pytest.param(1_000_000, 50, 40, id="long", marks=pytest.mark.long("share"))])
def test_every_job_is_finished_once(cluster, seed, count, members, rounds):
    prepare(None)
    choice = random.Random(seed).choice
    # Leaders move only when the test says so.
    configure(cluster, {"balancer.enable": "false"})
    side = Side(cluster.bootstrap)
    queue = cluster.enter_context(Queue(side, cluster.enter_context(Jvm()), PARTITIONS, group={
        "share.record.lock.duration.ms": LOCK_SECONDS * 1000, "share.heartbeat.interval.ms": 500,
        "share.session.timeout.ms": 6000}))
    queue.add_dead_letter_topic()
    workers = Workers(cluster, queue, members)

    def leader():
        return side.partitions(queue.name)[choice(range(PARTITIONS))].leader

    size = count // rounds
    for first, victim in zip(range(0, count, size), itertools.cycle([None, leader, queue.coordinator])):
        broker = victim and victim()
        cluster.produce(queue.name, (f"{it}\t{it}" for it in range(first, first + size)), *KEYED)
        wait_for("work on the new jobs", lambda goal=first + size / 10: workers.delivered() > goal, interval=0.02)
        if not victim:
            workers.kill(choice(list(workers.processes)))
            workers.start()
            continue
        with workers.deposing(broker):
            node = cluster.kill(broker)
        cluster.restart_broker(node)
        cluster.healthy()
        # Otherwise one broker would soon lead everything.
        with workers.deposing(*(it["id"] for it in cluster.nodes)):
            side.call("elect_leaders", ElectionType.PREFERRED)
    wait_for("no lag", lambda: [lag for _, lag in queue.offsets()] == [0] * PARTITIONS, detail=queue.offsets)
    assert sum(start for start, _ in queue.offsets()) == count
    for number in list(workers.processes):
        workers.kill(number)
    workers.delivered()
    letters = [int(it) for it in side.values(queue.dead_letter_topic)]
    workers.history.audit(range(count), set(letters))
    deliveries = [it for of_job in workers.history.deliveries.values() for it in of_job]
    confirmed = sum(it.confirmed < inf for it in deliveries)
    print(f"{count} jobs, {len(deliveries)} deliveries, {confirmed} confirmed, "
          f"{len(letters)} dead letters of {len(set(letters))} jobs")
    assert confirmed > count / 2


def delivery(began, answer="accept", events=3, broker=1, job=0):
    """The lines of a worker, a tenth of a second apart."""
    return [["received", 0, began + 0.1, [[job, 0, answer, broker, began]]], ["answered", 0, began + 0.2],
            ["confirmed", 0, began + 0.3, [0]]][:events]


HELD = delivery(0, events=1)


@pytest.mark.parametrize(("violation", "processes", "facts"), [
    (None, [delivery(0)], {}),
    (None, [delivery(0, events=2)], {}),
    (None, [delivery(0, "reject")], {"dead_letters": {0}}),
    ("lost", [], {}),
    ("lost", [HELD], {}),
    ("lost", [delivery(0, "release")], {}),
    ("lost", [delivery(0, "reject")], {}),
    ("unknown", [delivery(0), delivery(0, job=1)], {}),
    ("a dead letter although accepted", [delivery(0)], {"dead_letters": {0}}),
    ("delivered after its acknowledgement", [delivery(0), delivery(1, broker=2)], {}),
    ("delivered after its acknowledgement", [delivery(0, "reject"), delivery(9, "reject")], {"dead_letters": {0}}),
    (None, [delivery(0), delivery(0.25, broker=2)], {}),
    ("held twice", [HELD, delivery(1)], {}),
    ("held twice", [delivery(0, events=2), delivery(1)], {}),
    ("held twice", [delivery(0, "release"), delivery(0.05)], {}),
    ("held twice", [HELD, delivery(1)], {"killed": {0: 2, 1: 2}, "deposed": {1: [(-2, -1), (2, 3)], 2: [(0, 1)]}}),
    (None, [delivery(0, "release"), delivery(1)], {}),
    (None, [HELD, delivery(LOCK_SECONDS)], {}),
    (None, [HELD, delivery(1)], {"killed": {0: 0.5}}),
    (None, [HELD, delivery(1)], {"deposed": {1: [(0.5, 0.6)]}}),
])
def test_the_audit_finds_each_violation_and_no_other(violation, processes, facts):
    history = History(LOCK_SECONDS)
    history.killed |= facts.get("killed", {})
    history.deposed |= facts.get("deposed", {})
    for number, lines in enumerate(processes):
        for line in lines:
            history.add(number, json.dumps(line))
    with pytest.raises(AssertionError, match=f"^{violation}: .*\nkilled") if violation else contextlib.nullcontext():
        history.audit([0], facts.get("dead_letters", set()))
