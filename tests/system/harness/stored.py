"""The data that released versions stored, as tests/compat/opens expects it."""

import json
import os
import signal
import subprocess
import tempfile

from . import releases, tiers
from .base import run, wait_for
from .records import KEYED

BASE_PORT = 25_000
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
# Nothing expires, because the archives are kept.
TOPICS = {
    "plain": (4, "retention.ms=-1", "segment.bytes=131072"),
    "compacted": (2, "cleanup.policy=compact", "segment.bytes=16384", "min.cleanable.dirty.ratio=0.01",
                  f"delete.retention.ms={2**63 - 1}"),
    "settings": (1, "retention.ms=-1", "max.message.bytes=2097152", "message.timestamp.type=LogAppendTime"),
}
COMPACTED_RECORDS = 15_000
TRANSACTIONS = 20
TIERED_RECORDS = 20_000
# Subject, type and text. tests/compat/state reads them by their ids, 1 to 4.
SCHEMAS = [
    ("orders-value", "avro", json.dumps({"type": "record", "name": "Order", "fields": [{"name": "n", "type": "int"}]})),
    ("orders-value", "avro", json.dumps({"type": "record", "name": "Order", "fields": [
        {"name": "n", "type": "long"}, {"name": "city", "type": "string", "default": "Oslo"}]})),
    ("pings-value", "protobuf", 'syntax = "proto3"; message Ping { string id = 1; }'),
    ("counts-value", "json", json.dumps({"type": "object", "properties": {"a": {"type": "integer"}}})),
]


def create(cluster, topic, partitions, *settings):
    cluster.run("topic", "create", topic, "--partitions", partitions,
                *(part for it in settings for part in ("--config", it)))


def read(cluster, topic, *options):
    return cluster.run("consume", topic, "--from-beginning", "--until-end", *options)


def write_records(cluster):
    """Every codec, keys, headers, nulls, a trimmed partition, compacted segments and several leader epochs."""
    for topic, settings in TOPICS.items():
        create(cluster, topic, *settings)
    for codec in CODECS:
        lines = (f"k{n % 50}\t{codec}-{n}-{'x' * 20}" for n in range(6_000))
        cluster.produce("plain", lines, *KEYED, "-z", codec, "-H", "h=1", "-H", "h=2")
    cluster.run("topic", "trim", "plain", "--partition", 0, "--before-offset", 100)
    lines = (f"k{n % 100}\tv{n}" for n in range(COMPACTED_RECORDS))
    cluster.produce("compacted", lines, *KEYED, "--batch-bytes", 4096)
    cluster.produce("compacted", ["k5\tNULL", "k6\tNULL"], *KEYED, "--null-marker", "NULL")
    cluster.produce("settings", ["ключ\tgrüße"], *KEYED)
    cluster.produce("settings", range(100))
    cluster.reconfigure_brokers({"compaction_check_interval_ms": 500})
    wait_for("compaction", lambda: read(cluster, "compacted").count("\n") < COMPACTED_RECORDS / 2)


def write_state(cluster):
    """Committed and aborted transactions, a group, users, quotas, a setting of the cluster and ACLs."""
    create(cluster, "transactions", 2, "retention.ms=-1")
    for number in range(TRANSACTIONS):
        cluster.produce("transactions", (f"committed-{number}-{n}" for n in range(20)), "--transactional-id", "kept")
        aborted = cluster.spawn(cluster.command("produce", "transactions", "--transactional-id", "aborted"),
                                stdin=subprocess.PIPE, text=True)
        value = f"aborted-{number}"
        print(value, file=aborted.stdin, flush=True)
        wait_for(f"{value} is written", lambda value=value: value in read(cluster, "transactions").split())
        aborted.kill()
        cluster.run("txn", "abort", "aborted")
    cluster.transactions_end()
    cluster.run("consume", "plain", "--group", "billing", "--from-beginning", "--max-messages", 100)
    cluster.run("user", "add", "bob", input="secret-of-bob")
    cluster.run("quota", "set", "--user", "bob", "--producer-byte-rate", "10MB")
    cluster.run("cluster", "alter", "--config", "num.partitions=5")
    cluster.run("acl", "add", "--allow", "User:ANONYMOUS", "--operation", "all", "--cluster")
    cluster.run("acl", "add", "--allow", "User:bob", "--operation", "read", "--topic", "plain", "--group-prefix", "bill")


