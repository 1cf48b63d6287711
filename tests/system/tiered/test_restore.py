"""A cluster loses all of its disks, and is restored from the bucket."""

import json
import shutil
import subprocess
import sys
import time
import tomllib
from collections import Counter
from pathlib import Path

import pytest
from harness import tiers, wait_for
from harness.s3 import BUCKET, S3
from mirror.source import TIMEOUT, Side

PARTITIONS, WORKERS, MAX_AGE_S = 3, 3, 10


def wipe(cluster):
    for node in [cluster.kill(it["id"]) for it in cluster.nodes]:
        shutil.rmtree(node["data_dir"])


def start_empty(cluster):
    for node in cluster.nodes:
        cluster.restart(node)
    cluster.healthy()
    wait_for("all brokers", lambda: len(report(cluster, "broker", "list")) == len(cluster.nodes))


def report(cluster, *command):
    return json.loads(cluster.run(*command, "-o", "json"))


def drill(cluster, *options):
    command = [cluster.ottla, "drill", "restore", *map(str, options)]
    return subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)


def audit(side, acknowledged, point):
    out, inputs = side.read("out", True), Counter(side.values("in"))
    table = dict(it.split() for it in side.values("table", True))
    assert {it[4].split()[0].decode() for it in out} == set(acknowledged)
    for name, times in acknowledged.items():
        last = side.committed(name, "in").offset
        assert 0 < sum(it < point for it in times) <= last == int(table[name])
        expected = [f"{name} {it}" for it in range(1, last + 1)]
        assert all(inputs[it] == 1 for it in expected)
        for partition in range(PARTITIONS):
            assert [it[4].decode() for it in out if it[0] == partition and it[4].startswith(name.encode())] == expected
    return len(out)


