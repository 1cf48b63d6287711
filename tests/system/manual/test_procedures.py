"""The procedures of the manual, word for word."""

import re
import shlex
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest
from harness import free_ports, tiers, wait_for
from harness.s3 import BUCKET, S3
from manual.load import PARTITIONS, Load, audit
from manual.outputs import DURATION, SIZE
from manual.pages import follows
from mirror.source import TIMEOUT, Kafka, Mirror, Side
from tiered.test_audit import QUICK, fails, health, warns
from tiered.test_directory import folder
from tiered.test_restore import start_empty, wipe

POINT = (r"/\d+-\d{13}", r"\([^()]+ ago\)")
# What depends on how far the load has come.
COUNTS = r"\d+ (offsets|(committed )?records|batches in \d+ bytes)"
SECOND_COLUMN, THIRD_COLUMN = r"(?m)(?<=^orders) +\d+", r"(?m)(?<=^orders) +2 +\d+"
LAG = r"(?<=mirroring  2 ).*"


@pytest.fixture
def start(start_cluster):
    def start(nodes=1):
        cluster = start_cluster("--nodes", str(nodes), "--base-port", str(free_ports(2 * nodes)[0]))
        cluster.run("cluster", "alter", *QUICK)
        return cluster

    return start


def roll(cluster, url, read_only):
    for node in cluster.nodes:
        config = Path(node["config"])
        config.write_text(re.sub(r"read_only = .*\n", "", config.read_text()))
        cluster.set_config(node, "url", f'"{url}"\nread_only = {str(read_only).lower()}')
        cluster.stop_node(node["id"])
        cluster.restart_broker(node)
        cluster.healthy()


@follows("backup.md", "Turn on the backup", "Restore one topic", "Restore an earlier state of a topic", "Restore a cluster",
         "Test a backup", "Restore a topic of another cluster")
def test_backup_and_restore(manual, start, directory):
    cluster = start()
    cluster.enter_context(S3(directory)).start().attach(cluster)
    side, load = Side(cluster.bootstrap), Load(cluster.bootstrap)
    for topic in "orders", "other":
        side.create(topic, PARTITIONS)
    with Load(cluster.bootstrap, "other", "other") as other:
        with load:
            side.commit("billing", "orders", 3)
            counts = load.progress(), other.progress()
            # The cluster may have made a restore point of its own.
            points = r"\d+ restore points?", r"(?m)(^#.*\n)+"
            manual.run_sections(cluster, "Turn on the backup", varies=(*points, *POINT, THIRD_COLUMN))
            moment = datetime.now(UTC).isoformat()
            assert "PASSED" in manual.run("Test a backup", cluster, {
                "my-bucket/ottla": f"{BUCKET}/prefix", "s3.properties": directory / "s3.properties"},
                varies=(COUNTS, DURATION, SIZE))
        cluster.run("cluster", "backup", "--now")
        before = side.read("orders")
        cluster.run("topic", "delete", "orders")
        manual.run_sections(cluster, "Restore one topic", varies=(*POINT, COUNTS))
        assert Side(cluster.bootstrap).read("orders") == before and side.committed("billing", "orders").offset == 3
        audit(cluster.bootstrap, "orders", load.committed)
        manual.run("Restore an earlier state of a topic", cluster, {"-2h": moment}, varies=[COUNTS])
        assert audit(cluster.bootstrap, "orders-before", load.committed, counts[0]) != load.committed
        wait_for("a complete point", lambda: cluster.attempt("cluster", "backup", "--now").returncode == 0)
    audit(cluster.bootstrap, "other", other.committed)

    wipe(cluster)
    start_empty(cluster)
    manual.run_sections(cluster, "Restore a cluster", varies=(*POINT, THIRD_COLUMN))
    audit(cluster.bootstrap, "other", other.committed, counts[1])
    production = start()
    for it, level in (cluster, "NONE"), (production, "FULL"):
        it.run("schema", "config", "--compatibility", level)
    manual.run("Restore a topic of another cluster", production, {"SECOND:9092": cluster.bootstrap})
    manual.run("Restore a topic of another cluster", production)
    audit(production.bootstrap, "orders", load.committed)
    assert production.run("schema", "config").strip() == "FULL"