def write_tiered(cluster):
    """Records that are only in the object store."""
    create(cluster, "tiered", 2, "retention.ms=-1", "remote.storage.enable=true", "local.retention.ms=1000",
           "segment.bytes=65536")
    cluster.produce("tiered", (f"k{n}\ttiered-{n}" for n in range(TIERED_RECORDS)), *KEYED, "--batch-bytes", 16384)
    wait_for("local segments are deleted", lambda: min(tiers.offsets(cluster, "tiered", "earliest-local")) > 0)


def write_schemas(cluster):
    """Schemas of each type, a subject with two versions, and a record that names a schema."""
    for subject, kind, text in SCHEMAS:
        with tempfile.NamedTemporaryFile("w") as file:
            print(text, file=file, flush=True)
            cluster.run("schema", "register", subject, file.name, "--type", kind)
    create(cluster, "orders", 1, "retention.ms=-1")
    cluster.produce("orders", [json.dumps({"n": 7, "city": "Bergen"})], "--subject", "orders-value")


def pack(cluster, archive):
    """Packs the data of stopped nodes, with @DIR@ in place of their directory."""
    for file in [cluster.data_dir / "cluster.json", *cluster.data_dir.glob("node-*/ottla.toml")]:
        file.write_text(file.read_text().replace(str(cluster.data_dir), "@DIR@"))
    run("tar", "--zstd", "--sparse", "-cf", archive, "-C", cluster.data_dir, ".")


def unpack(archive, directory):
    """Makes `directory` the data directory of `ottla dev`."""
    run("tar", "--zstd", "-xf", archive, "-C", directory)
    for file in [directory / "cluster.json", *directory.glob("node-*/ottla.toml")]:
        file.write_text(file.read_text().replace("@DIR@", str(directory)))
    return directory


def folder_of_all(config, start_cluster):
    """The folder with the data of every release. Without an archive, the releases are built and write it."""
    if archive := releases.archive(config):
        return archive
    for commit in releases.COMMITS:
        store(start_cluster, commit)
    return releases.BUILT


def store(start_cluster, commit):
    """Writes the release's files beside its program, once."""
    program, level = releases.build(commit), releases.COMMITS.index(commit) + 1
    folder = program.parent
    if (folder / "complete").exists():
        return
    shape = ("--nodes", "3", "--base-port", str(BASE_PORT))
    for ending in ("clean", "killed"):
        cluster = start_cluster(*shape, program=program)
        write_records(cluster)
        if level >= 3:
            write_tiered(cluster)
            write_schemas(cluster)
        if level >= 2:
            write_state(cluster)
            environment = os.environ | {"OTTLA_BOOTSTRAP": cluster.bootstrap}
            (folder / f"{ending}.state.txt").write_text(run(releases.COMPAT / "state", program, env=environment))
        # After the kill, these records are only in the journal.
        cluster.produce("plain", range(1_900))
        records = "".join(read(cluster, it, "--null-marker", "NULL", "-f", f"{it} %p %o %k %v %h\\n") for it in TOPICS)
        run("zstd", "-qf", "-o", folder / f"{ending}.records.txt.zst", input=records)
        if ending == "killed":
            for node in cluster.nodes:
                os.kill(node["pid"], signal.SIGSTOP)
            for node in cluster.nodes:
                cluster.kill(node["id"])
        cluster.stop()
        pack(cluster, folder / f"{ending}.tar.zst")
    if commit == releases.LATEST:
        run("zstd", "-qf", program, "-o", folder / "ottla.zst")
    (folder / "complete").touch()
