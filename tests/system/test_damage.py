"""Damaged files in a live cluster of real processes: bits flipped, files cut off, blocks zeroed, in
every kind of file that brokers and controllers keep. No damaged byte is served, the replica is repaired,
health returns, and `ottla log verify` is clean. The only copy loses what is damaged, and no more."""

import contextlib
import json
import os
import random
import shutil
import subprocess
from pathlib import Path

import pytest
from harness import KEYED, audit, fail, wait_for

TOPIC = "damage"
RECORDS = 30_000
# Long enough that every partition has several sealed segments.
VALUE = "v" * 300


def line(number):
    return f"k{number % 50}\t{number}-{VALUE}"


def produce(cluster, topic, first, count):
    cluster.produce(topic, (line(n) for n in range(first, first + count)), *KEYED)


def consume(cluster, topic, count, timeout="60s"):
    return cluster.attempt("consume", topic, "--from-beginning", "--max-messages", str(count),
                           "--timeout", timeout, *KEYED, timeout=180)


def read_back(cluster, count, topic=TOPIC):
    """Every record is served once, and no byte that nobody wrote."""
    done = consume(cluster, topic, count)
    audit(topic, map(line, range(count)), done.stdout.splitlines())
    if done.returncode != 0:
        fail(f"ottla consume ended with {done.returncode}: {done.stderr.strip()}")


def files_of(node, suffix):
    """A broker's files of one kind that have bytes, in a fixed order."""
    root = Path(node["data_dir"])
    skipped = {"quarantine", "stray", "discarded", "damaged"}
    # A running broker moves directories to the quarantine at any time. os.walk skips those.
    paths = [Path(folder, name) for folder, _, names in os.walk(root) for name in names]
    files = []
    for path in sorted(paths):
        with contextlib.suppress(FileNotFoundError):
            if str(path).endswith(suffix) and not skipped & set(path.relative_to(root).parts) and path.stat().st_size:
                files.append(path)
    return files


def flip(path, random_of, within=None):
    size = within or path.stat().st_size
    at = random_of.randrange(size)
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ (1 << random_of.randrange(8))]))
    return f"bit flipped at {at} of {size}"


def cut(path, random_of, within=None):
    size = within or path.stat().st_size
    to = random_of.randrange(size)
    os.truncate(path, to)
    return f"cut off at {to} of {size}"


def zero(path, random_of, within=None):
    size = within or path.stat().st_size
    at = random_of.randrange(size)
    length = min(4096, size - at)
    with open(path, "r+b") as file:
        file.seek(at)
        file.write(bytes(length))
    return f"{length} bytes zeroed at {at} of {size}"


def verify(cluster):
    """Every log of every broker as it lies on disk, after a clean stop."""
    for node in cluster.with_role("broker"):
        command = [cluster.ottla, "log", "verify", str(Path(node["data_dir"]))]
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode != 0:
            fail(f"ottla log verify of node {node['id']}: {done.stdout}{done.stderr}")


KINDS = [".log", ".index", ".timeindex", "checkpoint", ".wal", "journal/id", "metadata-image"]


def at_rest(cluster, random_of):
    """A broker is killed, one of its files is damaged, and it starts again."""
    total = RECORDS
    # Damage to a sealed segment may go unread for a while. A second copy of the same partition
    # damaged meanwhile could leave no whole one, once a third broker loses its store.
    damaged_partitions = set()
    for node in cluster.with_role("broker"):
        # A clean stop writes a checkpoint and every index.
        cluster.stop_node(node["id"])
        cluster.restart(node)
        cluster.healthy()
    for kind in KINDS:
        for damage in (flip, cut, zero):
            # A node that lost its store has begun anew, and not every file is there again.
            nodes = [n for n in cluster.with_role("broker") if files_of(n, kind)]
            if not nodes:
                fail(f"no broker has a file like {kind}")
            node = random_of.choice(nodes)
            cluster.kill(node["id"])
            path = random_of.choice([p for p in files_of(node, kind)
                                     if p.parent.name not in damaged_partitions])
            if kind == ".log":
                damaged_partitions.add(path.parent.name)
            what = damage(path, random_of)
            print(f"at rest: node {node['id']}, {path.relative_to(node['data_dir'])}: {what}",
                  flush=True)
            cluster.restart(node)
            produce(cluster, TOPIC, total, 500)
            total += 500
            cluster.healthy()
            read_back(cluster, total)


