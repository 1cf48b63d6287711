"""Disks that stay slow or hang, under a librdkafka producer. The faults come from outside the nodes."""

import json
import time
import urllib.request

import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from harness import TOPIC, find_partitions, run, wait_for
from lasting_faults.writes import PARTITIONS, begin_writes

# A node is degraded only while the disks of the others are far faster.
pytestmark = pytest.mark.alone
DELAYS_MS = {"slow": 500, "hung": 10**9}


def partitions(cluster):
    return find_partitions(json.loads(cluster.run("topic", "describe", TOPIC, "-o", "json")))


def outside_the_isr(cluster, node):
    return {it["partition"] for it in partitions(cluster) if node["id"] not in it["isr"]}


def console(cluster, page):
    url = f"http://{victim(cluster, 'active')['client']}/{page}"
    with urllib.request.urlopen(urllib.request.Request(url, headers={"Accept": "text/html"})) as response:
        return response.read().decode()


def victim(cluster, role):
    active = cluster.active_controller()
    return next(it for it in cluster.nodes if (it["id"] == active) == (role == "active"))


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
    listed = json.loads(cluster.run("broker", "list", "-o", "json"))
    assert [it["id"] for it in listed if it["state"] == "degraded"] == [node["id"]]
    for page, text in (("", f"node {node['id']} is degraded"), ("brokers", ">degraded<")):
        wait_for("the console names it", lambda page=page, text=text: text in console(cluster, page))
    # Each broker applies changes, also the one whose disk is degraded.
    for name in ("deleted", "next"):
        for command in (["create", name], ["delete", name]):
            run(cluster.ottla, "topic", *command, "--bootstrap", node["client"])
    fault.unlink()
    cluster.healthy()
    writes.audit()


def test_a_journal_that_is_slow_is_noticed_although_the_probe_is_fast(cluster, fault):
    writes, node = begin_writes(cluster), victim(cluster, "follower")
    fault.write_text(f"{DELAYS_MS['slow']} {node['data_dir']}/broker/log/journal")
    wait_for("the node leaves every ISR", lambda: len(outside_the_isr(cluster, node)) == PARTITIONS, 30)
    writes.audit()


def test_a_broker_follows_the_metadata_while_the_deletion_of_a_log_hangs(cluster, fault):
    node = victim(cluster, "follower")
    cluster.run("cluster", "alter", "--config", "degraded.node.detection.enable=false")
    cluster.run("topic", "create", "deleted")
    cluster.produce("deleted", ["x"])
    fault.write_text(f"{DELAYS_MS['hung']} {node['data_dir']}/broker")
    cluster.bootstrap = victim(cluster, "active")["client"]
    cluster.run("topic", "delete", "deleted")
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.create_topics([NewTopic("next", 1, 3)])["next"].result(30)

    def topics():
        with urllib.request.urlopen(f"http://{node['client']}/topics") as response:
            return response.read().decode()

    wait_for("the broker knows the next topic", lambda: "/topics/next" in topics(), 20, detail=topics)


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
