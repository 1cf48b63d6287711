"""Brokers with three log directories: replicas spread over them, move between them, and survive the
loss of one, all under load."""

import json
from collections import Counter
from pathlib import Path

import pytest
from harness import TOPIC, Writer, audit_topic, find_partitions, wait_for

DISKS = ("a", "b", "c")


def disk(node, name):
    return Path(node["data_dir"]).parent / name


def restart(cluster, node):
    cluster.kill(node["id"])
    cluster.restart_broker(node)


def places(cluster, node, topic=TOPIC):
    """The name of the directory of each of a broker's replicas, by partition."""
    replicas = json.loads(cluster.run("broker", "describe", str(node["id"]), "-o", "json"))["replicas"]
    return {it["partition"]: it["log_dir"] and Path(it["log_dir"]).name for it in replicas if it["topic"] == topic}


def findings(cluster):
    health = json.loads(cluster.attempt("cluster", "health", "-o", "json").stdout)
    return {it["kind"] for it in health["findings"]}


@pytest.fixture
def cluster(start_cluster):
    cluster = start_cluster("--nodes", "3")
    cluster.run("cluster", "alter", "--config", "balancer.enable=false")
    for node in cluster.nodes:
        cluster.set_log_dirs(node, DISKS)
    cluster.healthy()
    cluster.run("topic", "create", TOPIC, "--partitions", "6", "--config", "segment.bytes=1MiB")
    return cluster


def test_replicas_move_between_directories_under_load(cluster):
    writer = Writer(cluster)
    writer.wait_for_more(3_000)
    assert Counter(places(cluster, cluster.nodes[0]).values()) == dict.fromkeys(DISKS, 2)
    described = json.loads(cluster.run("topic", "describe", TOPIC, "-o", "json"))
    for target in ("b", "c"):
        moves = [{"topic": TOPIC, "partition": it["partition"], "replicas": it["replicas"],
                  "log_dirs": [str(disk(cluster.node(id), target)) for id in it["replicas"]]}
                 for it in find_partitions(described)]
        plan = cluster.data_dir / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": moves}))
        tool = ("kafka-reassign-partitions", "--bootstrap-server", cluster.bootstrap,
                "--reassignment-json-file", plan)
        cluster.local(*tool, "--execute")
        # The moves go on after it.
        restart(cluster, cluster.nodes[1])
        wait_for("the replicas have moved",
                 lambda tool=tool: cluster.local(*tool, "--verify").count("completed successfully") == 18)
        for node in cluster.nodes:
            assert places(cluster, node) == dict.fromkeys(range(6), target)
    sent = writer.stop()
    for node in cluster.nodes:
        wait_for("the old logs are deleted",
                 lambda node=node: not list(disk(node, "b").glob("broker/log/partitions/*")))
        cluster.kill(node["id"])
    for node in cluster.nodes:
        cluster.restart(node)
    cluster.healthy()
    audit_topic(cluster, sent)


def test_a_throttled_move_stays_throttled_and_can_be_cancelled(cluster):
    node = cluster.nodes[0]
    cluster.run("bench", "produce", TOPIC, "--records", "60000", "--keys", "1000")
    before = places(cluster, node)
    moved = next(it for it in find_partitions(json.loads(cluster.run("topic", "describe", TOPIC, "-o", "json")))
                 if before[it["partition"]] != "c")
    log_dirs = [f"{disk(node, 'c')}/" if it == node["id"] else "any" for it in moved["replicas"]]
    plan = cluster.data_dir / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [
        {"topic": TOPIC, "partition": moved["partition"], "replicas": moved["replicas"], "log_dirs": log_dirs}]}))
    tool = ("kafka-reassign-partitions", "--bootstrap-server", cluster.bootstrap, "--reassignment-json-file", plan)
    cluster.local(*tool, "--execute", "--throttle", "10000")
    verified = cluster.local(*tool, "--verify")
    assert "is still in progress" in verified and "Clearing" not in verified
    cluster.local(*tool, "--cancel")
    assert "is not being moved" in cluster.local(*tool, "--verify")
    assert places(cluster, node) == before


@pytest.mark.smoke
def test_one_of_three_disks_fails_under_load(cluster):
    cluster.run("topic", "create", "single", "--partitions", "9", "--replication-factor", "1")
    node = cluster.nodes[0]
    alone = {name: partition for partition, name in places(cluster, node, "single").items()}
    for partition in alone.values():
        cluster.produce("single", ["the only copy"], "--partition", str(partition))
    writer = Writer(cluster)
    writer.wait_for_more(3_000)
    failed = disk(node, "a")
    failed.rename(failed.with_name("unmounted"))
    wait_for("the replicas are rebuilt", lambda: Counter(places(cluster, node).values()) == {"b": 3, "c": 3})
    wait_for("they are in sync", lambda: findings(cluster) == {"offline_log_dirs", "not_led_yet"},
             detail=lambda: findings(cluster))
    cluster.produce("single", ["the others go on"], "--partition", str(alone["b"]))
    refused = cluster.attempt("produce", "single", "--partition", str(alone["a"]), "--timeout", "1s", input="x\n")
    assert "offline log directory" in refused.stderr
    writer.wait_for_more(3_000)

    cluster.kill(node["id"])
    failed.with_name("unmounted").rename(failed)
    cluster.restart_broker(node)
    cluster.healthy()
    read = cluster.run("consume", "single", "--partition", str(alone["a"]), "--from-beginning", "--until-end")
    assert read == "the only copy\n"
    audit_topic(cluster, writer.stop())
