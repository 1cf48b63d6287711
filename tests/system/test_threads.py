"""Records keep off the thread of the heartbeats, and spread over the shards."""

import contextlib
from collections import Counter
from pathlib import Path

import pytest
from confluent_kafka import Producer


def cpu_by_thread(pid):
    """The CPU time of each thread so far, by its name."""
    times = Counter()
    for task in Path(f"/proc/{pid}/task").iterdir():
        # A thread for blocking calls may have ended.
        with contextlib.suppress(OSError):
            times[(task / "comm").read_text().strip()] += int((task / "schedstat").read_text().split()[0])
    return times


@pytest.mark.parametrize("options", [(), ("--secure",)], ids=["plain", "TLS"])
def test_replication_has_threads_of_its_own(start_cluster, options):
    cluster = start_cluster("--nodes", "3", *options)
    for node in cluster.nodes:
        config = Path(node["config"])
        config.write_text(config.read_text().replace("[node]\n", "[node]\ncores = 16\n"))
        cluster.kill(node["id"])
        cluster.restart_broker(node)
    cluster.healthy()
    cluster.run("topic", "create", "t", "--partitions", "48")
    before = cpu_by_thread(cluster.nodes[0]["pid"])
    cluster.run("bench", "produce", "t", "--records", "100000", "--keys", "1000")
    used = cpu_by_thread(cluster.nodes[0]["pid"]) - before
    replication = sorted(it for name, it in used.items() if name.startswith("shard-"))
    assert replication[-1] < sum(replication) / 2, dict(used)
    # The streams from followers, which arrive at the internal port, are half of this work.
    assert used["internal"] < sum(replication) / 4, dict(used)


def test_a_kafka_producer_is_served_by_a_shard(start_cluster):
    cluster = start_cluster("--nodes", "1")
    cluster.run("topic", "create", "t", "--partitions", "1")
    (node,) = cluster.nodes
    producer = Producer({"bootstrap.servers": node["client"], "linger.ms": 0, "batch.num.messages": 1})
    before = cpu_by_thread(node["pid"])
    for _ in range(5_000):
        producer.produce("t", b"record")
    assert producer.flush(120) == 0
    used = cpu_by_thread(node["pid"]) - before
    clients, shards = (sum(it for name, it in used.items() if name.startswith(kind)) for kind in ("client", "shard"))
    assert clients < shards / 2, dict(used)
