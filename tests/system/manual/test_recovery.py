"""The bad days of recovery.md. The tests stop and start the nodes in systemd's place."""

import shutil
from pathlib import Path

import pytest
from harness import wait_for
from harness.storage import corrupt, files_with
from manual.outputs import SIZE
from manual.pages import follows
from mirror.source import Side
from tiered.test_audit import warns
from tiered.test_restore import report

pytestmark = pytest.mark.long("manual")
NO_SYSTEMD = "systemctl() { :; }"
VALUES = [f"record-{it:03}" for it in range(100)]


@pytest.fixture
def cluster(start_cluster):
    cluster = start_cluster("--nodes", "3")
    cluster.run("topic", "create", "orders", "--partitions", "3")
    cluster.produce("orders", VALUES, "--partition", "0")
    cluster.healthy()
    return cluster


def paths(node):
    return {"/var/lib/ottla": node["data_dir"]}


def assert_nothing_is_lost(cluster):
    assert Side(cluster.bootstrap).values("orders") == VALUES


def start_and_check(manual, heading, cluster, *nodes):
    manual.run(heading, cluster, before=NO_SYSTEMD)
    for node in nodes:
        cluster.restart(node)
    manual.run(heading, cluster)
    assert_nothing_is_lost(cluster)


def await_quorum_status(cluster, status):
    wait_for(f"quorum status to exit with {status}", lambda: cluster.attempt("quorum", "status").returncode == status)


@follows("recovery.md", "A node died")
def test_a_node_died(manual, cluster):
    node = cluster.kill(3)
    for symptom in "controller 3 is not answering", "broker 3 is fenced", "3 partitions have replicas", "not led yet         0":
        warns(cluster, symptom)
    manual.run("A node died", cluster, status=3)
    start_and_check(manual, "A node died", cluster, node)


@follows("recovery.md", "A disk was lost")
def test_a_disk_was_lost(manual, cluster):
    manual.run("A disk was lost", cluster, before=NO_SYSTEMD)
    node = cluster.kill(3)
    warns(cluster, "broker 3 is fenced")
    manual.run("A disk was lost", cluster, paths(node))
    start_and_check(manual, "A disk was lost", cluster, node)
    cluster.takes_part(node)
    assert sum(it["log_end_offset"] for it in report(cluster, "broker", "describe", "3")["replicas"] if it["topic"] == "orders") == len(VALUES)


@follows("recovery.md", "The disk is full")
def test_the_disk_is_full(manual, start_cluster):
    """The largest reserve stands in for a full disk. test_full_disk.py fills a real one, and checks that writes resume."""
    cluster, reserve = start_cluster("--nodes", "1"), 1 << 40
    assert shutil.disk_usage(cluster.data_dir).free < reserve, "set TMPDIR to a disk with less than 1 TiB free"
    cluster.run("topic", "create", "orders")
    cluster.produce("orders", VALUES)
    cluster.set_config(cluster.node(1), "disk_reserve_bytes", reserve)
    cluster.stop_node(1)
    cluster.restart_broker(cluster.node(1))
    assert cluster.run("consume", "orders", "--from-beginning", "--until-end").split() == VALUES
    warns(cluster, "log.disk_reserve_bytes")
    manual.run("The disk is full", cluster, status=3)
    manual.run_sections(cluster, varies=(SIZE, r"(?<=leader) +\d+"))
    assert cluster.run("consume", "orders", "--from-beginning", "--until-end").split() == VALUES[50:]


@follows("recovery.md", "Data corruption")
def test_a_corrupt_replica(manual, cluster):
    node, [topic] = cluster.node(3), report(cluster, "topic", "describe", "orders")
    log = Path(node["data_dir"]) / "broker/log"
    cluster.stop_node(3)
    [segment] = log.glob(f"partitions/{topic['topic_id']}-0/*.log")
    segment.write_bytes(segment.read_bytes().replace(b"record-000", b"RECORD-000"))
    cluster.set_config(node, "scrub_interval_ms", 1000)
    cluster.restart_broker(node)
    wait_for("the repair", lambda: b"record-000" in segment.read_bytes())
    cluster.healthy()
    cluster.stop_node(3)
    manual.run("Data corruption", cluster, paths(node))
    assert_nothing_is_lost(cluster)


@follows("recovery.md", "Records are lost")
def test_records_are_lost(manual, start_cluster):
    cluster = start_cluster("--nodes", "1")
    cluster.run("topic", "create", "orders")
    for values in VALUES[:1], VALUES[1:]:
        cluster.produce("orders", values)
    cluster.stop_node(1)
    corrupt(cluster.node(1), b"record-000")
    cluster.restart_broker(cluster.node(1))
    assert Side(cluster.bootstrap).values("orders") == VALUES[1:]
    warns(cluster, "records are lost")
    manual.run("Records are lost", cluster, status=3)
    manual.run("Records are lost", cluster)
    cluster.healthy()


@follows("recovery.md", "Export a folder")
def test_export_a_folder(manual, cluster):
    node, [topic] = cluster.node(3), report(cluster, "topic", "describe", "orders")
    cluster.run("topic", "create", "rescued")
    cluster.stop_node(3)
    log = Path(node["data_dir"]) / "broker/log"
    shutil.copytree(log / f"partitions/{topic['topic_id']}-0", log / f"stray/{topic['topic_id']}-0.0")
    manual.run("Export a folder", cluster, paths(node) | {"TOPIC-ID": topic["topic_id"]})
    assert Side(cluster.bootstrap).values("rescued") == VALUES


@follows("operations.md", "Erase removed records")
def test_erase_removed_records(manual, cluster):
    cluster.run("topic", "delete", "orders")
    manual.run("Erase removed records", cluster)
    assert files_with(cluster.data_dir, b"record-0") == []


@follows("recovery.md", "No controller quorum")
def test_no_quorum(manual, cluster):
    nodes = [cluster.kill(it) for it in (2, 3)]
    await_quorum_status(cluster, 3)
    manual.run("No controller quorum", cluster, status=3, varies=[r"none( \(last known: \d\))?"])
    start_and_check(manual, "No controller quorum", cluster, *nodes)


@follows("recovery.md", "Most controllers lost their disks")
def test_most_controllers_lost_their_disks(manual, cluster, directory):
    heading, restored = "Most controllers lost their disks", cluster.node(2)
    cluster.stop_node(2)
    shutil.copytree(restored["data_dir"], directory / "snapshot")
    cluster.restart_broker(restored)
    cluster.run("topic", "create", "after-the-snapshot")
    cluster.healthy()
    for node in [cluster.kill(it) for it in (2, 3)]:
        shutil.rmtree(node["data_dir"])
    await_quorum_status(cluster, 3)
    cluster.restart(restored)
    wait_for("a start on the empty disk", (Path(restored["data_dir"]) / "controller/meta.json").exists)
    cluster.kill(2)
    manual.run(heading, cluster, paths(restored) | {"/mnt/snapshot": directory / "snapshot"}, NO_SYSTEMD)
    cluster.restart(restored)
    await_quorum_status(cluster, 0)
    manual.run(heading, cluster, varies=[r"(?<=leader) +\d"])
    cluster.restart(cluster.node(3))
    cluster.takes_part(cluster.node(3))
    cluster.healthy()
    assert "after-the-snapshot" in cluster.topics()
    assert_nothing_is_lost(cluster)