@follows("tiered-storage.md", "Create a tiered topic", "A corrupt or missing object", "The bucket has one owner", "Disable tiered storage")
def test_a_bucket_that_was_emptied(manual, start):
    cluster = start()
    manual.run("Create a tiered topic", cluster)
    tiers.await_remote(cluster, "events")
    assert manual.run("Create a tiered topic", cluster).endswith("hello\n")
    [segment] = folder(cluster, "events").glob("*.segment")
    cluster.run("topic", "alter", "events", "--config=local.retention.ms=-2")
    with Load(cluster.bootstrap, "events") as load:
        cluster.run("cluster", "backup", "--now")
        segment.unlink()
        fails(cluster, 3, "cluster", "backup", "--now")
        warns(cluster, "offsets 0 to 0 are lost")
        assert tiers.metric(cluster, "lost_objects") == [1]
        manual.run("A corrupt or missing object", cluster, {"--before-offset N": re.search(r"--before-offset \d+", health(cluster))[0]})
        cluster.run("cluster", "backup", "--now")

        # A heartbeat that is under way may write its token into the new directory.
        def is_noticed():
            if any((cluster.data_dir / "objects").glob("*/owner/*.token")):
                shutil.rmtree(cluster.data_dir / "objects", ignore_errors=True)
            return "claim-store" in health(cluster)

        wait_for("a warning", is_noticed)
        count = load.progress()
        manual.run("The bucket has one owner", cluster, varies=POINT)
        cluster.run("topic", "restore", "events", "--as", "proof")
        manual.run_sections(cluster, "Disable tiered storage")
        load.progress()
    audit(cluster.bootstrap, "proof", load.committed, count)
    audit(cluster.bootstrap, "events", load.committed)


@follows("tiered-storage.md", "Move to another bucket")
def test_a_move_to_another_bucket(manual, start):
    cluster = start(3)
    tiers.create(cluster, "orders", PARTITIONS, segment_ms=200)
    with Load(cluster.bootstrap) as load:
        wait_for("records to leave the disks", lambda: min(tiers.offsets(cluster, "orders", "earliest-local")))
        roll(cluster, "file://../objects", True)
        shutil.copytree(cluster.data_dir / "objects", cluster.data_dir / "moved")
        roll(cluster, "file://../moved", False)
        manual.run("Move to another bucket", cluster, varies=POINT)
        shutil.rmtree(cluster.data_dir / "objects")
        load.progress()
    tiers.await_remote(cluster, "orders")
    audit(cluster.bootstrap, "orders", load.committed)


@follows("mirrors.md", "Failover (disaster recovery)", "Return after a failover")
def test_a_failover_and_the_return(manual, start):
    old, new = start(), start()
    for it in old, new:
        it.run("cluster", "alter", "--config=default.remote.storage.enable=true")
    source = Side(old.bootstrap)
    source.create("orders", PARTITIONS)
    mirror, straddling = Mirror(new, "old").create("--source", old.bootstrap), source.producer("straddling")
    with Load(old.bootstrap) as early:
        straddling.begin_transaction()
        [first] = source.write("orders", ["straddling"], straddling, partition=0)
        mirror.wait("the open transaction", lambda: "straddling" in mirror.here.values("orders"))
        mirror.run("pause")
        early.progress()
        manual.run("Failover (disaster recovery)", new, {"--all": "--all --yes"}, varies=[r"(?<=orders  \d ).*"])
        straddling.commit_transaction(TIMEOUT)
        assert mirror.topic("orders")["partitions"][0]["first_missing_offset"] <= first
        early.progress()
    committed = source.read("orders", True)
    with Load(new.bootstrap, name="late") as late:
        manual.run("Return after a failover", new, varies=[SECOND_COLUMN])
        assert mirror.run("save-missing", "--all")["topics"] == [{"name": "orders", "records": 0}]
        manual.run("Return after a failover", new, {"OLD:9092": old.bootstrap, "NEW:9092": new.bootstrap})
        late.progress()
    manual.run("Return after a failover", new, {"OLD:9092": old.bootstrap})
    returned = Side(old.bootstrap)
    found = [(it[0], it[4].decode()) for topic in ("orders", "orders.missing") for it in returned.read(topic, True)]
    expected = [(it[0], it[4].decode()) for it in committed] + [(index, it) for index in range(PARTITIONS) for it in late.committed]
    assert sorted(found) == sorted(expected) and "straddling" in returned.values("orders.missing")
    old.run("cluster", "backup", "--now")


