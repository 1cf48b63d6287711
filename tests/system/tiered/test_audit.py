"""An operator's mistakes with the bucket lose nothing that a disk has, and are never reported as a good backup."""

import json
import os
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka.admin import ConfigResource
from harness import tiers, wait_for
from harness.s3 import S3, SECRET, request
from mirror.source import TIMEOUT, Side
from oracle.codec import CONTROL, write_batch
from oracle.raw import call, fetch_batches
from tiered.test_directory import alter, consume, folder, write
from tiered.test_restore import drill, report, start_empty, wipe

QUICK = tiers.options({
    "remote.store.heartbeat.interval.ms": 500, "remote.log.object.bytes": "4KiB", "remote.log.delete.delay.ms": 0,
    "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1, "balancer.enable": "false"})


@pytest.fixture
def cluster(request, start_cluster):
    shape = request.node.get_closest_marker("shape")
    cluster = start_cluster(*shape.args if shape else ("--nodes", "1"))
    cluster.run("cluster", "alter", *QUICK)
    return cluster


def health(cluster):
    return cluster.attempt("cluster", "health").stdout


def warns(cluster, text):
    wait_for(f"the warning '{text}'", lambda: text in health(cluster), 60, 0.2, lambda: health(cluster))


def fails(cluster, code, *command):
    done = cluster.attempt(*command)
    assert done.returncode == code, done
    return done.stdout + done.stderr


def restart(cluster):
    cluster.restart_broker(cluster.kill(cluster.nodes[0]["id"]))


def restart_without_manifest(cluster):
    objects, node = folder(cluster, "t"), cluster.kill(cluster.nodes[0]["id"])
    for manifest in objects.glob("*.manifest"):
        manifest.unlink()
    cluster.restart_broker(node)


def flip(path):
    content = path.read_bytes()
    path.write_bytes(content[:15] + bytes([content[15] ^ 1]) + content[16:])


def files(bucket):
    return {it.relative_to(bucket) for it in bucket.rglob("*.*") if it.suffix != ".request"}


def drilled(cluster):
    return drill(cluster, "--store", f"file://{cluster.data_dir}/objects")


def test_vanished_objects_are_reported_and_uploaded_again(cluster):
    tiers.create(cluster, "t", local_retention_ms=-2)
    write(Side(cluster.bootstrap), "t", range(1_000))
    cluster.run("cluster", "backup", "--now")
    for kind, harm in ("segment", os.remove), ("segment", lambda it: os.truncate(it, 9)), ("page", flip), ("manifest", os.remove):
        for path in folder(cluster, "t").glob(f"*.{kind}"):
            harm(path)
        assert f".{kind} " in fails(cluster, 3, "cluster", "backup")
        assert "--allow-incomplete" in fails(cluster, 1, "topic", "restore", "t", "--as", "other")
        cluster.run("cluster", "backup", "--now")
    assert "read 1000 committed records" in drilled(cluster).stdout


def test_corruption_is_found_before_the_disk_is_freed_and_by_the_regular_audit(cluster):
    tiers.create(cluster, "t", local_retention_ms=-2)
    values = write(Side(cluster.bootstrap), "t", range(100))
    cluster.run("cluster", "backup", "--now")
    first, second, *_ = folder(cluster, "t").glob("*.segment")
    flip(first)
    cluster.run("cluster", "alter", "--config=remote.log.audit.interval.ms=1000")
    wait_for("the repair", lambda: tiers.metric(cluster, "repaired_objects_total") == [1])
    cluster.run("cluster", "alter", "--delete-config=remote.log.audit.interval.ms")
    restart(cluster)
    flip(second)
    cluster.run("topic", "alter", "t", "--config=local.retention.ms=0")
    tiers.await_remote(cluster, "t")
    assert consume(cluster, "t") == values


def test_a_lost_manifest_is_rebuilt_without_the_tail_of_a_point(cluster):
    side = Side(cluster.bootstrap)
    tiers.create(cluster, "t")
    values, producer = write(side, "t", range(1_000)), side.producer("open")
    producer.begin_transaction()
    side.write("t", ["committed-later"], producer)
    cluster.run("cluster", "backup", "--now")
    producer.commit_transaction()
    cluster.transactions_end()
    tiers.await_remote(cluster, "t")
    for path in [it for it in folder(cluster, "t").iterdir() if it.suffix != ".segment"]:
        path.unlink(missing_ok=True)
    restart(cluster)
    assert consume(cluster, "t", "--read-committed") == [*values, "committed-later"]
    cluster.run("cluster", "backup", "--now")


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_a_retry_is_recognised_although_the_manifest_is_lost(cluster, policy):
    def produce(producer):
        batch = write_batch(1, count=1, producer=producer, epoch=0, sequence=0)
        topic = {"Name": "t", "PartitionData": [{"Index": 0, "Records": batch}]}
        response = call(cluster.bootstrap, "Produce", 9, Acks=-1, TimeoutMs=30_000, TransactionalId=None, TopicData=[topic])
        return [it["BaseOffset"] for it in response["Responses"][0]["PartitionResponses"] if it["BaseOffset"] >= 0]

    def offsets():
        return [wait_for("the write", lambda it=it: produce(it))[0] for it in range(3)]

    tiers.create(cluster, "t", retention_ms=-1, cleanup_policy=policy, max_compaction_lag_ms=1)
    assert offsets() == [0, 1, 2]
    tiers.await_remote(cluster, "t")
    wait_for("compaction", lambda: len(consume(cluster, "t")) == (1 if policy == "compact" else 3))
    restart_without_manifest(cluster)
    assert offsets() == [0, 1, 2]


@pytest.mark.parametrize(("other_key", "remaining", "markers"), [("a", ["4"], 0), ("b", ["2", "4"], 1)])
def test_a_transactional_producer_goes_on_after_compaction_and_a_lost_manifest(cluster, other_key, remaining, markers):
    def commit(value):
        producer.begin_transaction()
        side.write("t", [("a", value)], producer)
        producer.commit_transaction(TIMEOUT)

    def count_markers():
        batches = fetch_batches(cluster.bootstrap, "t", side.range("t")[1])
        return sum(bool(it["Flags"] & CONTROL) for it in batches)

    side = Side(cluster.bootstrap)
    tiers.create(cluster, "t", cleanup_policy="compact", delete_retention_ms=0, max_compaction_lag_ms=1,
                 remote_storage_enable="false")
    producer = side.producer("writer")
    commit("1")
    commit("2")
    cluster.transactions_end()
    wait_for("compaction on the disk to empty the first batch", lambda: side.values("t") == ["2"])
    alter(cluster, "t", {"remote.storage.enable": "true"})
    tiers.await_remote(cluster, "t")
    # The first of these batches leaves a gap.
    without_id = side.producer(**{"enable.idempotence": False})
    for value in "34":
        side.write("t", [(other_key, value)], without_id)
    tiers.await_remote(cluster, "t")
    wait_for("compaction", lambda: side.values("t") == remaining and count_markers() == markers)
    restart_without_manifest(cluster)
    wait_for("a new manifest", lambda: any(folder(cluster, "t").glob("*.manifest")))
    commit("5")
    assert side.values("t", committed=True)[-1] == "5"


@pytest.mark.shape("--controllers", "1", "--brokers", "2")
def test_a_copy_of_the_bucket_and_an_offline_partition(cluster):
    one, other = cluster.with_role("broker")
    for topic, node in ("one", one), ("other", other):
        cluster.run("topic", "create", topic, "--replica-assignment", str(node["id"]),
                    "--config=remote.storage.enable=true", "--config=local.retention.ms=0")
    cluster.run("cluster", "backup", "--now")
    cluster.kill(other["id"])
    cluster.produce("one", ["x"])
    assert "other: partition 0 was offline" in fails(cluster, 3, "cluster", "backup", "--now")
    cluster.run("topic", "restore", "one", "--as", "proof", "--dry-run")
    warns(cluster, "the backup lacks records of other")

    copy = cluster.data_dir / "copy"
    cluster.kill(one["id"])
    before = files(shutil.copytree(cluster.data_dir / "objects", copy))
    cluster.restart_broker(one)
    wait_for("the owner", lambda: files(cluster.data_dir / "objects") - before)
    cluster.set_config(other, "url", '"file://../copy"')
    cluster.restart_broker(other)
    cluster.produce("other", ["y"])
    warns(cluster, "an outdated copy")
    assert "an outdated copy" in fails(cluster, 1, "cluster", "backup", "--now", "--timeout", "3s")
    assert files(copy) == before and tiers.offsets(cluster, "other", "earliest-local") == [0]


def test_a_clone_changes_no_object(cluster, directory):
    """The clone takes the original's place, so that nothing else changes the bucket."""
    node, bucket = cluster.nodes[0], cluster.data_dir / "objects"
    tiers.create(cluster, "t")
    cluster.run("cluster", "backup", "--now")
    cluster.stop_node(node["id"])
    shutil.copytree(node["data_dir"], directory / "snapshot")
    cluster.restart_broker(node)
    cluster.produce("t", ["production"])
    tiers.await_remote(cluster, "t")
    wipe(cluster)
    shutil.move(directory / "snapshot", node["data_dir"])
    before = files(bucket)
    cluster.restart_broker(node)
    cluster.produce("t", ["staging"])
    warns(cluster, "this cluster is a clone")
    cluster.run("topic", "delete", "t")
    assert "is a clone" in fails(cluster, 1, "cluster", "backup", "--now", "--timeout", "5s")
    assert files(bucket) == before and tiers.metric(cluster, "writes_blocked") == [1]


def test_one_setting_backs_up_all_topics_and_leaves_their_records_on_the_disks(cluster):
    side = Side(cluster.bootstrap)
    tiers.create(cluster, "tiered")
    side.create("plain", configs={"local.retention.ms": "0"})
    values = write(side, "plain", range(100))
    assert "plain: not tiered" in fails(cluster, 3, "cluster", "backup", "--now")
    warns(cluster, "the backup lacks records of plain")
    assert drilled(cluster).returncode == 3
    cluster.run("cluster", "alter", "--config=remote.backup.enable=true")
    assert "not before the next point" in cluster.run("cluster", "backup")
    side.create("scratch", configs={"remote.backup.enable": "false"})
    cluster.run("cluster", "backup", "--now")
    side.trim("plain", 25)
    cluster.run("cluster", "backup", "--now")
    assert "backup" not in health(cluster) and tiers.offsets(cluster, "plain", "earliest-local") == [25]
    refusal = fails(cluster, 1, "topic", "restore", "plain")
    assert "exists" in refusal and "delete" not in refusal, "the backup may lack the topic's records"
    assert "was not backed up" in fails(cluster, 1, "topic", "restore", "scratch", "--as", "x")

    # The restored topic outlives its origin, and the point.
    origin = folder(cluster, "plain")
    cluster.run("topic", "delete", "plain")
    cluster.run("cluster", "backup", "--now")
    cluster.run("topic", "restore", "plain")
    cluster.run("cluster", "alter", "--config=remote.restore.point.retention.ms=0", "--config=remote.restore.point.max.age.ms=2000")
    wait_for("the end of the origin", lambda: not any(origin.iterdir()))
    assert consume(cluster, "plain") == values[25:]


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_the_default_of_tiering_refuses_no_ordinary_program(cluster):
    cluster.run("cluster", "alter", "--config=default.remote.storage.enable=true", "--config=log.local.retention.ms=1d")
    side = Side(cluster.bootstrap)
    side.create("t", configs={"retention.ms": "3600000"})
    side.call("alter_configs", [ConfigResource("topic", "t", set_config={"retention.ms": "60000"})])
    said = fails(cluster, 0, "topic", "alter", "t", "--delete-config=remote.storage.enable")
    assert "stays tiered" in said and "will be deleted" not in said
    cluster.run("cluster", "backup", "--now")
    assert "must not be above" in fails(cluster, 1, "topic", "alter", "t", "--config=local.retention.ms=1d")


def test_a_restore_says_only_what_it_has_done(cluster):
    tiers.create(cluster, "t")
    cluster.produce("t", ["x"])
    cluster.run("cluster", "alter", "--config=default.replication.factor=3")
    cluster.run("cluster", "backup", "--now")
    [segment] = folder(cluster, "t").glob("*.segment")
    wipe(cluster)
    config = Path(cluster.nodes[0]["config"])
    config.write_text(config.read_text().replace("read_only = false\n", "").replace("[tiered_storage]", "[tiered_storage]\nread_only = true"))
    start_empty(cluster)
    hidden = segment.rename(segment.with_suffix(".hidden"))
    assert segment.name in fails(cluster, 3, "cluster", "restore", "--dry-run")
    hidden.rename(segment)
    assert "default.replication.factor=3 is not restored" in report(cluster, "cluster", "restore")["notes"][0]
    assert cluster.run("cluster", "restore").startswith("nothing was changed")
    warns(cluster, "read_only is set")
    assert "read_only" in json.loads(fails(cluster, 3, "cluster", "backup", "-o", "json"))["problems"][0]
    cluster.run("topic", "create", "new")
    cluster.run("topic", "delete", "t")
    assert "ottla topic restore" in fails(cluster, 1, "cluster", "restore")


def test_a_restored_topic_has_its_origin_repaired_and_vanished_points_are_a_warning(cluster):
    for _ in range(2):
        cluster.run("topic", "delete", "t", "--if-exists")
        cluster.run("topic", "create", "t", "--config=remote.backup.enable=true")
        cluster.produce("t", ["x"])
        cluster.run("cluster", "backup", "--now")
    flip(next(folder(cluster, "t").glob("*.segment")))
    assert "an earlier topic of this name" in cluster.run("topic", "restore", "t", "--as", "second")
    wait_for("the repair", lambda: tiers.metric(cluster, "repaired_objects_total") == [1])
    shutil.rmtree(cluster.data_dir / "objects/restore-points")
    warns(cluster, "the newest restore point")


@pytest.mark.shape("--controllers", "1", "--brokers", "1")
def test_a_backup_begins_anew_after_an_unclean_election_and_keeps_the_earlier_point(cluster):
    cluster.run("topic", "create", "t", "--config=remote.backup.enable=true", "--config=unclean.leader.election.enable=true")
    cluster.produce("t", ["a", "b"])
    earlier = report(cluster, "cluster", "backup", "--now")
    node = cluster.kill(cluster.leading_broker("t"))
    shutil.rmtree(node["data_dir"])
    cluster.restart(node)
    cluster.healthy()
    cluster.produce("t", ["c"])
    cluster.run("cluster", "backup", "--now")
    cluster.run("topic", "restore", "t", "--as", "after")
    cluster.run("topic", "restore", "t", "--as", "before", "--from", earlier["id"])
    assert [consume(cluster, it) for it in ("before", "after")] == [["a", "b"], ["c"]]


def test_a_corrupt_object_under_a_lost_manifest_is_named_and_the_rest_is_saved(cluster):
    tiers.create(cluster, "t")
    for value in "ab":
        cluster.produce("t", [value])
        tiers.await_remote(cluster, "t")
    objects = folder(cluster, "t")
    node = cluster.kill(cluster.nodes[0]["id"])
    flip(min(objects.glob("*.segment")))
    for manifest in objects.glob("*.manifest"):
        manifest.unlink()
    cluster.restart_broker(node)
    warns(cluster, "--before-offset 1`")
    cluster.run("topic", "trim", "t", "--partition", "0", "--before-offset", "1")
    assert consume(cluster, "t") == ["b"]


def test_rotated_credentials_need_no_restart(cluster, directory, monkeypatch):
    s3, options = cluster.enter_context(S3(directory)).start(), directory / "s3.properties"
    # The file's endpoint wins over the environment's, which leads to the proxy.
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", f"http://127.0.0.1:{s3.port}")
    s3.attach(cluster, s3.direct_port)
    valid = options.read_text()
    options.write_text(valid.replace(SECRET, "expired"))
    tiers.create(cluster, "t")
    warns(cluster, "SignatureDoesNotMatch")
    cluster.produce("t", ["x"])
    options.write_text(valid)
    tiers.await_remote(cluster, "t")
    assert not s3.counts


@pytest.fixture
def uploaded(cluster, directory):
    """A store, and the two segments of a topic that is also on the disk."""
    with S3(directory) as s3:
        s3.start().attach(cluster)
        s3.delay = 0
        tiers.create(cluster, "t", local_retention_ms=-2)
        write(Side(cluster.bootstrap), "t", range(50))
        cluster.run("cluster", "backup", "--now")
        segments = [it for it in s3.paths() if it.endswith(".segment")]
        assert len(segments) == 2
        yield s3, segments


def test_a_repair_reads_its_upload_back(cluster, uploaded):
    (s3, segments), lost = uploaded, []

    def lose_the_first_upload(method, path):
        if method == "PUT" and path.endswith(".segment") and not lost:
            lost.append(request(s3.direct_port, "DELETE", path))

    s3.before_response = lose_the_first_upload
    request(s3.direct_port, "DELETE", segments[0])
    cluster.run("cluster", "backup", "--now")
    assert lost and tiers.metric(cluster, "repaired_objects_total") == [1]


def test_a_repair_that_local_retention_overtakes_hides_no_loss(cluster, uploaded):
    s3, segments = uploaded
    gates, held = {"GET": threading.Event(), "PUT": threading.Event()}, set()

    def hold(method, path):
        if method in gates and path.endswith(".segment"):
            held.add(path)
            gates[method].wait(60)

    s3.before_response = hold
    cluster.run("topic", "alter", "t", "--config=local.retention.ms=0")
    wait_for("local retention's downloads", lambda: held == set(segments))
    for path in segments:
        request(s3.direct_port, "DELETE", path)
    with ThreadPoolExecutor() as pool:
        pool.submit(cluster.attempt, "cluster", "backup", "--now")
        wait_for("the repair's first upload", lambda: held > set(segments))
        gates["GET"].set()
        tiers.await_remote(cluster, "t")
        gates["PUT"].set()
    warns(cluster, "and the disks lack its records")
