"""How soon all leaders have moved, and everybody knows it, when a broker dies that leads thousands of
partitions. The broker is killed with kill -9. The time ends when another broker tells clients that none
of the partitions is led by it.

    bench/run leaders [--partitions 10000] [--rounds 5] [--ottla target/release/ottla]"""

import argparse
import json
import statistics
import time
import urllib.request
from pathlib import Path

from harness import Cluster, fail, running_cluster

ROOT = Path(__file__).resolve().parent.parent.parent

TOPICS = 10
GIVE_UP_SECONDS = 60


def led_by(cluster: Cluster, asked: str, broker: int) -> int:
    """How many partitions a broker leads, as another one shows it."""
    with urllib.request.urlopen(f"http://{asked}/api/v1/brokers", timeout=10) as response:
        brokers = json.load(response)["brokers"]
    return next(it["leads"] for it in brokers if it["id"] == broker)


def round_of(cluster: Cluster, victim: int, partitions: int) -> float:
    others = [node for node in cluster.with_role("broker") if node["id"] != victim]
    deadline = time.monotonic() + 300
    while (led := led_by(cluster, others[0]["client"], victim)) < partitions:
        if time.monotonic() > deadline:
            fail(f"broker {victim} leads {led} of {partitions} partitions")
        time.sleep(0.5)
    cluster.healthy(300)
    began = time.monotonic()
    node = cluster.kill(victim)
    for other in others:
        while led_by(cluster, other["client"], victim):
            if time.monotonic() - began > GIVE_UP_SECONDS:
                fail(f"after {GIVE_UP_SECONDS} s, broker {victim} still leads")
    took = time.monotonic() - began
    cluster.restart(node)
    return took


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--partitions", type=int, default=10_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--ottla", default="target/release/ottla")
    arguments = parser.parse_args()
    with running_cluster(arguments.ottla, "ottla-leaders-") as cluster:
        cluster.run("cluster", "alter", "--config", "balancer.enable=false")
        victim, *others = [node["id"] for node in cluster.with_role("broker")]
        each = arguments.partitions // TOPICS
        assignment = [f"{victim}:{others[number % 2]}" for number in range(each)]
        for number in range(TOPICS):
            cluster.run("topic", "create", f"t{number}", "--replica-assignment", ",".join(assignment))
        times = [round_of(cluster, victim, each * TOPICS) for _ in range(arguments.rounds)]
        print(f"{each * TOPICS} leaders moved and published after {statistics.median(times):.2f} s "
              f"({min(times):.2f} to {max(times):.2f}, {len(times)} kills)")


if __name__ == "__main__":
    main()
