"""While any replica has an intact copy of a record, the record is not lost. Removed records leave every file."""

import json
import os
import shutil
import signal
import time
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import wait_for
from harness.storage import corrupt, files_with

pytestmark = pytest.mark.shape("--nodes", "3")

# Positions in the header of a batch. The lowest bit of a marker's sequence tells an abort from a commit.
CHECKSUM, TIMESTAMP, END_OF_SEQUENCE = 17, 34, 56


def values(tag, count=100):
    return [f"{tag}-{number:03}" for number in range(count)]


def consume(cluster, topic="orders", *options):
    return cluster.run("consume", topic, "--from-beginning", "--until-end", *options).split()


def health(cluster):
    return cluster.attempt("cluster", "health").stdout


def log_of(node):
    return Path(node["data_dir"], "broker/log")


def corrupt_batch(cluster, node, value, index, positions=(CHECKSUM, TIMESTAMP)):
    """Changes bits of a batch in the segment with this value. Returns the segment."""
    [segment] = files_with(log_of(node) / "partitions", value)
    batch = json.loads(cluster.local("log", "dump", segment, "-o", "json").splitlines()[index])
    corrupt(node, segment.read_bytes()[batch["position"]:][:batch["size"]], positions)
    return segment


@pytest.mark.smoke
@pytest.mark.shape("--controllers", "1", "--brokers", "3")
def test_a_broker_from_a_snapshot_truncates_no_intact_replica(cluster, directory):
    cluster.run("topic", "create", "orders", "--partitions", "1")
    cluster.produce("orders", values("early"))
    leader = cluster.node(cluster.leading_broker("orders"))
    os.kill(leader["pid"], signal.SIGSTOP)
    shutil.copytree(Path(leader["data_dir"], "broker"), directory / "snapshot")
    os.kill(leader["pid"], signal.SIGCONT)
    cluster.healthy()
    cluster.produce("orders", values("late"))
    for node in [*cluster.with_role("controller"), *cluster.with_role("broker")]:
        cluster.kill(node["id"])
    shutil.rmtree(Path(leader["data_dir"], "broker"))
    shutil.move(directory / "snapshot", Path(leader["data_dir"], "broker"))
    first, last = (it for it in cluster.with_role("broker") if it != leader)
    cluster.restart(*cluster.with_role("controller"))
    # The broker that registers last stays the only one in the ISR.
    for node in first, last, leader:
        log = cluster.data_dir / f"restarted-{node['id']}.log"
        cluster.restart(node)
        wait_for("its registration", lambda log=log: "registered controller=" in log.read_text())
    cluster.healthy()
    assert consume(cluster) == values("early") + values("late")


@pytest.mark.shape("--controllers", "1", "--brokers", "3")
def test_records_of_the_last_second_are_kept_from_two_snapshots_that_took_writes(cluster, directory):
    cluster.run("topic", "create", "orders", "--partitions", "1")
    cluster.produce("orders", values("early"))
    intact, *restored = cluster.with_role("broker")
    for node in restored:
        os.kill(node["pid"], signal.SIGSTOP)
        shutil.copytree(Path(node["data_dir"], "broker"), directory / f"snapshot-{node['id']}")
        os.kill(node["pid"], signal.SIGCONT)
    cluster.healthy()
    saved = Path(intact["data_dir"], "broker/high-watermarks")
    wait_for("a saved high watermark", saved.exists)
    cluster.produce("orders", values("late"))
    time.sleep(1)
    for node in [*cluster.with_role("controller"), *cluster.with_role("broker")]:
        cluster.kill(node["id"])
    cluster.restart(*cluster.with_role("controller"))
    for node in restored:
        shutil.rmtree(Path(node["data_dir"], "broker"))
        shutil.move(directory / f"snapshot-{node['id']}", Path(node["data_dir"], "broker"))
        cluster.restart(node)
    cluster.produce("orders", values("other"))
    cluster.restart(intact)
    wait_for("the report", lambda: "offsets 100 to 199 of orders-0" in health(cluster))
    cluster.run("topic", "create", "rescued", "--partitions", "1")
    [folder] = (log_of(intact) / "quarantine").iterdir()
    cluster.run("log", "export", folder, "--topic", "rescued")
    assert consume(cluster, "rescued") == values("late")


@pytest.mark.smoke
def test_three_replicas_with_different_corrupt_batches_become_whole(cluster):
    cluster.run("topic", "create", "orders", "--partitions", "1")
    batches = [values(f"batch{node['id']}") for node in cluster.nodes]
    for batch in batches:
        cluster.produce("orders", batch)
    for node in cluster.nodes:
        cluster.stop_node(node["id"])
    for node, batch in zip(cluster.nodes, batches, strict=True):
        corrupt(node, batch[50].encode())
        cluster.restart(node)
    assert consume(cluster) == [value for batch in batches for value in batch]
    for node, batch in zip(cluster.nodes, batches, strict=True):
        wait_for("the repair", lambda node=node, value=batch[50]: files_with(log_of(node) / "partitions", value.encode()), 60)
    cluster.healthy()


