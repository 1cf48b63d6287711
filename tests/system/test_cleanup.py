"""Compaction, retention and trimming under load while brokers are killed: the last value of every
key survives, no offset ever changes its record, and nothing that was deleted comes back."""

import json
import subprocess
import threading
import time
from pathlib import Path

import pytest
from harness import KEYED, Writer, fail, wait_for

ROUNDS = 5
KEYS = 200
PARTITIONS = 3
# Small segments and short intervals, so that every round compacts, retains and trims.
COMPACTED = ["cleanup.policy=compact", "segment.bytes=16384", "min.cleanable.dirty.ratio=0.1"]
RETAINED = ["cleanup.policy=compact,delete", "segment.bytes=16384", "retention.bytes=262144",
            "min.cleanable.dirty.ratio=0.1"]
TRIMMED = ["segment.bytes=16384"]
# The brokers look for work much more often than they would.
INTERVALS = {"retention_check_interval_ms": 300, "compaction_check_interval_ms": 300}


def key_of(version):
    return f"k{version * version % KEYS if version % 2 else version % KEYS}"


def write_versions(cluster, topic):
    """Versions of keys, each larger than the one before."""
    return Writer(cluster, command=cluster.command("produce", topic, *KEYED, "--linger", "2ms"),
                  line=lambda version: f"{key_of(version)}\t{version:0>60}", interval=0.05)


class History:
    """What was ever read of a topic; every further reading must agree with it."""

    def __init__(self, topic):
        self.topic = topic
        self.records = {}
        self.newest = {}
        self.starts = {}

    def read(self, cluster):
        command = cluster.command("consume", self.topic, "--from-beginning", "--until-end",
                                  "--timeout", "20s", "-o", "json")
        for _ in range(20):
            done = subprocess.run(command, capture_output=True, text=True, timeout=180)
            # Retention may overtake a reader that begins at the oldest record.
            if "is out of range" not in done.stderr:
                break
        if done.returncode != 0:
            fail(f"reading {self.topic} ended with {done.returncode}: {done.stderr.strip()}")
        found = {}
        for line in done.stdout.splitlines():
            record = json.loads(line)
            found[record["partition"], record["offset"]] = (record["key"], record["value"])
        return found

    def check(self, cluster, keeps_keys):
        found = self.read(cluster)
        for place, record in found.items():
            known = self.records.setdefault(place, record)
            if known != record:
                fail(f"{self.topic}: {place} was {known} and is {record} now")
        for (partition, offset), (key, _) in found.items():
            if offset < self.starts.get(partition, 0):
                fail(f"{self.topic}-{partition}: offset {offset} came back; the log had started at "
                     f"{self.starts[partition]}")
        newest = {}
        for (partition, offset), (key, value) in sorted(found.items()):
            newest[key] = (offset, int(value))
        if keeps_keys:
            for key, (offset, version) in self.newest.items():
                if key not in newest or newest[key] < (offset, version):
                    fail(f"{self.topic}: {key} had version {version} at {offset} and now has "
                         f"{newest.get(key)}")
        self.newest.update(newest)
        return found

    def started_at(self, partition, offset):
        self.starts[partition] = max(offset, self.starts.get(partition, 0))


def starts(cluster, topic):
    """Where each partition's leader says that its log starts."""
    found = {}
    for node in cluster.with_role("broker"):
        described = json.loads(cluster.run("broker", "describe", str(node["id"]), "-o", "json"))
        for replica in described["replicas"]:
            if replica["topic"] == topic and replica["leader"]:
                found[replica["partition"]] = replica["log_start_offset"]
    return found


def trim(cluster, audit):
    """Drops half of what there is, while a broker may be down."""
    for partition in range(PARTITIONS):
        offsets = [offset for (p, offset) in audit.records if p == partition]
        if not offsets:
            continue
        start = audit.starts.get(partition, 0)
        before = start + (max(offsets) - start) // 2
        command = cluster.command("topic", "trim", audit.topic, "--partition", str(partition),
                                  "--before-offset", str(before), "--timeout", "20s", "-o", "json")
        done = subprocess.run(command, capture_output=True, text=True, timeout=60)
        if done.returncode == 0:
            audit.started_at(partition, json.loads(done.stdout)[0]["low_watermark"])


def kill_some(cluster, number):
    """One broker, another, and now and then all of them at once."""
    brokers = cluster.with_role("broker")
    victims = brokers if number % 3 == 2 else [brokers[number % len(brokers)]]
    for node in victims:
        cluster.kill(node["id"])
    return victims


