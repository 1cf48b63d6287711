"""Disks that stay slow or hang, under a librdkafka producer. The faults come from outside the nodes."""

import json
import os
import threading
import time
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka import Producer
from harness import TOPIC, audit, find_partitions, run, wait_for

# A node is degraded only while the disks of the others are far faster.
pytestmark = pytest.mark.alone
PARTITIONS = 6
DELAYS_MS = {"slow": 500, "hung": 10**9}


class Writes(threading.Thread):
    """Writes a hundred records a second, and notes when each was sent and how long it took."""

    def __init__(self, cluster):
        super().__init__()
        self.cluster, self.sent, self.acknowledged, self.ends = cluster, 0, [], threading.Event()
        self.producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True,
                                  "linger.ms": 0, "log_level": 0})
        cluster.callback(self.ends.set)
        self.start()
        self.since(time.monotonic())

    def run(self):
        while not self.ends.is_set():
            def note(error, record, sent=time.monotonic()):  # noqa: B008
                if not error:
                    self.acknowledged.append((sent, record.latency(), record.partition()))

            self.producer.produce(TOPIC, str(self.sent), partition=self.sent % PARTITIONS, on_delivery=note)
            self.sent += 1
            # A record's latency ends when its delivery is polled.
            next_at = time.monotonic() + 0.01
            while time.monotonic() < next_at:
                self.producer.poll(0.005)

    def since(self, began, count=60):
        """The sorted latencies of at least so many records, of all partitions, that were sent after a time."""
        def later():
            return [it for it in self.acknowledged if it[0] >= began]

        wait_for("all partitions take writes",
                 lambda: len(later()) >= count and len({it[2] for it in later()}) == PARTITIONS)
        return sorted(it[1] for it in later())

    def audit(self):
        self.ends.set()
        self.join()
        assert self.producer.flush(60) == 0 and len(self.acknowledged) == self.sent
        read = self.cluster.run("consume", TOPIC, "--from-beginning", "--until-end", "-f", "%v\\n").split()
        audit("records", [str(it) for it in range(self.sent)], read)


@pytest.fixture
def fault(directory):
    return directory / "fault"