@pytest.mark.shape("--nodes", "1")
def test_a_log_that_is_deleted_under_a_running_broker_loses_no_record(cluster):
    cluster.run("topic", "create", "orders", "--partitions", "1")
    partitions = log_of(cluster.node(1)) / "partitions"
    cluster.produce("orders", values("early"))
    [segment] = wait_for("the segment", lambda: files_with(partitions, b"early-050"))
    shutil.rmtree(segment.parent)
    cluster.produce("orders", values("late"))
    wait_for("the repair", lambda: files_with(partitions, b"early-050"), 30)
    cluster.stop_node(1)
    cluster.restart(cluster.node(1))
    cluster.healthy()
    assert consume(cluster) == values("early") + values("late")


def test_a_broker_that_is_wiped_during_an_outage_takes_no_partition_offline(cluster):
    cluster.run("topic", "create", "orders", "--partitions", "3", "--config", "min.insync.replicas=1")
    cluster.produce("orders", values("early"))
    cluster.healthy()
    wiped, *intact = cluster.nodes
    for node in cluster.nodes:
        os.kill(node["pid"], signal.SIGSTOP)
    for node in cluster.nodes:
        cluster.kill(node["id"])
    shutil.rmtree(Path(wiped["data_dir"], "broker"))
    for node in intact:
        cluster.restart(node)
    wait_for("two brokers", lambda: "2 of 3" in health(cluster))
    cluster.restart(wiped)
    cluster.healthy()
    assert sorted(consume(cluster)) == values("early")


@pytest.mark.shape("--nodes", "1")
def test_a_stop_right_after_the_first_record_saves_the_producer_state(cluster):
    cluster.run("topic", "create", "orders", "--partitions", "1")
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    producer.produce("orders", "first")
    assert producer.flush(30) == 0
    cluster.stop_node(1)
    assert list(log_of(cluster.node(1)).glob("partitions/*/*.producers"))


@pytest.mark.shape("--nodes", "1")
def test_a_lost_abort_marker_hides_no_later_transaction(cluster):
    cluster.run("topic", "create", "orders", "--partitions", "1")
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "writer"})
    producer.init_transactions(60)
    for value, end in ("aborted", producer.abort_transaction), ("committed", producer.commit_transaction):
        producer.begin_transaction()
        producer.produce("orders", value)
        assert producer.flush(30) == 0
        end(60)
    cluster.transactions_end()
    node = cluster.node(1)
    cluster.stop_node(1)
    corrupt_batch(cluster, node, b"aborted", 1)
    cluster.restart_broker(node)
    assert consume(cluster, "orders", "--read-committed") == ["committed"]
    cluster.healthy()


@pytest.mark.shape("--nodes", "1")
def test_a_lost_commit_marker_aborts_nothing_when_the_producer_state_is_rebuilt(cluster):
    cluster.run("topic", "create", "orders", "--partitions", "1")
    other, writer = (Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": it}) for it in ("other", "writer"))

    def begin(producer, value):
        producer.begin_transaction()
        producer.produce("orders", value)
        assert producer.flush(30) == 0

    for producer in other, writer:
        producer.init_transactions(60)
    begin(other, "beside")
    begin(writer, "committed")
    writer.commit_transaction(60)
    begin(writer, "aborted")
    writer.abort_transaction(60)
    other.commit_transaction(60)
    cluster.transactions_end()
    node = cluster.node(1)
    cluster.stop_node(1)
    segment = corrupt_batch(cluster, node, b"committed", 2)
    for _ in range(2):
        cluster.restart_broker(node)
        assert consume(cluster, "orders", "--read-committed") == ["beside", "committed"]
        cluster.stop_node(1)
        for state in segment.parent.glob("*.producers"):
            state.unlink()


@pytest.mark.shape("--nodes", "1")
@pytest.mark.parametrize(("is_first_committed", "position"), [(False, END_OF_SEQUENCE), (True, CHECKSUM)])
def test_a_transaction_whose_outcome_is_lost_is_reported_and_merges_with_no_other(cluster, is_first_committed, position):
    cluster.run("topic", "create", "orders", "--partitions", "1")
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "writer"})
    producer.init_transactions(60)
    for value, is_committed in ("unknown", is_first_committed), ("committed", True):
        producer.begin_transaction()
        producer.produce("orders", value)
        assert producer.flush(30) == 0
        (producer.commit_transaction if is_committed else producer.abort_transaction)(60)
    cluster.transactions_end()
    node = cluster.node(1)
    cluster.stop_node(1)
    for state in corrupt_batch(cluster, node, b"unknown", 1, (position, TIMESTAMP)).parent.glob("*.producers"):
        state.unlink()
    cluster.restart_broker(node)
    assert consume(cluster, "orders", "--read-committed") == ["committed"]
    assert "records are lost: offsets 0 to 1 of orders-0" in health(cluster)
    cluster.kill(1)
    cluster.restart_broker(node)
    assert consume(cluster, "orders", "--read-committed") == ["committed"]


