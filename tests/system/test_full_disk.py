"""A disk that is really full: a small file system in memory under the brokers. Producers are refused
with a clear error while consumers, deletion and the controllers go on; nothing acknowledged is lost;
nodes start on the full disk; and it resumes by itself when there is room.

Needs the right to mount a tmpfs."""

import json
import math
import shutil
import subprocess
import tempfile
import time

import pytest
from harness import audit, fail, run, wait_for

TOPIC = "filling"
SIZE_MIB = 1300
VALUE = "v" * 8_000


def produce(cluster, topic, first, count, timeout):
    """How many of the records were acknowledged, and what was said."""
    lines = "".join(f"{n}-{VALUE}\n" for n in range(first, first + count))
    command = cluster.command("produce", topic, "--timeout", timeout)
    done = subprocess.run(command, input=lines, capture_output=True, text=True, timeout=120)
    return done.returncode, done.stderr


def consume(cluster, topic, timeout="3s"):
    command = cluster.command("consume", topic, "--from-beginning", "--timeout", timeout,
                              "-f", "%v\\n")
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    numbers = []
    for line in done.stdout.splitlines():
        number, _, rest = line.partition("-")
        if rest != VALUE:
            fail(f"a record that nobody wrote: {line[:60]}")
        numbers.append(int(number))
    return numbers


def settled(cluster, within=60):
    """Waits until nothing is wrong with the cluster but that its disks are full, if they still
    are: that little is free is what health must go on to say."""
    deadline = time.monotonic() + within
    while True:
        command = cluster.command("cluster", "health", "-o", "json")
        done = subprocess.run(command, capture_output=True, text=True)
        found = {finding["kind"] for finding in json.loads(done.stdout)["findings"]}
        if found <= {"full_brokers"}:
            return
        if time.monotonic() > deadline:
            fail(f"the cluster did not settle: {done.stdout}")
        time.sleep(0.05)


def fill(cluster, acknowledged=0):
    """Batches until the cluster refuses; how many are surely there."""
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        code, said = produce(cluster, TOPIC, acknowledged, 500, "3s")
        if code == 0:
            acknowledged += 500
        # What was appended at the edge, but found no room on the followers, times out instead.
        elif "disk is full" in said and "disk_reserve_bytes" in said:
            return acknowledged
    fail(f"the disk does not get full, or nobody says so and what to do: {said[-400:]}")


def check(cluster, acknowledged):
    # What was refused may be there in part, and is written again.
    audit(TOPIC, range(acknowledged), consume(cluster, TOPIC), max_duplicated=math.inf,
          allow_others=True)


def restart_all(cluster):
    for node in cluster.nodes:
        cluster.kill(node["id"])
    for node in cluster.nodes:
        cluster.restart(node)
    settled(cluster)


@pytest.fixture
def small_disk(directory):
    """Leaves the nodes' logs in the directory below it."""
    disk = directory / "disk"
    disk.mkdir()
    run("mount", "-t", "tmpfs", "-o", f"size={SIZE_MIB}m", "tmpfs", disk)
    try:
        yield disk
        for log in [*disk.glob("*.log"), *disk.glob("node-*/node.log")]:
            shutil.copy(log, directory / f"{log.parent.name}-{log.name}")
    finally:
        run("umount", disk)


def test_full_disk(small_disk, start_cluster):
    cluster = start_cluster(data_dir=small_disk)
    cluster.run("topic", "create", TOPIC, "--partitions", "3", "--config", "segment.bytes=1048576")
    cluster.run("topic", "create", "other", "--partitions", "3")
    acknowledged = fill(cluster)
    check(cluster, acknowledged)
    health = subprocess.run(cluster.command("cluster", "health"), capture_output=True, text=True)
    if health.returncode != 3 or "out of room" not in health.stdout:
        fail(f"health of a cluster with full disks: {health.returncode} {health.stdout}")
    # The controllers live on the same disk, and decide.
    cluster.run("topic", "create", "meanwhile")
    print(f"full after {acknowledged} records: refused, read, and topics are created", flush=True)
    # Something else takes what was kept in reserve.
    ballast = small_disk / "ballast"
    # Unbuffered: what a buffer still holds would fail to be written when the file is closed.
    with open(ballast, "wb", buffering=0) as file:
        try:
            while True:
                file.write(bytes(1 << 16))
        except OSError:
            pass
    check(cluster, acknowledged)
    print("read without a byte of room", flush=True)
    # Started without a byte of room, not even for their own log lines, nodes wait for it.
    for node in cluster.nodes:
        cluster.kill(node["id"])
    started = [cluster.restart(node) for node in cluster.nodes]
    time.sleep(2)
    ended = [process.args for process in started if process.poll() is not None]
    if ended:
        fail(f"without a byte of room, nodes ended: {ended}")
    ballast.unlink()
    settled(cluster)
    check(cluster, acknowledged)
    print("waited for room after the start", flush=True)
    # The start recycled journal files, so there is a little room again.
    acknowledged = fill(cluster, acknowledged)
    restart_all(cluster)
    check(cluster, acknowledged)
    print(f"started on the full disk with {acknowledged} records", flush=True)
    # Deleting makes room, and everything goes on by itself.
    cluster.run("topic", "delete", TOPIC)
    deadline = time.monotonic() + 60
    while True:
        code, said = produce(cluster, "other", 0, 100, "5s")
        if code == 0:
            break
        if time.monotonic() > deadline:
            fail(f"there is room again, but: {said[-300:]}")
    if set(consume(cluster, "other")) != set(range(100)):
        fail("what was written after there was room is not read back")
    cluster.healthy()
    print("resumed after a topic was deleted", flush=True)


def test_the_metadata_history_outlasts_a_full_disk(small_disk, start_cluster):
    cluster = start_cluster("--nodes", "1", data_dir=small_disk)
    node, ballast = cluster.nodes[0], small_disk / "ballast"
    cluster.stop_node(node["id"])
    # A new cluster, whose log is on another disk. A database that was reopened has space in reserve.
    for role in "broker", "controller":
        shutil.rmtree(f"{node['data_dir']}/{role}")
    with tempfile.NamedTemporaryFile("r") as log, open(log.name, "w") as output:
        cluster.spawn([cluster.ottla, "server", "--config", node["config"]], stderr=output)
        cluster.healthy()
        cluster.run("topic", "create", "earlier")
        values = iter(range(7_000_001, 8_000_000))

        def has_failed():
            # The node frees files of its journal now and then.
            with pytest.raises(OSError, match="No space"), open(ballast, "ab", buffering=0) as file:
                while True:
                    file.write(bytes(1 << 20))
            cluster.run("topic", "alter", "earlier", "--config", f"retention.ms={next(values)}")
            return "metadata history" in log.read()

        wait_for("a failed write of the history", has_failed)
        ballast.unlink()
        cluster.run("topic", "create", "later")
        wait_for("the history", lambda: "later" in cluster.attempt("metadata", "history").stdout)
        history = cluster.run("metadata", "history", "--limit", "1000")
        assert history.count("the topic was created") == 2 and "7000001" in history
