"""The examples on disks and mirrors, and the branches of the restore, that test_procedures.py leaves out."""

from datetime import UTC, datetime

import pytest
from harness import free_ports, wait_for
from manual.outputs import SIZE
from manual.pages import follows
from manual.test_procedures import LAG, POINT
from mirror.source import Mirror, Side
from tiered.test_audit import warns
from tiered.test_restore import report

pytestmark = pytest.mark.long("manual")


@pytest.fixture
def source(start_cluster):
    cluster = start_cluster("--nodes", "1", "--base-port", str(free_ports(2)[0]))
    cluster.run("topic", "create", "orders", "--partitions", "2")
    cluster.produce("orders", range(100), "--partition", "0")
    return cluster


@follows("disks.md")
def test_disks(manual, start_cluster):
    cluster = start_cluster("--nodes", "3")
    node = cluster.node(1)
    cluster.run("cluster", "alter", "--config=balancer.enable=false")
    cluster.set_log_dirs(node, ["disk-1"])
    cluster.run("topic", "create", "orders")
    cluster.produce("orders", ["kept"])
    cluster.healthy()
    disks = cluster.set_log_dirs(node, ["disk-1", "disk-2"])
    cluster.healthy()
    mounts, varies = {"/mnt": disks["disk-1"].parent}, (SIZE, r"\S+(?=/disk-\d)")
    manual.run("Add a disk", cluster, varies=varies)
    manual.run("Move replicas", cluster, mounts)
    manual.run("Move replicas", cluster, varies=varies)
    wait_for("the move", lambda: [(it["log_dir"], it["future_log_dir"]) for it in report(cluster, "broker", "describe", "1")["replicas"]]
             == [(str(disks["disk-2"]), None)])
    manual.run("Move replicas", cluster)
    manual.run("Remove a disk", cluster, mounts)
    disks["disk-1"].rename(disks["disk-1"].with_name("unmounted"))
    warns(cluster, "without one of its log directories")
    manual.run("A disk fails", cluster, varies=varies)
    cluster.set_log_dirs(node, ["disk-2"])
    cluster.healthy()
    assert Side(cluster.bootstrap).values("orders") == ["kept"]


@pytest.mark.shape("--nodes", "1")
@follows("mirrors.md", "Create a mirror", "Watch a mirror")
def test_a_new_mirror(manual, source, cluster):
    manual.run("Create a mirror", cluster, {"OLD:9092": source.bootstrap})
    wait_for("the copy", lambda: "caught up" in cluster.attempt("mirror", "status", "old").stdout)
    manual.run("Watch a mirror", cluster, varies=[LAG])


@pytest.mark.shape("--nodes", "1")
@follows("from-kafka.md", "Before a promotion")
def test_an_abandoned_trial(manual, source, cluster):
    side = Side(source.bootstrap)
    Mirror(cluster, "old").create("--source", source.bootstrap).catch_up(side, "orders")
    manual.run_sections(cluster)
    assert cluster.topics() == [] and len(side.values("orders")) == 100


@follows("backup.md", "Restore one topic")
def test_a_deleted_topic_that_a_client_created_again(manual, source):
    side = Side(source.bootstrap)
    side.commit("billing", "orders", 40)
    before = side.read("orders")
    source.run("cluster", "alter", "--config=remote.backup.enable=true")
    source.run("cluster", "backup", "--now")
    deletion = datetime.now(UTC).isoformat()
    source.run("topic", "delete", "orders")
    side.write("orders", ["creates the topic"])
    source.run("cluster", "backup", "--now")
    source.run("topic", "delete", "orders")
    manual.run_sections(source, placeholders={"restore orders": f"restore orders --before {deletion}"}, varies=POINT)
    assert Side(source.bootstrap).read("orders") == before and side.committed("billing", "orders").offset == 40
