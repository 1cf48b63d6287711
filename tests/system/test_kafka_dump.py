"""Apache Kafka's own tool reads our segments without complaint: every codec, keys, headers, gaps of
compaction, and the indexes beside them."""

import re
import subprocess
import time
from pathlib import Path


from harness import KEYED, fail
from harness.java import QUICK_JVM, kafka_classpath

RECORDS = 4_000
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


def fill(cluster, topic, codec):
    cluster.run("topic", "create", topic, "--partitions", "1", "--replication-factor", "1",
                "--config", "segment.bytes=131072")
    lines = (f"k{n % 50}\t{n}-{'v' * (n % 200)}" for n in range(RECORDS))
    cluster.produce(topic, lines, *KEYED, "--compression", codec, timeout=60)


def compacted(cluster, topic):
    """A compacted topic, once most of its records are gone."""
    cluster.run("topic", "create", topic, "--partitions", "1", "--replication-factor", "1",
                "--config", "segment.bytes=65536", "--config", "cleanup.policy=compact",
                "--config", "min.cleanable.dirty.ratio=0.01")
    deadline = time.monotonic() + 90
    first = 0
    while time.monotonic() < deadline:
        lines = (f"k{n % 50}\t{n}-{'v' * 100}" for n in range(first, first + 2_000))
        cluster.produce(topic, lines, *KEYED, timeout=60)
        first += 2_000
        read = subprocess.run(cluster.command("consume", topic, "--from-beginning", "--timeout",
                                              "500ms", "-f", "%o\\n"),
                              capture_output=True, text=True, timeout=60)
        offsets = read.stdout.split()
        if len(offsets) < first / 2:
            return
        time.sleep(0.5)
    fail("nothing was compacted")


def dump(files):
    command = ["java", *QUICK_JVM, "-cp", kafka_classpath(), "org.apache.kafka.tools.DumpLogSegments",
               "--deep-iteration", "--index-sanity-check", "--files", ",".join(str(file) for file in files)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300)
    if done.returncode != 0:
        fail(f"kafka-dump-log ended with {done.returncode}: {done.stdout[-500:]}{done.stderr[-1500:]}")
    return done.stdout, done.stderr


def check(directory):
    """Dumps every file of a partition; how many records Kafka counted."""
    files = sorted(p for p in directory.iterdir()
                   if p.suffix in (".log", ".index", ".timeindex"))
    said, complaints = dump(files)
    for word in ["isvalid: false", "Mismatches", "mismatch", "Found invalid", "out of order",
                 "Could not", "corrupt", "Exception"]:
        if word in said or word in complaints:
            fail(f"kafka-dump-log says {word!r} of {directory}: {said[-800:]}{complaints[-800:]}")
    batches = said.count("isvalid: true")
    if batches == 0:
        fail(f"kafka-dump-log found no batch in {directory}: {said[-500:]}")
    return batches, sum(int(count) for count in re.findall(r"\bcount: (\d+)", said))


def prepare(_):
    kafka_classpath()


def test_kafka_reads_every_segment(cluster):
    for codec in CODECS:
        fill(cluster, codec, codec)
    compacted(cluster, "compacted")
    # A clean stop writes every index.
    cluster.stop()
    checked = 0
    for node in cluster.with_role("broker"):
        for partition in Path(node["data_dir"]).glob("broker/log/partitions/*"):
            batches, records = check(partition)
            print(f"{partition.name}: {batches} batches, {records} records")
            checked += 1
    if checked != len(CODECS) + 1:
        fail(f"{checked} partitions were found, not {len(CODECS) + 1}")