@pytest.fixture
def cluster(start_cluster, directory, fault):
    library = directory / "slow_syncs.so"
    run("cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("slow_syncs.c"))
    os.environ.update(LD_PRELOAD=str(library), SLOW_SYNCS=str(fault))
    cluster = start_cluster("--nodes", "3")
    cluster.callback(fault.unlink, missing_ok=True)
    return cluster


def partitions(cluster):
    return find_partitions(json.loads(cluster.run("topic", "describe", TOPIC, "-o", "json")))


def outside_the_isr(cluster, node):
    return {it["partition"] for it in partitions(cluster) if node["id"] not in it["isr"]}


def victim(cluster, role):
    active = cluster.active_controller()
    return next(it for it in cluster.nodes if (it["id"] == active) == (role == "active"))


def begin_writes(cluster, probation_ms=None):
    if probation_ms:
        cluster.run("cluster", "alter", "--config", f"degraded.node.probation.ms={probation_ms}")
    cluster.run("topic", "create", TOPIC, "--partitions", str(PARTITIONS))
    return Writes(cluster)


@pytest.mark.parametrize(("disk", "role"), [("hung", "active"), ("slow", "follower")])
def test_a_node_steps_aside_is_named_and_returns(cluster, fault, disk, role):
    writes, node = begin_writes(cluster, probation_ms=1000), victim(cluster, role)
    fault.write_text(f"{DELAYS_MS[disk]} {node['data_dir']}")
    wait_for("the node leaves every ISR", lambda: len(outside_the_isr(cluster, node)) == PARTITIONS)
    wait_for("writes do not wait for it", lambda: writes.since(time.monotonic())[-1] < 0.5)

    def is_named():
        health = json.loads(cluster.attempt("cluster", "health", "-o", "json").stdout)
        reason = f"node {node['id']} is degraded: disk syncs in {node['data_dir']}"
        return (health.get("active_controller") not in (None, node["id"])
                and any(it["kind"] == "degraded_node" and reason in it["text"] for it in health["findings"]))

    wait_for("another controller is active, and health names the disk", is_named)
    with urllib.request.urlopen(f"http://{victim(cluster, 'active')['client']}/metrics") as metrics:
        assert f'ottla_node_degraded{{node_id="{node["id"]}",reason="disk"}} 1' in metrics.read().decode()
    wait_for("the history has it", lambda: "is degraded" in cluster.run("explain", "broker", str(node["id"])))
    # Each broker applies changes, also the one whose disk is degraded.
    for name in ("deleted", "next"):
        for command in (["create", name], ["delete", name]):
            run(cluster.ottla, "topic", *command, "--bootstrap", node["client"])
    fault.unlink()
    cluster.healthy()
    writes.audit()


def test_of_several_disks_only_the_hung_one_loses_its_replicas(cluster, fault):
    node = victim(cluster, "follower")
    hung = cluster.set_log_dirs(node, ("a", "b"))["a"]
    cluster.healthy()
    writes = begin_writes(cluster, probation_ms=1000)
    cluster.run("topic", "create", "bulk", "--partitions", "6")
    replicas = json.loads(cluster.run("broker", "describe", str(node["id"]), "-o", "json"))["replicas"]
    on_it = {it["partition"] for it in replicas if it["topic"] == TOPIC and it["log_dir"] == str(hung)}
    assert 0 < len(on_it) < PARTITIONS
    fault.write_text(f"{DELAYS_MS['hung']} {hung}/")
    wait_for("the disk's replicas leave the ISR", lambda: outside_the_isr(cluster, node) == on_it)
    # More than the hung journal queues.
    cluster.run("bench", "produce", "bulk", "--records", "200000", "--record-size", "1000")
    cluster.run("topic", "delete", "bulk")
    writes.since(time.monotonic())
    assert outside_the_isr(cluster, node) == on_it
    fault.unlink()
    cluster.healthy()
    writes.audit()


@pytest.mark.long("lasting-faults")
@pytest.mark.parametrize("role", ["active", "follower"])
@pytest.mark.parametrize("disk", DELAYS_MS)
def test_times_with_the_default_settings(cluster, fault, disk, role):
    def p99(latencies):
        return latencies[len(latencies) * 99 // 100]

    writes, node = begin_writes(cluster), victim(cluster, role)
    usual, began = p99(writes.since(time.monotonic(), 1000)), time.monotonic()
    fault.write_text(f"{DELAYS_MS[disk]} {node['data_dir']}")
    during = p99(writes.since(began + 5, 1000))
    recovered = max(sent + latency for sent, latency, _ in writes.acknowledged if latency > 0.25) - began
    fault.unlink()
    repaired = time.monotonic()
    cluster.healthy(120)
    print(f"writes are fast after {recovered:.1f} s: p99 {during * 1000:.1f} ms, usually {usual * 1000:.1f} ms; "
          f"healthy {time.monotonic() - repaired:.0f} s after the disk")
    writes.audit()
    assert recovered <= 5 and during <= 2 * usual


@pytest.mark.long("lasting-faults")
def test_disks_that_are_all_slow_cost_no_node_its_place(cluster, fault):
    def quorum():
        return json.loads(cluster.attempt("quorum", "status", "-o", "json").stdout or "{}")

    writes, before = begin_writes(cluster), quorum()
    fault.write_text(f"1000 {cluster.data_dir}")
    ends = time.monotonic() + 600
    while time.monotonic() < ends:
        writes.since(time.monotonic())
    assert quorum()["leader_epoch"] == before["leader_epoch"]
    assert "degraded" not in cluster.run("metadata", "history", "--limit", "10000")
    node, killed = cluster.kill(before["leader_id"]), time.monotonic()
    wait_for("a successor", lambda: quorum().get("leader_id") not in (None, node["id"]), 11)
    print(f"a successor after {time.monotonic() - killed:.1f} s")
    assert quorum()["leader_epoch"] <= before["leader_epoch"] + 3
    writes.since(time.monotonic())
    fault.unlink()
    cluster.restart(node)
    cluster.healthy()
    writes.audit()
