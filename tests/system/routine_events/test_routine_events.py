"""Leader moves, rebalances and rolling restarts under transactional applications with static members:
none may get a fatal error, and each input must have exactly one output.

An application (in this folder) is one process with the two members of one group. It retries or aborts
only where its client allows that, and is never started again. The input line `MEMBER TOPIC...` starts a
member or changes its subscription, and `MEMBER` alone stops it. Output lines are `MEMBER EVENT DETAIL`."""

import ctypes
import functools
import itertools
import json
import random
import subprocess
import sys
import threading
from collections import Counter
from pathlib import Path

import peers
import pytest
from delivery.outputs import INPUT, PARTITIONS, audit_output, settle
from harness import TARGET, Writer, fail, find_partitions, wait_for

HERE = Path(__file__).resolve().parent
JAVA = {"java3.9": "3.9.1", "java4.3": "4.3.0", "java4.4": "4.4.0"}
APPLICATIONS = [f"{client}-{protocol}" for client in [*JAVA, "librdkafka"]
                for protocol in ("classic", "consumer")]
# An empty topic with one partition. Member b changes between it and the input, which rebalances the
# group: static members do not leave.
IDLE = "idle"
OFFSETS_PARTITIONS = 50


@functools.cache
def install(client):
    """The command of a client's application."""
    folder = TARGET / "clients"
    if client == "librdkafka":
        return [sys.executable, HERE / "application.py"]
    folder /= f"kafka-clients-{JAVA[client]}"
    jars = peers.maven(folder, JAVA[client], [("org.apache.kafka", "kafka-clients", JAVA[client]),
                                              ("org.slf4j", "slf4j-simple", "1.7.36")])
    peers.run("javac", "-cp", f"{jars}/*", "-d", folder, HERE / "Application.java")
    return ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
            "-Dorg.slf4j.simpleLogger.showDateTime=true", "-cp", f"{folder}:{jars}/*", "Application"]


class Application:
    def __init__(self, cluster, name):
        client, protocol = name.split("-")
        # All groups have the same coordinator, so that each of its moves meets many transactions.
        name = next(f"{name}-{number}" for number in itertools.count()
                    if java_hash(f"group-{name}-{number}") % OFFSETS_PARTITIONS == 0)
        self.name, self.group, self.output = name, f"group-{name}", f"out-{name}"
        self.log = cluster.data_dir / f"{name}.log"
        self.commits, self.assigned, self.errors = Counter(), Counter(), Counter()
        self.rebalances = self.rebalances_due = 0
        self.is_rebalancing = self.has_stopped = False
        self.topic_of_b = INPUT
        cluster.run("topic", "create", self.output, "--partitions", "2")
        with self.log.open("w") as log:
            self.process = cluster.spawn(
                [*install(client), cluster.bootstrap, protocol, self.group, self.output],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, bufsize=1)
        threading.Thread(target=self.follow, daemon=True).start()
        self.subscribe("a", INPUT)
        self.subscribe("b", INPUT)

    def subscribe(self, member, *topics):
        print(member, *topics, file=self.process.stdin)

    def follow(self):
        for line in self.process.stdout:
            member, event, detail = line.rstrip("\n").split(" ", 2)
            if event == "committed":
                self.commits[member] += 1
                self.rebalance()
            elif event == "assigned":
                self.assigned[member] = int(detail)
            elif event == "stopped":
                self.assigned[member], self.has_stopped = 0, True
            else:
                self.errors[f"{event} after {detail}"] += 1

    def is_balanced(self):
        even = PARTITIONS // 2
        expected = (even, even) if self.topic_of_b == INPUT else (PARTITIONS, 1)
        return (self.assigned["a"], self.assigned["b"]) == expected

    def rebalance(self):
        """Counts a rebalance once its partitions have moved, and begins the next one that is due."""
        if not self.is_balanced():
            return
        self.rebalances += self.is_rebalancing
        self.is_rebalancing = self.rebalances < self.rebalances_due
        if self.is_rebalancing:
            self.topic_of_b = IDLE if self.topic_of_b == INPUT else INPUT
            self.subscribe("b", self.topic_of_b)

    def check_alive(self):
        if self.process.poll() is not None:
            fail(f"{self.name} died:\n{self.log.read_text()[-4000:]}")