def wait_for_text(file, text):
    wait_for(f"{text} in {file}", lambda: file.exists() and text in file.read_bytes(), 60, 0.05)


@pytest.mark.smoke
def test_settings_changed_meanwhile(cluster):
    """A broker starts with the metadata on its disk, and must not apply the retention of that copy."""
    cluster.run("topic", "create", "extended", "--partitions", "1", "--replication-factor", "1",
                "--config", "retention.ms=1")
    subprocess.run(cluster.command("produce", "extended"), input=b"kept\n", check=True)
    node = cluster.node(cluster.leading_broker("extended"))
    wait_for_text(Path(node["data_dir"], "broker", "metadata-image"), b"extended")
    cluster.kill(node["id"])
    cluster.run("topic", "alter", "extended", "--config", "retention.ms=-1")
    # Without controllers, the copy is all that the broker has.
    controllers = [cluster.kill(it["id"]) for it in cluster.with_role("controller")]
    cluster.restart(node)
    wait_for_text(cluster.data_dir / f"restarted-{node['id']}.log", b"recovered")
    for controller in controllers:
        cluster.restart(controller)
    cluster.healthy()
    if cluster.run("consume", "extended", "--from-beginning", "--until-end") != "kept\n":
        fail("a restarted broker deleted a record because of an outdated retention.ms")


def test_cleanup_while_brokers_are_killed(cluster):
    cluster.reconfigure_brokers(INTERVALS)
    for topic, settings in [("compacted", COMPACTED), ("retained", RETAINED), ("trimmed", TRIMMED)]:
        configs = [part for setting in settings for part in ("--config", setting)]
        cluster.run("topic", "create", topic, "--partitions", str(PARTITIONS),
                    "--replication-factor", "3", *configs)
    writers = {topic: write_versions(cluster, topic) for topic in ["compacted", "retained", "trimmed"]}
    audits = {topic: History(topic) for topic in writers}
    for number in range(ROUNDS):
        goals = {writer: writer.sent + 2_000 for writer in writers.values()}
        for writer, goal in goals.items():
            writer.wait_for_more(goal - writer.sent)
        for partition, start in starts(cluster, "retained").items():
            audits["retained"].started_at(partition, start)
        trimming = threading.Thread(target=trim, args=(cluster, audits["trimmed"]))
        trimming.start()
        time.sleep(0.05 * (number % 7))
        victims = kill_some(cluster, number)
        time.sleep(0.2 * (number % 3))
        for node in victims:
            cluster.restart(node)
        trimming.join()
        cluster.healthy()
        kept = audits["compacted"].check(cluster, keeps_keys=True)
        audits["retained"].check(cluster, keeps_keys=False)
        audits["trimmed"].check(cluster, keeps_keys=False)
        print(f"round {number + 1}: {len(victims)} brokers killed, {writers['compacted'].sent} "
              f"records sent, {len(kept)} kept by compaction", flush=True)
    for writer in writers.values():
        writer.stop()
    cluster.healthy()
    finish(cluster, writers, audits)


def finish(cluster, writers, audits):
    """All was acknowledged: of each key the last version that was sent must be there."""
    audit, writer = audits["compacted"], writers["compacted"]
    last = {key_of(version): version for version in range(writer.sent)}
    deadline = time.monotonic() + 120
    while True:
        kept = audit.check(cluster, keeps_keys=True)
        for key, version in last.items():
            if audit.newest.get(key, (0, -1))[1] != version:
                fail(f"{key}: the last version sent is {version}, the last one kept is "
                     f"{audit.newest.get(key)}")
        # What may stay besides: the segments that are written to, and what is not worth a pass.
        if len(kept) < KEYS * 2 + PARTITIONS * 400 or len(kept) * 4 < writer.sent:
            break
        if time.monotonic() > deadline:
            fail(f"compaction keeps {len(kept)} of {writer.sent} records of {KEYS} keys")
        time.sleep(1)
    retained = audits["retained"].check(cluster, keeps_keys=False)
    if len(retained) >= writers["retained"].sent:
        fail("retention deleted nothing")
    if not audits["trimmed"].starts:
        fail("no trim succeeded")
    audits["trimmed"].check(cluster, keeps_keys=False)
    print(f"of {writer.sent} records compaction kept {len(kept)}, of {writers['retained'].sent} "
          f"retention {len(retained)}; trimmed up to {audits['trimmed'].starts}")
