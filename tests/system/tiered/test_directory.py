"""Tiered storage in the directory that `ottla dev` has without any set-up."""

import json
import shutil
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import OffsetSpec
from harness import free_ports, tiers, wait_for
from mirror.source import TIMEOUT, Side


@pytest.fixture(scope="module")
def cluster(start_module_cluster):
    cluster = start_module_cluster("--controllers", "1", "--brokers", "2")
    cluster.run("cluster", "alter", *tiers.options({
        "remote.log.delete.delay.ms": 0, "remote.log.object.bytes": "4KiB", "min.insync.replicas": 1,
        "remote.log.reader.cache.bytes": 65536, "balancer.enable": "false", "remote.restore.point.max.age.ms": 0}))
    return cluster


@pytest.fixture
def side(cluster):
    return Side(cluster.bootstrap)


def folder(cluster, topic):
    [described] = json.loads(cluster.run("topic", "describe", topic, "-o", "json"))
    return next((cluster.data_dir / "objects").glob(f"*/topics/{described['topic_id']}/0"))


def write(side, topic, numbers, **options):
    """In batches of 1 kB."""
    values = [f"{it:0100}" for it in numbers]
    side.write(topic, values, side.producer(**{"batch.num.messages": 10}), **options)
    return values


def consume(cluster, topic, *options):
    return cluster.run("consume", topic, "--from-beginning", "--until-end", *options, timeout=TIMEOUT).split()


def alter(cluster, topic, settings):
    cluster.run("topic", "alter", topic, *tiers.options(settings))


def test_aborted_records_stay_hidden_although_their_marker_is_many_objects_later(cluster, side):
    tiers.create(cluster, "aborts")
    producer = side.producer("aborts")
    first = write(side, "aborts", range(10))
    producer.begin_transaction()
    side.write("aborts", ["aborted"], producer)
    rest = write(side, "aborts", range(10, 1_000))
    alter(cluster, "aborts", {"segment.ms": 1})
    rest += write(side, "aborts", [1_000])
    wait_for("an upload up to the open transaction", lambda: tiers.offsets(cluster, "aborts", "latest-tiered") == [9])
    producer.abort_transaction(TIMEOUT)
    cluster.transactions_end()
    tiers.await_remote(cluster, "aborts")
    assert side.values("aborts") == consume(cluster, "aborts") == [*first, "aborted", *rest]
    assert side.values("aborts", True) == consume(cluster, "aborts", "--read-committed") == first + rest


@pytest.mark.smoke
def test_a_time_is_found_in_either_tier(cluster, side):
    tiers.create(cluster, "times", local_retention_ms=3_600_000, retention_ms=-1)
    now = int(time.time() * 1000)
    for timestamp in (1_000, 3_000, 2_000, 4_000):
        write(side, "times", range(100), timestamp=timestamp)
    tiers.await_remote(cluster, "times")
    write(side, "times", range(5), timestamp=now)
    with side.consumer() as consumer:
        found = [consumer.offsets_for_times([TopicPartition("times", 0, it)], TIMEOUT)[0].offset
                 for it in (0, 2_000, 3_001, 4_001, now + 1)]
    assert found == [0, 100, 300, 400, -1]


def test_the_largest_timestamp_is_not_that_of_a_trimmed_record(cluster, side):
    tiers.create(cluster, "largest", retention_ms=-1)
    producer = side.producer(**{"linger.ms": 1_000})
    for timestamp in (9_000, 1_000, 3_000, 2_000):
        producer.produce("largest", "x", timestamp=timestamp)
    assert producer.flush(TIMEOUT) == 0
    tiers.await_remote(cluster, "largest")
    side.trim("largest", 1)
    assert side.call("list_offsets", {TopicPartition("largest", 0): OffsetSpec.max_timestamp()})[0].offset == 2


def test_objects_are_compacted_and_a_tombstone_outlasts_its_values(cluster, side):
    tiers.create(cluster, "table", cleanup_policy="compact", delete_retention_ms=0, max_compaction_lag_ms=1)
    producer = side.producer("table", **{"batch.num.messages": 10})
    for turn in "old", "new", "aborted":
        producer.begin_transaction()
        side.write("table", [(f"{key:0100}", turn) for key in range(500)], producer)
        (producer.abort_transaction if turn == "aborted" else producer.commit_transaction)(TIMEOUT)
    cluster.transactions_end()
    tiers.await_remote(cluster, "table")
    wait_for("compaction", lambda: side.values("table") == ["new"] * 500)

    cluster.run("cluster", "alter", "--config=remote.log.upload.interval.ms=0")
    alter(cluster, "table", {"local.retention.ms": -1})
    side.write("table", [(f"{key:0100}", None) for key in range(499)])
    wait_for("the values to go", lambda: side.values("table", True) == ["new"] + [None] * 499)
    cluster.run("cluster", "alter", "--delete-config=remote.log.upload.interval.ms")
    alter(cluster, "table", {"local.retention.ms": 0})
    wait_for("the tombstones to go", lambda: side.values("table", True) == ["new"])
    assert consume(cluster, "table", "--read-committed") == ["new"]
    objects = folder(cluster, "table")
    wait_for("few objects", lambda: len(list(objects.iterdir())) <= 8, detail=lambda: list(objects.iterdir()))


def test_a_consumer_passes_many_objects_that_compaction_has_emptied(cluster, side):
    """librdkafka reports MSG_SIZE_TOO_LARGE after ten responses that have only empty batches."""
    tiers.create(cluster, "emptied", cleanup_policy="compact", min_compaction_lag_ms=3_600_000)
    producer = side.producer(**{"batch.num.messages": 10})
    for turn in "old", "new":
        side.write("emptied", [(f"{key:0300}", turn) for key in range(2_000)], producer)
    tiers.await_remote(cluster, "emptied")
    alter(cluster, "emptied", {"min.compaction.lag.ms": 0})
    wait_for("compaction", lambda: consume(cluster, "emptied") == ["new"] * 2_000)
    assert side.values("emptied") == ["new"] * 2_000
    cluster.run("topic", "delete", "emptied")