@pytest.mark.shape("--nodes", "1")
@pytest.mark.parametrize(("index", "position", "report"), [
    pytest.param(2, CHECKSUM, "records are lost: offsets 2 to 2 of orders-0", id="a record"),
    pytest.param(3, END_OF_SEQUENCE, " healthy", id="a marker"),
])
def test_one_wrong_bit_changes_no_outcome_when_the_producer_state_is_lost(cluster, index, position, report):
    cluster.run("topic", "create", "orders", "--partitions", "1")
    long, short = (Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": it}) for it in ("long", "short"))

    def write(producer, value):
        producer.produce("orders", value)
        assert producer.flush(30) == 0

    for producer in long, short:
        producer.init_transactions(60)
        producer.begin_transaction()
    write(long, "first")
    write(short, "aborted")
    write(short, "aborted too")
    short.abort_transaction(60)
    short.begin_transaction()
    write(short, "second")
    write(long, "third")
    for producer in long, short:
        producer.commit_transaction(60)
    cluster.transactions_end()
    node = cluster.node(1)
    cluster.stop_node(1)
    for state in corrupt_batch(cluster, node, b"first", index, [position]).parent.glob("*.producers"):
        state.unlink()
    cluster.restart_broker(node)
    assert consume(cluster, "orders", "--read-committed") == ["first", "second", "third"]
    wait_for("the report", lambda: report in health(cluster), detail=lambda: health(cluster))
    cluster.kill(1)
    cluster.restart_broker(node)
    assert consume(cluster, "orders", "--read-committed") == ["first", "second", "third"]


@pytest.mark.shape("--nodes", "1")
def test_an_export_keeps_binary_values_tombstones_headers_and_timestamps(cluster):
    for topic in "orders", "rescued":
        cluster.run("topic", "create", topic, "--partitions", "1")
    now = int(time.time() * 1000)
    records = [(b"\xff\t\n", b"\0\0\1\x80", [("h", b"\xfe"), ("h", None)], now - 5), (b"null", None, None, now), (None, b"", None, now)]
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for key, value, headers, timestamp in records:
        producer.produce("orders", value, key, headers=headers, timestamp=timestamp)
    assert producer.flush(30) == 0
    node = cluster.node(1)
    cluster.stop_node(1)
    [segment] = files_with(log_of(node) / "partitions", records[0][1])
    folder = shutil.copytree(segment.parent, log_of(node) / f"quarantine/{segment.parent.name}.0")
    cluster.restart_broker(node)
    assert "--partition" in cluster.attempt("log", "export", folder, "--topic", "rescued", "-p", "1").stderr
    cluster.run("log", "export", folder, "--topic", "rescued")
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused"})
    consumer.assign([TopicPartition("rescued", 0, 0)])
    read = consumer.consume(len(records), 30)
    consumer.close()
    assert [(it.key(), it.value(), it.headers(), it.timestamp()[1]) for it in read] == records


@pytest.mark.shape("--nodes", "1")
def test_removed_records_leave_all_files_by_the_deadline_beside_a_busy_topic(cluster):
    node = cluster.node(1)
    cluster.stop_node(1)
    cluster.set_config(node, "erasure_deadline_ms", 6_000)
    cluster.restart_broker(node)
    for topic in "busy", "deleted", "trimmed":
        cluster.run("topic", "create", topic, "--partitions", "1")
    producer = Producer({"bootstrap.servers": cluster.bootstrap})

    def write(*topics):
        for topic in topics:
            producer.produce(topic, f"<{topic}>".encode() * 20_000)
        assert producer.flush(30) == 0

    for _ in range(150):
        write("busy", "deleted", "trimmed")
    cluster.produce("trimmed", ["kept"])
    cluster.run("topic", "delete", "deleted")
    cluster.run("topic", "trim", "trimmed", "--partition", "0", "--before-offset", "150")

    def are_erased():
        write("busy")
        return not files_with(node["data_dir"], b"<deleted>") and not files_with(node["data_dir"], b"<trimmed>")

    wait_for("the erasure", are_erased, 60)
    assert consume(cluster, "trimmed") == ["kept"]


@pytest.mark.shape("--controllers", "1", "--brokers", "2")
def test_erase_names_a_broker_that_it_could_not_reach(cluster):
    running, stopped = cluster.with_role("broker")
    cluster.stop_node(stopped["id"])
    wait_for("the fence", lambda: "fenced" in cluster.run("broker", "list", "-o", "json"))
    erased = cluster.attempt("cluster", "erase", "--timeout", "5s")
    assert (erased.returncode, erased.stdout.splitlines()) == (3, [
        f"broker {running['id']}: erased",
        f"broker {stopped['id']}: not erased: it is fenced; repeat this command when it has joined again",
    ])