def while_running(cluster, random_of):
    """Sealed segments are damaged under running brokers. What nobody reads, or what is read from
    memory, the scrubber finds, and the segment is repaired."""
    for node in cluster.with_role("broker"):
        cluster.stop_node(node["id"])
        cluster.set_config(node, "scrub_interval_ms", 200)
        cluster.set_config(node, "scrub_bytes_per_second", 100_000_000)
        cluster.restart(node)
        cluster.healthy()
    for damage in (flip, cut, zero):
        node = random_of.choice(cluster.with_role("broker"))
        sealed = [p for p in files_of(node, ".log") if later_segment(p)]
        partitions = sorted({path.parent for path in sealed})
        for partition in random_of.sample(partitions, min(3, len(partitions))):
            path = random_of.choice([p for p in sealed if p.parent == partition])
            intact = dump(cluster, path)
            what = damage(path, random_of)
            print(f"while running: node {node['id']}, {path.relative_to(node['data_dir'])}: {what}",
                  flush=True)
            wait_for(f"node {node['id']} repairs {path}", lambda: dump(cluster, path) == intact, 30, 0.05)
        cluster.healthy()
        read_back(cluster, RECORDS)


def dump(cluster, path):
    done = subprocess.run([cluster.ottla, "log", "dump", path], capture_output=True, text=True)
    return done.returncode, done.stdout


def later_segment(path):
    return any(p.name > path.name for p in path.parent.glob("*.log"))


def the_only_copy(cluster, random_of):
    """Health names what the only copy has lost, and the partition stays in use."""
    cluster.run("topic", "create", "alone", "--partitions", "1", "--replication-factor", "1",
                "--config", "segment.bytes=65536")
    produce(cluster, "alone", 0, 2_000)
    leader = cluster.node(cluster.leading_broker("alone"))
    topic_id = json.loads(cluster.run("topic", "describe", "alone", "-o", "json"))[0]["topic_id"]
    # A clean stop writes everything to the segments.
    cluster.stop_node(leader["id"])
    path = [p for p in files_of(leader, ".log") if topic_id in str(p)][-1]
    os.truncate(path, 0)
    for copy in files_of(leader, ".wal"):
        copy.unlink()
    cluster.restart(leader)
    first_lost = int(path.stem)
    lost = f"offsets {first_lost} to 1999 of alone-0"
    wait_for(f"health names {lost}", lambda: lost in cluster.attempt("cluster", "health").stdout)
    produce(cluster, "alone", first_lost, 100)
    read_back(cluster, first_lost + 100, "alone")
    cluster.run("cluster", "erase", "--set-aside")
    cluster.healthy()


# And how much of such a file holds something; a log's file is prepared far ahead.
CONTROLLER_KINDS = [("meta.json", None), ("00000000000000000001.wal", 2_000), ("history/db", None)]


def controllers(cluster, random_of):
    """A controller is killed, one of its files is damaged, and it starts again. What it cannot do
    without, it gets from the others."""
    total = RECORDS
    for kind, within in CONTROLLER_KINDS:
        for damage in (flip, cut, zero):
            nodes = [n for n in cluster.with_role("controller") if controller_files(n, kind)]
            if not nodes:
                fail(f"no controller has a file like {kind}")
            node = random_of.choice(nodes)
            cluster.kill(node["id"])
            path = random_of.choice(controller_files(node, kind))
            what = damage(path, random_of, within)
            print(f"controllers: node {node['id']}, {path.relative_to(node['data_dir'])}: {what}",
                  flush=True)
            cluster.restart(node)
            # The one that was damaged is needed for a majority, once it is back.
            cluster.takes_part(node)
            other = random_of.choice([n for n in cluster.with_role("controller") if n != node])
            cluster.kill(other["id"])
            cluster.run("topic", "create", f"after-{total}", "--partitions", "1")
            produce(cluster, TOPIC, total, 500)
            total += 500
            cluster.restart(other)
            cluster.healthy()
            read_back(cluster, total)
            for kept in Path(node["data_dir"]).glob("controller-damaged-*"):
                shutil.rmtree(kept)


def controller_files(node, suffix):
    root = Path(node["data_dir"]) / "controller"
    return [p for p in sorted(root.rglob("*")) if str(p).endswith(suffix)
            and p.is_file() and p.stat().st_size > 0]


@pytest.mark.parametrize("scenario", [at_rest, while_running, the_only_copy, controllers])
def test_damage(cluster, scenario, pytestconfig):
    cluster.run("topic", "create", TOPIC, "--partitions", "6", "--replication-factor", "3",
                "--config", "segment.bytes=262144")
    produce(cluster, TOPIC, 0, RECORDS)
    scenario(cluster, random.Random(pytestconfig.option.seed or 1))
    cluster.stop()
    verify(cluster)