@pytest.mark.shape("--nodes", "3")
def test_all_disks_are_wiped_under_transactional_load(cluster, directory, seed):
    s3 = cluster.enter_context(S3(directory, seed)).start()
    s3.attach(cluster)
    cluster.run("cluster", "alter", *tiers.options({
        "default.remote.storage.enable": "true", "remote.restore.point.max.age.ms": MAX_AGE_S * 1000,
        "remote.restore.point.retention.ms": 0, "remote.log.delete.delay.ms": 0, "log.local.retention.ms": 1000,
        "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}))
    side = Side(cluster.bootstrap)
    for topic, partitions, policy in ("in", 1, "delete"), ("out", PARTITIONS, "delete"), ("table", 1, "compact"):
        side.create(topic, partitions, 3, {"cleanup.policy": policy})
    hanging = side.producer("hanging", **{"transaction.timeout.ms": 600_000})
    hanging.begin_transaction()
    side.write("out", ["hanging 0"], hanging, partition=0)
    del hanging
    names, workers, points = [f"worker-{it}" for it in range(WORKERS)], [], []
    for name in names:
        with (directory / name).open("w") as output:
            command = [sys.executable, Path(__file__).with_name("worker.py"), cluster.bootstrap, name, str(PARTITIONS)]
            workers.append(cluster.spawn(command, stdout=output))

    def commits():
        return {name: [float(it) for it in (directory / name).read_text().split()] for name in names}

    def has_point_after(moment):
        points[:] = [it["time_ms"] / 1000 for it in report(cluster, "cluster", "backup")["points"]]
        return points and points[-1] > moment

    wait_for("transactions", lambda: all(len(it) > 10 for it in commits().values()))
    for _ in range(2):
        moment = time.time()
        wait_for("a restore point", lambda moment=moment: has_point_after(moment), interval=0.5)
    assert all(it.poll() is None for it in workers)
    wiped = time.time()
    wipe(cluster)
    for worker in workers:
        worker.kill()
        worker.wait()
    acknowledged = commits()
    drilled = drill(cluster, "--store", f"s3://{BUCKET}/prefix", "--options-file", directory / "s3.properties")
    assert drilled.returncode == 0, drilled

    start_empty(cluster)
    restored, side = report(cluster, "cluster", "restore"), Side(cluster.bootstrap)
    point = restored["point"]["time_ms"] / 1000
    assert point >= points[-1]
    count = audit(side, acknowledged, point)
    print(f"{count // PARTITIONS} of {sum(map(len, acknowledged.values()))} transactions are restored, "
          f"up to {wiped - point:.1f} s before the loss")
    producer = side.producer("worker-0")
    producer.begin_transaction()
    [ends] = [it["partitions"] for it in restored["topics"] if it["name"] == "out"]
    assert side.write("out", ["next"], producer, partition=0) == [ends[0]["end_offset"]]
    producer.commit_transaction(TIMEOUT)
    wait_for("the commit", lambda: len(side.read("out", True)) == count + 1)


@pytest.mark.shape("--nodes", "1", "--secure")
@pytest.mark.smoke
def test_a_deleted_topic_returns_with_users_and_acls_and_outlives_its_source(cluster):
    objects = cluster.data_dir / "objects"

    def files():
        return {it: it.read_bytes() for it in objects.rglob("*") if it.is_file()}

    def access():
        return [report(cluster, it, "list") for it in ("acl", "user")]

    cluster.run("cluster", "alter", "--config=remote.log.delete.delay.ms=0", "--config=num.partitions=7")
    cluster.run("user", "add", "billing", input="an-example")
    cluster.run("acl", "add", "--allow", "User:billing", "--operation", "read", "--topic", "orders")
    tiers.create(cluster, "orders")
    tiers.create(cluster, "brief", retention_ms=1)
    cluster.run("topic", "create", "local", "--config=remote.backup.enable=false")
    cluster.produce("orders", ["first"])
    early, expected = report(cluster, "cluster", "backup", "--now"), access()
    cluster.run("topic", "delete", "orders")
    cluster.run("topic", "alter", "local", "--delete-config=remote.backup.enable")
    assert "local: not tiered" in cluster.attempt("cluster", "backup", "--now").stderr
    assert "new, empty cluster" in cluster.attempt("cluster", "restore", "--from", early["id"]).stderr
    wipe(cluster)

    before, options = files(), ["--store", f"file://{objects}", "--from", early["id"]]
    assert "read 1 committed record " in drill(cluster, *options).stdout
    assert files() == before
    [segment] = objects.rglob("*.segment")
    segment.write_bytes(before[segment].replace(b"first", b"FIRST"))
    failed = drill(cluster, *options, "--read-timeout", "3s")
    assert failed.returncode == 3 and f"{segment.name} is corrupt" in failed.stdout, failed
    segment.write_bytes(before[segment])
    point = objects / f"restore-points/{early['id']}.point"
    point.write_bytes(before[point][:-1])
    assert drill(cluster, *options).returncode == 3
    point.write_bytes(before[point])

    start_empty(cluster)
    assert [it["name"] for it in report(cluster, "cluster", "restore", "--dry-run")["topics"]] == ["brief", "local"]
    shown = cluster.run("cluster", "backup").partition(early["id"])[2].split()[0]
    restored = report(cluster, "cluster", "restore", "--before", shown)
    assert "the retention.ms of brief" in restored["notes"][0]
    assert restored["point"] == early and report(cluster, "cluster", "restore") == restored | {"was_complete": True}
    assert access() == expected and "7 partitions" in cluster.run("topic", "create", "new")
    assert f"the restore from {early['id']} is complete" in cluster.run("metadata", "history")
    cluster.produce("orders", ["second"])
    cluster.run("topic", "delete", "new")
    wait_for("the copy", lambda: not report(cluster, "cluster", "backup")["needs_source"])
    assert "has 1 restore point" in cluster.run("cluster", "backup")
    later = report(cluster, "cluster", "backup", "--now")
    wipe(cluster)
    assert before.items() <= files().items()

    shutil.rmtree(objects / early["cluster_id"])
    start_empty(cluster)
    assert "several clusters" in cluster.attempt("cluster", "restore").stderr
    cluster.run("cluster", "restore", "--from", later["cluster_id"])
    assert cluster.run("consume", "orders", "--from-beginning", "--until-end").split() == ["first", "second"]


@pytest.mark.shape("--nodes", "1", "--secure")
def test_two_acls_suffice_to_restore_a_cluster(cluster, directory, monkeypatch):
    tiers.create(cluster, "orders")
    cluster.produce("orders", ["first"])
    cluster.run("cluster", "backup", "--now")
    wipe(cluster)
    start_empty(cluster)
    cluster.run("user", "add", "operator", input="an-example")
    admin = Path(cluster.client_config)
    ca = admin.parent / tomllib.loads(admin.read_text())["authorities"]
    config = directory / "operator.toml"
    config.write_text(f'authorities = "{ca}"\nuser = "operator"\n')
    monkeypatch.setenv("OTTLA_PASSWORD", "an-example")
    command = [cluster.ottla, "cluster", "restore", "--bootstrap", cluster.bootstrap, "--client-config", config]
    for operation in "alter", "alter-configs":
        refused = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        assert refused.returncode != 0 and "User:operator may not" in refused.stderr, refused
        assert not report(cluster, "topic", "list")
        cluster.run("acl", "add", "--allow", "User:operator", "--operation", operation, "--cluster")
    subprocess.run(command, timeout=TIMEOUT, check=True)
    assert cluster.run("consume", "orders", "--from-beginning", "--until-end") == "first\n"
