"""PublishStream and Subscribe with generated Go stubs, beside franz-go on the same cluster.

    bench/run grpc [--nodes 3] [--records 500000] [--ottla target/release/ottla]"""

import argparse
import os
import shutil
import statistics
from collections import defaultdict
from pathlib import Path

import machine
from harness import Cluster, run, running_cluster
from stubs import build

TURNS = 3


def measure(cluster: Cluster, mode: str, topic: str, records: int) -> list[float]:
    """The MB/s, and the CPU seconds of the client and of the brokers for each GB."""
    def cpu_seconds() -> list[float]:
        times = os.times()
        return [times.children_user + times.children_system, sum(machine.cpu_seconds(it["pid"]) for it in cluster.nodes)]

    before = cpu_seconds()
    rate = float(run(build.BUILT / "bin/load", mode, cluster.nodes[0]["client"], topic, str(records)))
    return [rate, *((end - start) / (records * 1024e-9) for start, end in zip(before, cpu_seconds()))]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", default="3")
    parser.add_argument("--records", type=int, default=500_000, help="a multiple of 1,000")
    parser.add_argument("--ottla", default="target/release/ottla")
    options = parser.parse_args()
    build.go()
    shutil.copy(Path(__file__).with_name("load.go"), build.BUILT)
    build.shell("go build -o bin load.go")
    print(machine.description())
    results: dict[str, list[list[float]]] = defaultdict(list)
    with running_cluster(options.ottla, "ottla-grpc-", "--nodes", options.nodes) as cluster:
        cluster.run("cluster", "alter", "--config=group.initial.rebalance.delay.ms=0")
        # The first turn creates the internal topics and the journal's files, and does not count.
        for turn in range(1 + TURNS):
            for modes in ("publish", "subscribe"), ("produce", "consume"):
                topic = f"{modes[0]}-{turn}"
                cluster.run("topic", "create", topic, "--partitions", "6")
                cluster.healthy()
                for mode in modes:
                    results[mode].append(measure(cluster, mode, topic, options.records))
                cluster.run("topic", "delete", topic)
    for mode, (_, *turns) in results.items():
        rate, client, brokers = map(statistics.median, zip(*turns))
        print(f"{mode}: {rate:.0f} MB/s {[round(it[0]) for it in turns]}; CPU s/GB: client {client:.2f}, brokers {brokers:.2f}")


if __name__ == "__main__":
    main()