class Events:
    def __init__(self, cluster, seed):
        self.cluster, self.random = cluster, random.Random(seed)
        self.applications, self.moves, self.restarts = [], Counter(), 0
        cluster.local("install-kafka-tools", cluster.data_dir / "bin")

    def wait(self, what, condition, applications=None):
        def holds(application):
            for other in self.applications:
                other.check_alive()
            return condition(application)

        for application in applications or self.applications:
            try:
                wait_for(f"{application.name} {what}", functools.partial(holds, application))
            except AssertionError:
                print(f"b subscribes to {application.topic_of_b}; assigned: {dict(application.assigned)}")
                print(self.cluster.run("group", "describe", application.group))
                raise

    def wait_for_commits(self, applications=None):
        before = {it: it.commits.total() for it in self.applications}
        self.wait("commits", lambda it: it.commits.total() > before[it], applications)

    def partitions(self, topic):
        return find_partitions(json.loads(self.cluster.run("topic", "describe", topic, "-o", "json")))

    def move_leaders(self):
        """Moves a data partition, the group coordinator and a transaction coordinator of one
        application at once."""
        application = self.random.choice(self.applications)
        keys = {self.random.choice([INPUT, application.output]): None,
                "__consumer_offsets": application.group,
                "__transaction_state": f"{application.group}-{self.random.choice('ab')}"}
        self.move(keys)
        self.wait_for_commits([application])

    def move(self, keys):
        """Gives one partition of each topic another leader: that of its key, or any."""
        plan = []
        for topic, key in keys.items():
            partitions = self.partitions(topic)
            index = java_hash(key) % len(partitions) if key else self.random.randrange(len(partitions))
            replicas = self.random.sample(partitions[index]["replicas"], 3)
            if replicas[0] == partitions[index]["leader"]:
                replicas.reverse()
            plan.append({"topic": topic, "partition": index, "replicas": replicas})
        file = self.cluster.data_dir / "plan.json"
        file.write_text(json.dumps({"version": 1, "partitions": plan}))
        self.cluster.run("partition", "reassign", "apply", str(file), "--wait")
        peers.run(self.cluster.data_dir / "bin" / "kafka-leader-election.sh", "--election-type",
                  "preferred", "--path-to-json-file", file, "--bootstrap-server", self.cluster.bootstrap)
        wait_for(f"leaders follow {plan}", lambda: all(
            self.partitions(it["topic"])[it["partition"]]["leader"] == it["replicas"][0] for it in plan))
        self.moves.update(topic if key else "data" for topic, key in keys.items())

    def move_coordinator_before_an_assignment(self):
        python, _ = install("librdkafka")
        command = [python, HERE / "late_assignment.py", self.cluster.bootstrap, "late", INPUT]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as consumer:
            consumer.stdout.readline()
            self.move({"__consumer_offsets": "late"})
        if consumer.returncode:
            fail("a consumer that asked the previous coordinator for its offsets does not consume")

    def rolling_restart(self):
        for node in self.cluster.nodes:
            self.cluster.stop_node(node["id"])
            self.cluster.restart_broker(node)
            self.cluster.healthy()
        self.restarts += 1
        self.wait_for_commits()

    def rolling_restart_while_members_are_away(self):
        for application in self.applications:
            application.subscribe("b")
        self.wait("stops a member", lambda it: it.has_stopped)
        self.rolling_restart()
        for application in self.applications:
            application.subscribe("b", INPUT)
        self.wait("gets its member back", Application.is_balanced)

    def run(self, moves, rebalances, restarts):
        self.wait("starts", lambda it: it.is_balanced() and len(it.commits) == 2)
        if restarts:
            self.rolling_restart_while_members_are_away()
        # The three kinds of events advance in proportion, so that they overlap.
        for percent in range(1, 101):
            for application in self.applications:
                application.rebalances_due = min(rebalances, rebalances * percent // 100 + 2)
            while self.moves.total() < moves * percent // 100:
                self.move_leaders()
            while self.restarts < restarts * percent / 100:
                self.rolling_restart()
            done = rebalances * percent // 100
            self.wait("rebalances", lambda it, done=done: it.rebalances >= done)
        self.wait_for_commits()

    def report(self):
        print(f"{self.moves.total()} leader moves {dict(self.moves)}, {self.restarts} rolling restarts")
        for it in self.applications:
            print(f"{it.name}: {it.rebalances} rebalances, {it.commits.total()} commits, "
                  f"errors {dict(it.errors)}", flush=True)


def java_hash(key):
    """What chooses the coordinator of a group or a transactional id."""
    return abs(ctypes.c_int32(functools.reduce(lambda sum_, it: sum_ * 31 + ord(it), key, 0)).value)


def prepare(_):
    for client in JAVA:
        install(client)


# Rebalances are counted for each group, restarts for each node.
@pytest.mark.parametrize(("moves", "rebalances", "restarts"), [
    pytest.param(30, 6, 2, id="short"), pytest.param(500, 100, 10, id="long", marks=pytest.mark.long("routine-events"))])
def test_routine_events(start_cluster, seed, moves, rebalances, restarts):
    prepare(None)
    cluster = start_cluster("--nodes", "3")
    cluster.run("cluster", "alter", "--config", "balancer.enable=false")
    cluster.run("topic", "create", INPUT, "--partitions", str(PARTITIONS))
    cluster.run("topic", "create", IDLE, "--partitions", "1")
    events = Events(cluster, seed)
    writer = Writer(cluster, INPUT, burst=10, interval=0.1)
    try:
        events.move_coordinator_before_an_assignment()
        events.applications.extend(Application(cluster, name) for name in APPLICATIONS)
        events.run(moves, rebalances, restarts)
        records = writer.stop()
        for application in events.applications:
            settle(cluster, application.name, records)
        cluster.transactions_end()
        for application in events.applications:
            application.check_alive()
    finally:
        for application in events.applications:
            application.process.kill()
        events.report()
    for application in events.applications:
        audit_output(cluster, "exactly-once", application.name, records)