def test_more_partitions_than_the_cache_holds_are_read_together(cluster, side):
    tiers.create(cluster, "wide", 60)
    values = [f"{it:0500}" for it in range(3_000)]
    side.write("wide", [(it[-4:], it) for it in values])
    tiers.await_remote(cluster, "wide")
    assert sorted(side.values("wide")) == values
    assert 0 < max(tiers.metric(cluster, "cache_bytes")) <= 65536
    cluster.run("topic", "delete", "wide")


def test_trims_and_retention_delete_objects_and_nothing_else(cluster, side):
    tiers.create(cluster, "short")
    values = write(side, "short", range(1_000))
    tiers.await_remote(cluster, "short")
    objects = folder(cluster, "short")
    (objects / "notes.txt").touch()
    (objects / f"{1:020}-{1:016}.segment").write_text("an upload that was never committed")
    side.trim("short", 105)
    assert side.values("short") == values[105:]
    alter(cluster, "short", {"retention.bytes": 20_000})
    wait_for("retention", lambda: side.range("short")[0] > 105)
    kept = side.values("short")
    assert 150 <= len(kept) <= 230 and kept == values[-len(kept):]
    alter(cluster, "short", {"retention.ms": 1})
    wait_for("the deletion", lambda: [it.name for it in objects.iterdir()] == ["notes.txt"])
    assert side.range("short") == (1_000, 1_000)


def test_stopping_uploads_keeps_the_objects_and_disabling_deletes_them(cluster, side):
    tiers.create(cluster, "ending")
    old = write(side, "ending", range(100))
    tiers.await_remote(cluster, "ending")
    objects = folder(cluster, "ending")
    alter(cluster, "ending", {"remote.log.copy.disable": "true", "local.retention.ms": -2})
    new = write(side, "ending", range(100, 200))
    assert side.values("ending") == old + new
    disabled = cluster.attempt("topic", "alter", "ending", "--config=remote.storage.enable=false",
                               "--config=remote.log.delete.on.disable=true")
    assert "will be deleted" in disabled.stderr
    wait_for("the deletion", lambda: not any(objects.iterdir()))
    assert side.values("ending") == new


def test_a_corrupt_object_is_named_and_not_served(cluster, side):
    tiers.create(cluster, "corrupt")
    side.write("corrupt", ["intact"])
    tiers.await_remote(cluster, "corrupt")
    [segment] = folder(cluster, "corrupt").glob("*.segment")
    original = segment.read_bytes()
    # The leader epoch, which the batch's own checksum does not cover.
    segment.write_bytes(original[:15] + b"\x07" + original[16:])
    with side.consumer(**{"auto.offset.reset": "latest"}) as consumer:
        consumer.assign([TopicPartition("corrupt", 0, 0)])
        wait_for("a warning", lambda: f"{segment.name} is corrupt" in cluster.attempt("cluster", "health").stdout)
        assert consumer.poll(0) is None
        segment.write_bytes(original)
        assert consumer.poll(TIMEOUT).value() == b"intact"


def test_an_empty_disk_continues_behind_the_uploaded_records(cluster, side):
    tiers.create(cluster, "single", 1, "--replication-factor", "1", unclean_leader_election_enable="true")
    values = write(side, "single", range(100))
    tiers.await_remote(cluster, "single")
    node = cluster.kill(cluster.leading_broker("single"))
    shutil.rmtree(Path(node["data_dir"]))
    cluster.restart(node)
    cluster.healthy()
    side = Side(cluster.bootstrap)
    assert side.write("single", ["next"]) == [100]
    assert side.values("single") == [*values, "next"]


def test_the_history_replays_uploads_and_does_not_list_them(cluster):
    tiers.create(cluster, "remembered")
    cluster.produce("remembered", ["x"])
    tiers.await_remote(cluster, "remembered")
    cluster.run("topic", "create", "afterwards")
    wait_for("the past", lambda: "afterwards" in cluster.attempt(
        "metadata", "at", datetime.now(UTC).isoformat(), "-o", "json").stdout, 20)
    assert "TierChanged" not in cluster.run("metadata", "history", "-o", "json")


def test_a_timestamp_in_the_future_keeps_nothing_on_the_disks(cluster, side):
    tiers.create(cluster, "future")
    side.write("future", ["x"], timestamp=int(time.time() + 3_000) * 1000)
    tiers.await_remote(cluster, "future", 20)
    assert side.values("future") == ["x"]
    assert (cluster.data_dir / "objects").stat().st_mode & 0o077 == 0


def test_a_broker_with_another_store_uploads_nothing(start_cluster):
    cluster = start_cluster("--nodes", "3", "--base-port", str(free_ports(6)[0]))

    def restart_with(url):
        cluster.set_config(cluster.node(3), "url", f'"{url}"')
        cluster.restart_broker(cluster.kill(3))

    restart_with("file://../elsewhere")
    tiers.create(cluster, "t", 3, "--replication-factor", "1")
    for partition in "012":
        cluster.produce("t", [partition], "--partition", partition)
    wait_for("a warning", lambda: "nothing is uploaded" in cluster.attempt("cluster", "health").stdout, 30)
    assert not any((cluster.data_dir / "elsewhere").rglob("*.segment"))
    restart_with("file://../objects")
    tiers.await_remote(cluster, "t")
    assert sorted(consume(cluster, "t")) == list("012")
