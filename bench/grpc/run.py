"""Generated Go stubs beside franz-go on the same cluster: single calls, streams, and members that are slow.

    bench/run grpc [--parts calls,streams,members] [--nodes 3] [--ottla target/release/ottla]"""

import argparse
import contextlib
import itertools
import os
import shutil
import statistics
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import machine
from harness import Cluster, run, running_cluster
from stubs import build

TURNS = 3
CALLS = 5_000
TOPIC_NUMBERS = itertools.count()
# For each row and turn: the figure, and the CPU µs of the client and of the brokers for each call or record.
Results = dict[str, list[list[float]]]


@contextlib.contextmanager
def new_topic(cluster: Cluster, partitions: int) -> Iterator[str]:
    topic = f"load-{next(TOPIC_NUMBERS)}"
    cluster.run("topic", "create", topic, "--partitions", str(partitions))
    cluster.healthy()
    yield topic
    cluster.run("topic", "delete", topic)


def load(cluster: Cluster, mode: str, topic: str, *numbers: int) -> float:
    return float(run(build.BUILT / "bin/load", mode, cluster.nodes[0]["client"], topic, *map(str, numbers)))


def measure(cluster: Cluster, mode: str, topic: str, count: int, *more: int) -> list[float]:
    def cpu_seconds() -> list[float]:
        times = os.times()
        return [times.children_user + times.children_system, sum(machine.cpu_seconds(it["pid"]) for it in cluster.nodes)]

    before = cpu_seconds()
    figure = load(cluster, mode, topic, count, *more)
    return [figure, *((end - start) / count * 1e6 for start, end in zip(before, cpu_seconds()))]


def report(results: Results, unit: str, item: str) -> None:
    """The first turn creates the internal topics and the journal's files, and does not count."""
    for row, (_, *turns) in results.items():
        figure, client, brokers = map(statistics.median, zip(*turns))
        each = ", ".join(f"{it[0]:.3g}" for it in turns)
        print(f"{row}: {figure:.3g} {unit} ({each}); CPU µs for each {item}: client {client:.3g}, brokers {brokers:.3g}")


def calls(cluster: Cluster, _records: int) -> None:
    results: Results = defaultdict(list)
    with new_topic(cluster, 12) as topic:
        for _ in range(1 + TURNS):
            for mode in "plain", "numbered", "produce-one", "atomic", "transaction":
                count = CALLS // 5 if mode in ("atomic", "transaction") else CALLS
                results[mode].append(measure(cluster, mode, topic, count))
    report(results, "ms", "call")


def streams(cluster: Cluster, records: int) -> None:
    results: Results = defaultdict(list)
    for _ in range(1 + TURNS):
        for write, read in ("publish", "subscribe"), ("produce", "consume"):
            with new_topic(cluster, 6) as topic:
                results[write].append(measure(cluster, write, topic, records, 1_000))
                results[read].append(measure(cluster, read, topic, records))
            with new_topic(cluster, 6) as topic:
                results[f"{write}, calls of 16 KiB"].append(measure(cluster, write, topic, records // 5, 16))
    report(results, "MB/s", "record")


def members(cluster: Cluster, _records: int) -> None:
    for rate in 50, 2_000:
        with new_topic(cluster, 6) as topic:
            print(f"a slow member at {rate} records/s: at most {load(cluster, 'slow', topic, rate):.2f} s behind")
    with new_topic(cluster, 6) as topic:
        load(cluster, "publish", topic, 20_000, 1_000)
        print(f"a member that joins a lagging group: its first record after {load(cluster, 'join', topic):.2f} s")


PARTS = {"calls": calls, "streams": streams, "members": members}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--parts", type=lambda text: text.split(","), default=list(PARTS))
    parser.add_argument("--nodes", default="3")
    parser.add_argument("--records", type=int, default=500_000, help="a multiple of 10,000")
    parser.add_argument("--ottla", default="target/release/ottla")
    options = parser.parse_args()
    for name in set(options.parts) - set(PARTS):
        parser.error(f"unknown part '{name}'")
    build.go()
    shutil.copy(Path(__file__).with_name("load.go"), build.BUILT)
    build.shell("go build -o bin load.go")
    print(machine.description())
    with running_cluster(options.ottla, "ottla-grpc-", "--nodes", options.nodes) as cluster:
        cluster.run("cluster", "alter", "--config=group.initial.rebalance.delay.ms=0")
        for name in options.parts:
            PARTS[name](cluster, options.records)


if __name__ == "__main__":
    main()