@follows("from-kafka.md", "Move", "Finish the migration", "After a promotion")
def test_from_kafka_and_back(manual, start, directory):
    cluster, secured = start(), {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    kafka, mirror = cluster.enter_context(Kafka(directory, settings=secured)), Mirror(cluster, "old")
    address, here = {"kafka1:9092": kafka.bootstrap}, mirror.here
    cluster.run("cluster", "alter", "--config=remote.backup.enable=true")
    kafka.create("orders", PARTITIONS)
    with Load(kafka.bootstrap) as early:
        kafka.commit("backlog", "orders", 2)
        for _ in "check", "create":
            manual.run("Move", cluster, address, varies=(THIRD_COLUMN, SIZE))
        mirror.wait("the copy", lambda: "caught up" in cluster.attempt("mirror", "status", "old").stdout)
        # Under load, the mirror can fall behind again.
        manual.run("Move", cluster, varies=(r"(?<=mirror old: ).*", LAG))
        manual.run("Move", cluster, varies=[SECOND_COLUMN])
    manual.run("Move", cluster, address, f"kafka-acls.sh() {{ {shlex.join(kafka.java)} org.apache.kafka.tools.AclCommand \"$@\"; }}")
    manual.run("Move", cluster)
    with Load(cluster.bootstrap, name="late") as late:
        cluster.run("cluster", "backup", "--now")
        assert cluster.attempt("mirror", "copy-back", "old", "--all").returncode in (0, 3)
        late.progress()
    records = [it for it in here.read("orders", True) if it[0] == 0]
    positions = {"backlog": 3, "middle": len(records) - 2}
    for group, index in positions.items():
        here.commit(group, "orders", records[index][1])
    here.commit("done", "orders", here.range("orders")[1])
    manual.run("After a promotion", cluster, varies=[SECOND_COLUMN])
    audit(kafka.bootstrap, "orders", early.committed + late.committed)
    copied = [it for it in kafka.read("orders", True) if it[0] == 0]
    assert [it[2:] for it in copied] == [it[2:] for it in records]
    assert [kafka.committed(it, "orders").offset for it in [*positions, "done"]] == [
        *(copied[it][1] for it in positions.values()), kafka.range("orders")[1]]
    manual.run("Finish the migration", cluster)


@follows("recovery.md", "No replica is complete")
def test_no_replica_is_complete(manual, start):
    cluster, heading = start(), "No replica is complete"
    node, side = cluster.nodes[0], Side(cluster.bootstrap)
    side.create("orders")
    side.write("orders", ["the lost record"])
    side.commit("billing", "orders", 1)
    cluster.stop_node(node["id"])
    shutil.rmtree(Path(node["data_dir"]) / "broker")
    cluster.restart(node)
    warns(cluster, "unclean.leader.election.enable")
    manual.run(heading, cluster)
    for topic in "orders", "__consumer_offsets":
        cluster.run("topic", "alter", topic, "--config", "unclean.leader.election.enable=true")
    cluster.healthy()
    manual.run(heading, cluster)
    manual.run(heading, cluster)
