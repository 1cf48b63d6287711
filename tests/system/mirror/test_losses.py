"""Mirrors between two Ottla clusters, whose copies lack something of their source."""

import json
import subprocess
import time

import pytest
from harness import free_ports, tiers, wait_for
from mirror.source import TIMEOUT, Mirror, Side

COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0"}


@pytest.fixture(scope="module")
def clusters(start_module_cluster):
    old, new = (start_module_cluster("--nodes", "1", "--base-port", str(free_ports(2)[0])) for _ in range(2))
    old.reconfigure_brokers({"compaction_check_interval_ms": 200})
    return old, new


def test_a_marker_that_was_compacted_away_stops_the_copy_even_with_accept_loss(clusters):
    source = Side(clusters[0].bootstrap)
    source.create("balances", configs=COMPACTED)
    producer = source.producer("bank")
    producer.begin_transaction()
    source.write("balances", [("alice", "aborted")], producer)
    mirror = Mirror(clusters[1], "bank").create("--source", source.bootstrap, "--topics", "balances")
    mirror.catch_up(source, "balances")
    mirror.run("pause")
    wait_for("the pause", lambda: mirror.topic("balances")["state"] == "paused")
    producer.abort_transaction(TIMEOUT)

    def compact():
        """Waits for a pass that begins after this call."""
        def commit():
            producer.begin_transaction()
            [offset] = source.write("balances", [("carol", "1")], producer)
            producer.commit_transaction(TIMEOUT)
            return offset

        offset = commit()
        wait_for("compaction", lambda: commit() and source.read("balances")[0][1] > offset)

    # One pass each removes the record, dates the marker, and removes the marker.
    for _ in range(3):
        compact()
    for options in [], ["--accept-loss"]:
        mirror.run("resume", *options)
        assert "compacted away the transaction" in mirror.stops("balances")
    assert "--accept-loss" in " ".join(mirror.run("failover", "--all", "--yes")["warnings"])
    assert mirror.here.values("balances", True) == []


def test_a_group_behind_the_copy_starts_at_its_first_record_and_is_named(clusters):
    source = Side(clusters[0].bootstrap)
    source.create("recent")
    tiers.create(clusters[0], "remote")
    for age in 3 * 3_600, 0:
        source.write("recent", range(100), timestamp=int(time.time() - age) * 1_000)
    source.commit("laggard", "recent", 50)
    options = ["--source", source.bootstrap, "--topics", "recent,remote", "--since", "-2h"]
    recent, remote = json.loads(clusters[1].run("mirror", "check", *options, "-o", "json"))["topics"]
    assert (recent["records"], remote["bytes"]) == (100, None)
    mirror = Mirror(clusters[1], "recent").create(*options)
    mirror.catch_up(source, "recent")
    mirror.wait("the offset", lambda: mirror.here.committed("laggard", "recent").offset == 100)
    assert "laggard" in mirror.run("verify")["notes"][0]
    # These topics have not stopped, so they accept no loss.
    mirror.run("resume", "--accept-loss")
    warnings = " ".join(mirror.run("promote", "--all")["warnings"])
    assert "laggard" in warnings and "--accept-loss" not in warnings


def test_the_ways_back_find_a_promotion_that_has_left_the_disks(clusters):
    source = Side(clusters[0].bootstrap)
    source.create("back")
    source.write("back", ["common"])
    mirror = Mirror(clusters[1], "back").create("--source", source.bootstrap, "--topics", "back")
    assert "no promoted topic" in mirror.refused("copy-back", "--all")
    mirror.run("promote", "--all")
    source.write("back", ["left behind"])
    clusters[1].run("topic", "alter", "back", "--config=remote.storage.enable=true", "--config=local.retention.ms=0")
    values = [f"{it:01000}" for it in range(2_000)]
    mirror.here.write("back", values)
    tiers.await_remote(clusters[1], "back")
    mirror.run("save-missing", "--all")
    assert mirror.here.values("back.missing") == ["left behind"]
    assert "from another producer" in mirror.refused("copy-back", "--all")
    assert mirror.run("copy-back", "--all")["topics"] == [{"name": "back", "records": 0}]
    assert source.values("back") == ["common", "left behind", *values]


@pytest.mark.parametrize("command", ["copy-back", "save-missing"])
def test_a_way_back_that_was_killed_loses_nothing(clusters, command):
    source, topic = Side(clusters[0].bootstrap), f"killed-{command}"
    source.create(topic)
    mirror = Mirror(clusters[1], topic).create("--source", source.bootstrap, "--topics", topic)
    mirror.run("promote", "--all")
    origin, target, copy = (mirror.here, source, topic) if command == "copy-back" else (source, mirror.here, f"{topic}.missing")
    values = [f"{it:01000}" for it in range(30_000)]
    origin.write(topic, values)
    # The quota keeps the command running until it is killed.
    quota = ["--default-client-id"]
    clusters[1].run("quota", "set", *quota, "--producer-byte-rate=100000", "--consumer-byte-rate=1000000")
    with subprocess.Popen(clusters[1].command("mirror", command, topic, "--all")) as process:
        try:
            wait_for("the first records", lambda: target.partitions(copy) and target.range(copy)[1] > 0)
        finally:
            process.kill()
    assert process.returncode == -9
    clusters[1].run("quota", "remove", *quota)
    # Exit code 3 reports a repeated batch.
    assert clusters[1].attempt("mirror", command, topic, "--all").returncode in (0, 3)
    assert list(dict.fromkeys(target.values(copy, True))) == values


def test_the_ways_back_name_what_stays_behind(clusters):
    source, new = Side(clusters[0].bootstrap), clusters[1]
    for topic in "left-a", "left-b":
        source.create(topic)
        source.write(topic, ["common"])
    source.commit("moved", "left-a", 0)
    mirror = Mirror(new, "left").create("--source", source.bootstrap, "--topics", "left-.")
    mirror.run("promote", "--all")
    mirror.run("pause")
    source.write("left-a", ["deleted", "undated"], timestamp=-1)
    source.commit("moved", "left-a", 3)
    assert "moved" in mirror.run("copy-back", "--all")["notes"][0] and source.committed("moved", "left-a").offset == 3
    source.trim("left-a", 2)
    source.create("left-c")
    new.run("topic", "delete", "left-b")
    new.run("topic", "create", "left-b")
    assert "left-b was deleted" in mirror.refused("copy-back", "--all")
    said = mirror.refused("save-missing", "--all")
    assert all(it in said for it in ("deleted the offsets 1 to 1", "left-b was deleted", "only the source has the topic left-c")), said
    assert mirror.here.values("left-a.missing") == ["undated"]


def test_a_mirror_with_small_fetches_does_not_wait_while_it_is_behind(clusters):
    """If each fetch waited for `fetch.min.bytes`, the local records alone would take five minutes."""
    source = Side(clusters[0].bootstrap)
    tiers.create(clusters[0], "small")
    producer = source.producer(**{"batch.num.messages": 1})
    source.write("small", range(150), producer)
    tiers.await_remote(clusters[0], "small")
    clusters[0].run("topic", "alter", "small", "--config=local.retention.ms=-2")
    source.write("small", range(150), producer)
    settings = tiers.options({"fetch.max.bytes": 1, "fetch.min.bytes": 100_000, "fetch.wait.max.ms": 2_000})
    Mirror(clusters[1], "small").create("--source", source.bootstrap, "--topics", "small", *settings).catch_up(source, "small")
