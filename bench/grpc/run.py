"""PublishStream and Subscribe with generated Go stubs, beside franz-go on the same cluster.

    bench/run grpc [--nodes 3] [--records 500000] [--ottla target/release/ottla]"""

import argparse
import shutil
import statistics
from collections import defaultdict
from pathlib import Path

import machine
from harness import run, running_cluster
from stubs import build

TURNS = 3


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
    rates: dict[str, list[float]] = defaultdict(list)
    with running_cluster(options.ottla, "ottla-grpc-", "--nodes", options.nodes) as cluster:
        cluster.run("cluster", "alter", "--config=group.initial.rebalance.delay.ms=0")
        # The first turn creates the internal topics and the journal's files, and does not count.
        for turn in range(1 + TURNS):
            for modes in ("publish", "subscribe"), ("produce", "consume"):
                topic = f"{modes[0]}-{turn}"
                cluster.run("topic", "create", topic, "--partitions", "6")
                cluster.healthy()
                for mode in modes:
                    load = build.BUILT / "bin/load"
                    rates[mode].append(float(run(load, mode, cluster.nodes[0]["client"], topic, str(options.records))))
                cluster.run("topic", "delete", topic)
    for pair in ("publish", "produce"), ("subscribe", "consume"):
        stubs, franz = (statistics.median(rates[it][1:]) for it in pair)
        turns = [[round(rate) for rate in rates[it][1:]] for it in pair]
        print(f"{pair[0]}: {stubs:.0f} MB/s, franz-go {franz:.0f} MB/s, {stubs / franz:.0%}; turns {turns}")


if __name__ == "__main__":
    main()
