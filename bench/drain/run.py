"""What producers feel while a broker is drained: their p99 before and during the drain.

    bench/run drain [--load 10MB] [--records 1000000] [--rounds 3] [--ottla target/release/ottla]"""

import argparse
import statistics
import time

from harness import running_cluster
from harness.load import PARTITIONS, Producer, described, measured, prepare_load

# The warm-up of a producer, which does not count.
WARM_UP_SECONDS = 3


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--load", default="10MB", help="what producers write in a second")
    parser.add_argument("--records", type=int, default=1_000_000, help="of 1 KiB, which are there before")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--ottla", default="target/release/ottla")
    options = parser.parse_args()
    with running_cluster(options.ottla, "ottla-drain-", "--controllers", "1", "--brokers", "4") as cluster:
        prepare_load(cluster)
        cluster.run("cluster", "alter", "--config", "balancer.enable=false")
        cluster.run("topic", "create", "old", "--partitions", str(PARTITIONS))
        cluster.run("bench", "produce", "old", "--records", str(options.records))
        brokers, ratios = [str(node["id"]) for node in cluster.with_role("broker")], []
        for number in range(options.rounds):
            broker = brokers[number % len(brokers)]
            usual = measured(cluster, options.load)
            producer = Producer(cluster, options.load)
            time.sleep(WARM_UP_SECONDS)
            began = time.monotonic()
            cluster.run("broker", "drain", broker)
            took, felt = time.monotonic() - began, producer.stop()
            cluster.run("broker", "undrain", broker)
            ratios.append(felt["latency"]["p99_ms"] / usual["latency"]["p99_ms"])
            print(f"before: {described(usual)}; in a drain of {took:.0f} s: {described(felt)}", flush=True)
        print(f"p99 in a drain: {statistics.median(ratios):.1f} times the usual")


main()
