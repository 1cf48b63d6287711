#!/usr/bin/env python3
"""Records are read, transformed and written with each delivery strategy, while clients, brokers and
controllers are killed at random. Afterwards the groups' offsets must be at the end of the input, and
no input may be lost with at least once, have two outputs with at most once, or either with exactly
once. With Apache's Java client, librdkafka and our own.

    tests/delivery.py [--records N] [--seconds S] [--strategy STRATEGY ...] [CLIENT ...]"""

import argparse
import json
import random
import subprocess
import sys
import threading
import time
from collections import Counter
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
sys.path[:0] = [str(HERE / "clients"), str(ROOT / "bench" / "compare")]

import peers  # noqa: E402
from harness import fail, running_cluster  # noqa: E402
from run import install_python  # noqa: E402

INPUT = "in"
PARTITIONS = 6
# How many processes of a client share the input.
COPIES = 2
# How long the last records may take once nothing is killed any more, in seconds.
SETTLING = 180


def java(folder, _):
    classpath = peers.kafka(folder / "kafka")
    classes = folder / "java"
    subprocess.run(["javac", "-cp", classpath, "-d", classes,
                    HERE / "delivery" / "Transform.java"], check=True)
    return ["java", "-Xmx256m", "-cp", f"{classes}:{classpath}", "Transform", "SERVERS"]


def librdkafka(folder, _):
    return [install_python(folder), HERE / "delivery" / "transform.py", "SERVERS"]


def ottla(_, built):
    """The example of the Rust client, which the tests of the workspace have built."""
    subprocess.run(["cargo", "build", "--quiet", "--locked", "--workspace", "--example",
                    "delivery"], cwd=ROOT, check=True)
    return ["env", "OTTLA_BOOTSTRAP=SERVERS", built.parent / "debug" / "examples" / "delivery"]


# `SERVERS` stands for the addresses of the cluster.
CLIENTS = {"java": java, "librdkafka": librdkafka, "ottla": ottla}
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


def write(cluster, records, seconds):
    """Numbered records, spread over the time."""
    writing = subprocess.Popen(cluster.command("produce", INPUT, "--linger", "20ms"),
                               stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    began = time.monotonic()
    for start in range(0, records, 1_000):
        end = min(start + 1_000, records)
        writing.stdin.write("".join(f"{number}\n" for number in range(start, end)))
        writing.stdin.flush()
        time.sleep(max(0, began + seconds * end / records - time.monotonic()))
    _, errors = writing.communicate(timeout=180)
    if writing.returncode != 0:
        fail(f"ottla produce: {errors}")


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


def settle(cluster, name, records):
    """Waits until a group has read everything."""
    group, deadline = f"group-{name}", time.monotonic() + SETTLING
    while True:
        described = json.loads(cluster.run("group", "describe", group, "-o", "json"))
        read = sum(it["committed"] or 0 for it in described["partitions"])
        if read == records:
            return
        if time.monotonic() > deadline:
            transactions = cluster.run("txn", "list")
            fail(f"{name} has read {read} of {records} records\n{transactions}")
        time.sleep(0.5)


def audit(cluster, strategy, name, records):
    """Compares the outputs with the promise of the strategy."""
    out = cluster.run("consume", f"out-{name}", "--from-beginning", "--until-end",
                      "--read-committed")
    seen = Counter(line.removesuffix("!") for line in out.split())
    inputs = set(map(str, range(records)))
    lost = sorted(inputs - set(seen))
    twice = [number for number, count in seen.items() if count > 1]
    found = f"{name}: {records} records, {len(lost)} lost, {len(twice)} twice"
    if (lost and strategy != "at-most-once") or (twice and strategy != "at-least-once") \
            or len(lost) > records / 2 or not inputs.issuperset(seen):
        fail(f"{found}; lost: {lost[:5]}, twice: {twice[:5]}")
    print(found, flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ottla", default="target/release/ottla")
    parser.add_argument("--records", type=int, default=100_000)
    parser.add_argument("--seconds", type=float, default=40)
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--strategy", action="append", choices=STRATEGIES)
    parser.add_argument("clients", nargs="*", choices=[*CLIENTS, []])
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    folder = ROOT / "target" / "clients"
    folder.mkdir(parents=True, exist_ok=True)
    built = Path(options.ottla).resolve().parent
    commands = {name: CLIENTS[name](folder, built) for name in options.clients or CLIENTS}
    # The strategy and the command of each group.
    groups = {f"{client}-{strategy}": (strategy, command) for client, command in commands.items()
              for strategy in options.strategy or STRATEGIES}
    with running_cluster(options.ottla, "ottla-exactly-once-") as cluster:
        for topic in (INPUT, *(f"out-{name}" for name in groups)):
            cluster.run("topic", "create", topic, "--partitions", str(PARTITIONS))
        copiers = [Copier(cluster, command, strategy, name, number)
                   for name, (strategy, command) in groups.items() for number in range(COPIES)]
        try:
            until = time.monotonic() + options.seconds
            writer = threading.Thread(target=write,
                                      args=(cluster, options.records, options.seconds))
            writer.start()
            killed = kill_at_random(cluster, copiers, options.seed, until)
            writer.join()
            cluster.healthy()
            for name in groups:
                settle(cluster, name, options.records)
        finally:
            for copier in copiers:
                copier.stop()
        for name, (strategy, _) in groups.items():
            audit(cluster, strategy, name, options.records)
        print(f"killed: {dict(killed)}")


if __name__ == "__main__":
    main()
