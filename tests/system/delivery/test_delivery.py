"""Records are read, transformed and written with each delivery strategy, while clients, brokers and
controllers are killed at random. Afterwards the groups' offsets must be at the end of the input, and
no input may be lost with at least once, have two outputs with at most once, or either with exactly
once. With Apache's Java client, librdkafka and our own."""

import random
import subprocess
import sys
import threading
import time
from collections import Counter
from pathlib import Path

import pytest
from harness import ROOT, TARGET, Writer, wait_for
from harness.java import compile_client, kafka_classpath

from delivery.outputs import INPUT, PARTITIONS, TIMEOUT, audit_output, settle

HERE = Path(__file__).resolve().parent


RECORDS, SECONDS = 100_000, 40
# How many processes of a client share the input.
COPIES = 2


def java():
    return ["java", "-Xmx256m", "-cp", compile_client(HERE / "Transform.java"), "Transform", "SERVERS"]


def librdkafka():
    return [sys.executable, HERE / "transform.py", "SERVERS"]


def rust():
    """The example of the Rust client, which `cargo test --workspace` has built."""
    subprocess.run(["cargo", "build", "--quiet", "--locked", "--workspace", "--example",
                    "delivery"], cwd=ROOT, check=True)
    return ["env", "OTTLA_BOOTSTRAP=SERVERS", TARGET / "debug" / "examples" / "delivery"]


def prepare(_):
    kafka_classpath()


# `SERVERS` stands for the addresses of the cluster.
CLIENTS = {"java": java, "librdkafka": librdkafka, "ottla": rust}
STRATEGIES = ["exactly-once", "at-least-once", "at-most-once"]


class Copier:
    """A process that transforms records. It is started again whenever it ends."""

    def __init__(self, cluster, command, strategy, name, number):
        self.log = open(cluster.data_dir / f"{name}-{number}.log", "a")
        command = [str(part).replace("SERVERS", cluster.bootstrap) for part in command]
        self.command = [*command, strategy, INPUT, f"out-{name}", f"group-{name}",
                        f"{name}-{number}"]
        self.starts = 0
        self.stopping = threading.Event()
        self.process = self.start()
        self.thread = threading.Thread(target=self.watch)
        self.thread.start()

    def start(self):
        self.starts += 1
        return subprocess.Popen(self.command, stdout=self.log, stderr=self.log)

    def watch(self):
        while True:
            self.process.wait()
            if self.stopping.wait(0.5):
                return
            self.process = self.start()

    def kill(self):
        self.process.kill()

    def stop(self):
        self.stopping.set()
        self.process.kill()
        self.thread.join()


def kill_at_random(cluster, copiers, seed, until):
    """Kills a client, a broker or a controller every few seconds, each as often as the others."""
    chance = random.Random(seed)
    killed, victims = Counter(), []
    while time.monotonic() < until:
        victims = victims or chance.sample(["client", "broker", "controller"], 3)
        victim = victims.pop()
        killed[victim] += 1
        if victim == "client":
            chance.choice(copiers).kill()
        else:
            node = cluster.kill(chance.choice(cluster.with_role(victim))["id"])
            time.sleep(chance.uniform(0, 3))
            cluster.restart(node)
        time.sleep(chance.uniform(1, 5))
    return killed


def test_delivery(start_cluster, seed):
    commands = {name: install() for name, install in CLIENTS.items()}
    # The strategy and the command of each group.
    groups = {f"{client}-{strategy}": (strategy, command) for client, command in commands.items()
              for strategy in STRATEGIES}
    cluster = start_cluster()
    for topic in (INPUT, *(f"out-{name}" for name in groups)):
        cluster.run("topic", "create", topic, "--partitions", str(PARTITIONS))
    copiers = [Copier(cluster, command, strategy, name, number)
               for name, (strategy, command) in groups.items() for number in range(COPIES)]
    try:
        # On a busy machine, a JVM may take longer to start than the kills last.
        for name in groups:
            wait_for(f"{name} has joined its group",
                     lambda name=name: cluster.attempt("group", "describe", f"group-{name}").returncode == 0,
                     TIMEOUT, 0.5)
        until = time.monotonic() + SECONDS
        writer = Writer(cluster, command=cluster.command("produce", INPUT, "--linger", "20ms"), line=str,
                        burst=1_000, interval=SECONDS * 1_000 / RECORDS, count=RECORDS)
        killed = kill_at_random(cluster, copiers, seed, until)
        writer.stop()
        cluster.healthy()
        for name in groups:
            settle(cluster, name, RECORDS)
    finally:
        for copier in copiers:
            copier.stop()
    for name, (strategy, _) in groups.items():
        audit_output(cluster, strategy, name, RECORDS)
    print(f"killed: {dict(killed)}")
