"""Share groups with Apache's Java client, confluent-kafka and gRPC."""

import contextlib
import json
import os
import signal
import time
import urllib.request

import pytest
from clients import logins
from confluent_kafka.admin import NewPartitions
from harness import pause, tiers, wait_for
from mirror.source import Side
from share.queues import (
    ACCEPT,
    DEAD_LETTERS,
    LONG_MS,
    REJECT,
    RELEASE,
    RENEW,
    TIMEOUT,
    Grpc,
    Java,
    JavaError,
    Job,
    Jvm,
    Librdkafka,
    Queue,
    configure,
    driver_command,
    share_pb,
)
from tiered.test_restore import start_empty, wipe

all_clients = pytest.mark.parametrize("client", [Java, Librdkafka, Grpc])
IMPLICIT = {"share.acknowledgement.mode": "implicit"}


def prepare(_):
    driver_command()


@pytest.fixture(scope="module")
def jvm():
    with Jvm() as started:
        yield started


@pytest.fixture(scope="module")
def cluster(start_module_cluster):
    cluster = start_module_cluster("--nodes", "3")
    cluster.reconfigure_brokers({"compaction_check_interval_ms": 100})
    return configure(cluster)


@pytest.fixture(scope="module")
def side(cluster):
    return Side(cluster.bootstrap)


@pytest.fixture
def new_queue(side, jvm):
    with contextlib.ExitStack() as stack:
        yield lambda **options: stack.enter_context(Queue(side, jvm, **options))


@pytest.fixture
def queue(new_queue):
    return new_queue()


def jobs(offsets, deliveries=1, partition=0):
    """Jobs whose values are their offsets."""
    return [Job(partition, it, str(it), deliveries) for it in offsets]


@pytest.mark.parametrize("client", [Java, Librdkafka])
def test_the_next_poll_or_commit_accepts_implicitly(queue, client):
    consumer = queue.join(client, **IMPLICIT)
    queue.write(range(5))
    assert consumer.receive() == jobs(range(5))
    queue.reaches((0, 5))
    queue.write(range(5, 8))
    assert consumer.receive() == jobs(range(5, 8))
    queue.reaches((5, 3))
    assert consumer.acknowledge([]) == []
    assert queue.offsets() == [(8, 0)]


@all_clients
def test_only_a_released_record_returns_and_only_up_to_the_delivery_limit(new_queue, client):
    queue = new_queue(group={"share.delivery.count.limit": 3})
    queue.write(range(4))
    consumer = queue.join(client)
    assert consumer.answer(consumer.receive(), ACCEPT, RELEASE, REJECT, ACCEPT) == jobs(range(4))
    assert queue.offsets() == [(1, 1)]
    assert consumer.work(2, RELEASE) == jobs([1], 2) + jobs([1], 3)
    queue.reaches((4, 0))
    queue.write([4])
    assert consumer.work(1) == jobs([4])


@all_clients
def test_an_expired_lock_passes_the_record_on(new_queue, client):
    queue = new_queue(group={"share.record.lock.duration.ms": 1000})
    slow = queue.join(client)
    queue.write([0])
    held = slow.receive()
    queue.configure({"share.record.lock.duration.ms": LONG_MS})
    other = queue.join(client)
    assert other.receive() == jobs([0], 2)
    assert slow.acknowledge([(held[0], ACCEPT)]) == ["INVALID_RECORD_STATE"]
    other.answer(held, ACCEPT)
    assert queue.offsets() == [(1, 0)]


@pytest.mark.parametrize("client", [Java, Grpc])
def test_a_renewed_lock_outlasts_its_duration(new_queue, client):
    queue = new_queue(group={"share.record.lock.duration.ms": 2000})
    queue.write([0])
    slow = queue.join(client)
    held, end = slow.receive(), time.monotonic() + 2.5
    other = queue.join(Librdkafka)
    while time.monotonic() < end:
        slow.answer(held, RENEW)
        assert other.poll() == []
        # Java's poll returns a renewed record again.
        assert client is Grpc or slow.receive() == held
    slow.answer(held, ACCEPT)
    assert queue.offsets() == [(1, 0)]


@all_clients
def test_close_releases_records_and_leaves_the_group(queue, client):
    queue.write(range(3))
    first = queue.join(client)
    first.answer(first.receive()[:1], ACCEPT)
    queue.leave(first)
    wait_for("an empty group", lambda: queue.admin("list") == ["Empty"], TIMEOUT)
    assert queue.join(client).work(2) == jobs([1, 2], 2)


def test_the_records_of_a_killed_consumer_return_before_their_locks_expire(queue):
    queue.write(range(3))
    with Jvm() as doomed:
        assert Java(queue, doomed).receive() == jobs(range(3))
    assert queue.join(Java).work(3) == jobs(range(3), 2)


@pytest.mark.parametrize(("mode", "size"), [("batch_optimized", 10), ("record_limit", 4)])
def test_the_acquire_mode_decides_whether_a_batch_is_split(queue, mode, size):
    queue.write(range(10))
    queue.write(range(10, 20))
    first = queue.join(Java, **{"share.acquire.mode": mode, "max.poll.records": 4})
    assert first.receive() == jobs(range(size))
    assert queue.join(Java).work(20 - size) == jobs(range(size, 20))


def test_a_group_begins_at_the_latest_offset_if_told_so(new_queue):
    queue = new_queue(group={"share.auto.offset.reset": "latest"})
    queue.write(range(3))
    consumer = queue.join(Java)
    wait_for("a start offset", lambda: consumer.poll() or queue.offsets() == [(3, 0)], TIMEOUT, 0)
    queue.write([3])
    assert consumer.work(1) == jobs([3])


@all_clients
def test_read_committed_hides_open_and_aborted_transactions(new_queue, client):
    queue = new_queue(group={"share.isolation.level": "read_committed"})
    producer, consumer = queue.side.producer(queue.name), queue.join(client)
    queue.write([0])
    producer.begin_transaction()
    queue.side.write(queue.name, ["aborted"], producer)
    queue.write([2])
    assert consumer.work(1) == jobs([0])
    assert consumer.poll() == []
    producer.abort_transaction(TIMEOUT)
    producer.begin_transaction()
    queue.side.write(queue.name, [4], producer)
    producer.commit_transaction(TIMEOUT)
    assert consumer.work(2) == jobs([2, 4])
    wait_for("the last marker to be passed", lambda: consumer.poll() or queue.offsets() == [(6, 0)], TIMEOUT, 0)
    assert queue.offsets() == [(6, 0)]


def test_admin_describes_resets_and_deletes_a_group(queue):
    queue.write(range(5))
    consumer = queue.join(Java)
    consumer.work(5)
    assert queue.admin("list") == ["Stable"]
    assert queue.admin("describe") == {consumer.name: [0]}
    for call in ("alter-offset", (queue.name, 2)), ("delete-offsets", queue.name), ("delete",):
        with pytest.raises(JavaError, match="GroupNotEmptyException"):
            queue.admin(*call)
    for call, expected in (("alter-offset", (queue.name, 2)), range(2, 5)), (("delete-offsets", queue.name), range(5)):
        queue.leave(consumer)
        queue.admin(*call)
        consumer = queue.join(Java)
        assert consumer.work(len(expected)) == jobs(expected)
    queue.leave(consumer)
    queue.admin("delete")
    assert queue.admin("list") == []
    with pytest.raises(JavaError, match="GroupIdNotFoundException"):
        queue.admin("describe")


@pytest.mark.smoke
def test_grpc_and_kafka_clients_share_a_group(new_queue):
    queue = new_queue(partitions=2)
    for partition in range(2):
        queue.write(range(10), partition)
    ours = queue.join(Grpc, max_records=7)
    held = ours.receive()
    assert len(held) <= 7
    theirs = queue.join(Java)
    done = theirs.work(20 - len(held))
    assert sorted(held + done) == jobs(range(10)) + jobs(range(10), partition=1)
    assert queue.join(Grpc).acknowledge([(held[0], ACCEPT)]) == ["INVALID_RECORD_STATE"]
    ours.answer(held, RELEASE)
    assert theirs.work(len(held)) == sorted(it._replace(deliveries=2) for it in held)
    assert queue.offsets() == [(10, 0), (10, 0)]


@pytest.mark.parametrize(("client", "codec"), [(Java, "none"), (Java, "zstd"), (Librdkafka, "zstd"), (Grpc, "zstd")])
def test_gaps_of_compaction_are_finished(new_queue, client, codec):
    queue = new_queue(topic={"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"})
    # Gaps at the start, in the middle and at the end of a batch, and one of a whole batch.
    padding, offset = " " * 100, 0
    for keys in "xaxxbx", "xx", "cx", "z":
        queue.write([(key, f"{offset + it}{padding}") for it, key in enumerate(keys)], **{"compression.type": codec})
        offset += len(keys)
    kept = [Job(0, it, f"{it}{padding}", 1) for it in (1, 4, 8, 9, 10)]
    wait_for("compaction", lambda: queue.side.values(queue.name) == [it.value for it in kept], TIMEOUT)
    assert queue.join(client).work(len(kept)) == kept
    queue.reaches((11, 0))


def test_records_that_have_left_the_disks_are_delivered_and_redelivered(cluster, new_queue):
    queue = new_queue(topic={"remote.storage.enable": "true", "local.retention.ms": "0"})
    queue.write(range(100), **{"batch.num.messages": 10})
    tiers.await_remote(cluster, queue.name)
    consumer = queue.join(Librdkafka)
    released = consumer.answer(consumer.receive(), RELEASE)
    assert consumer.work(100) == jobs(range(len(released)), 2) + jobs(range(len(released), 100))
    assert queue.offsets() == [(100, 0)]


@pytest.mark.parametrize(("start", "answer", "left"), [
    (5, RELEASE, jobs(range(5, 10), 2) + jobs(range(10, 20))), (15, RELEASE, jobs(range(15, 20))),
    (15, ACCEPT, jobs(range(15, 20)))])
def test_a_trim_overtakes_held_records(queue, start, answer, left):
    queue.write(range(10))
    holder = queue.join(Java)
    held = holder.receive()
    queue.write(range(10, 20))
    queue.side.trim(queue.name, start)
    holder.answer(held, answer)
    assert holder.work(len(left)) == left
    queue.reaches((20, 0))


def test_a_recreated_topic_begins_anew(queue):
    queue.write(range(5))
    consumer = queue.join(Java, **{"metadata.max.age.ms": 200, "allow.auto.create.topics": "false"})
    consumer.work(5)
    queue.side.call("delete_topics", [queue.name])
    queue.reaches()
    queue.side.create(queue.name, 1, -1)
    queue.write(range(3))
    assert consumer.work(3) == jobs(range(3))
    assert queue.offsets() == [(3, 0)]


@pytest.mark.parametrize("client", [Java, Grpc])
def test_an_added_partition_is_assigned(queue, client):
    queue.write([0])
    consumer = queue.join(client)
    consumer.work(1)
    queue.side.call("create_partitions", [NewPartitions(queue.name, 2)])
    wait_for("the partition", lambda: len(queue.side.partitions(queue.name)) == 2, TIMEOUT)
    queue.write(range(3), 1)
    assert consumer.work(3) == jobs(range(3), partition=1)
    assert queue.offsets() == [(1, 0), (3, 0)]


def test_a_consumer_byte_quota_throttles(cluster, queue):
    cluster.run("quota", "set", "--client-id", queue.name, "--consumer-byte-rate", "100kB")
    queue.write(["x" * 1000] * 400, **{"batch.num.messages": 10})
    consumer = queue.join(Librdkafka, **{"client.id": queue.name})
    first, began = consumer.work(1), time.monotonic()
    consumer.work(400 - len(first))
    # Of four seconds' worth, one is the burst and one the last response.
    assert time.monotonic() - began > 1.5


def test_short_deadlines_do_not_evade_the_byte_quota(cluster, queue):
    queue.write(["x" * 100_000] * 10, **{"batch.num.messages": 1})
    consumer = queue.join(Grpc)
    cluster.run("quota", "set", "--client-id", queue.name, "--consumer-byte-rate", "1kB")
    request = share_pb.ReceiveRequest(**consumer.member, topics=[queue.name], max_records=1, max_wait_ms=500)

    def receive():
        return len(consumer.service.Receive(request, 2).deliveries)

    wait_for("a first record", receive)
    # The quota may reach this broker only after the first record.
    assert sum(receive() for _ in range(3)) <= 1


def test_a_held_record_does_not_stall_its_partition(new_queue):
    queue = new_queue(group={"share.partition.max.record.locks": 100})
    queue.write([0])
    holder = queue.join(Java)
    held = holder.receive()
    queue.write(range(1, 1000), **{"batch.num.messages": 10})
    assert queue.join(Librdkafka).work(999) == jobs(range(1, 1000))
    assert queue.offsets() == [(0, 1)]
    holder.answer(held, ACCEPT)
    assert queue.offsets() == [(1000, 0)]


def test_the_limit_of_locks_bounds_unfinished_records(new_queue):
    queue = new_queue(group={"share.partition.max.record.locks": 100})
    queue.write(range(200), **{"batch.num.messages": 10})
    consumer, held = queue.join(Grpc, max_records=1000), []
    while len(held) < 100:
        held += consumer.receive()
    assert held == jobs(range(100)) and consumer.poll() == []
    consumer.answer(held[50:60], ACCEPT)
    assert consumer.receive() == jobs(range(100, 110))


def test_the_backoff_doubles_up_to_its_maximum(new_queue):
    queue = new_queue(group={"share.redelivery.backoff.ms": 300, "share.redelivery.backoff.max.ms": 700})
    queue.write([0])
    consumer = queue.join(Grpc)
    held = consumer.receive()
    for deliveries, backoff_ms in enumerate([300, 600, 700], 2):
        began = time.monotonic()
        consumer.answer(held, RELEASE)
        [waiting] = queue.describe().in_flight
        assert waiting.remaining_ms <= backoff_ms
        held = consumer.receive()
        assert held == jobs([0], deliveries) and time.monotonic() - began >= backoff_ms / 1000


@pytest.mark.parametrize("copy", [False, True])
def test_dead_letters_name_their_source(new_queue, copy):
    queue = new_queue(group={"share.delivery.count.limit": 2})
    queue.add_dead_letter_topic(copy)
    queue.write([(f"key-{it}", str(it)) for it in range(3)])
    consumer = queue.join(Java)
    consumer.answer(consumer.receive(), ACCEPT, REJECT, RELEASE)
    assert consumer.work(1, RELEASE) == jobs([2], 2)
    queue.reaches((3, 0))
    letters = sorted(queue.side.read(queue.dead_letter_topic), key=lambda it: dict(it[5])["__dlq.errors.offset"])
    for (*_, key, value, headers), (offset, deliveries) in zip(letters, [(1, 1), (2, 2)], strict=True):
        assert (key, value) == ((b"key-%d" % offset, b"%d" % offset) if copy else (None, None))
        headers = {name.removeprefix("__dlq.errors."): it.decode() for name, it in headers}
        assert headers.pop("message")
        assert headers == {"topic": queue.name, "partition": "0", "offset": str(offset), "group": queue.name,
                           "delivery.count": str(deliveries)}


@pytest.mark.parametrize(("damage", "repair"), [
    pytest.param(["delete"], ["create", *tiers.options(DEAD_LETTERS)], id="missing"),
    pytest.param(["alter", "--config=errors.deadletterqueue.group.enable=false"],
                 ["alter", *tiers.options(DEAD_LETTERS)], id="not-enabled"),
    pytest.param(["alter", "--config=max.message.bytes=10"], ["alter", "--delete-config=max.message.bytes"],
                 id="too-large")])
def test_a_record_stays_unfinished_until_its_dead_letter_is_written(cluster, queue, damage, repair):
    queue.add_dead_letter_topic()
    cluster.run("topic", *damage, queue.dead_letter_topic)
    queue.write(range(2))
    consumer = queue.join(Librdkafka)
    consumer.answer(consumer.receive(), REJECT, ACCEPT)
    wait_for("the error", lambda: queue.describe().dead_letter_error, TIMEOUT)
    queue.write([2])
    assert consumer.work(1) == jobs([2])
    assert queue.offsets() == [(0, 1)]
    cluster.run("topic", *repair, queue.dead_letter_topic)
    queue.reaches((3, 0))
    assert queue.side.values(queue.dead_letter_topic) == ["0"]
    assert not queue.describe().dead_letter_error


@pytest.mark.parametrize("size", [1, 1_200_000], ids=["plain", "compressed"])
def test_a_retry_writes_no_dead_letter_twice(start_cluster, jvm, size):
    cluster = configure(start_cluster("--nodes", "3"), {"offsets.topic.replication.factor": 1})
    with Queue(Side(cluster.bootstrap), jvm) as queue:
        values = [it * size for it in "abc"]
        queue.write(values, **{"compression.type": "zstd", "message.max.bytes": 10_000_000})
        consumer = queue.join(Grpc)
        held = []
        while len(held) < len(values):
            held += consumer.receive()
        leader, coordinator = queue.side.partitions(queue.name)[0].leader, queue.coordinator()
        follower = cluster.node(min(queue.brokers().keys() - {leader, coordinator}))
        cluster.run("topic", "create", queue.dead_letter_topic, f"--replica-assignment={leader}:{follower['id']}",
                    *tiers.options(DEAD_LETTERS | {"min.insync.replicas": 2}))
        queue.configure({"errors.deadletterqueue.topic.name": queue.dead_letter_topic,
                         "errors.deadletterqueue.copy.record.enable": "true"})
        consumer.service, at_coordinator = queue.service(leader), queue.service(coordinator)
        pause(follower["pid"])
        try:
            consumer.answer(held[1:2], REJECT)
            wait_for("the error", lambda: queue.describe(at_coordinator).dead_letter_error, TIMEOUT)
            consumer.answer(held[::2], REJECT)
        finally:
            os.kill(follower["pid"], signal.SIGCONT)
        queue.reaches((3, 0))
        assert [it[0] for it in queue.side.values(queue.dead_letter_topic)] == ["b", "a", "c"]


def test_a_record_that_fits_only_compressed_has_a_dead_letter_and_is_redriven(cluster, queue):
    queue.add_dead_letter_topic()
    value = "x" * 3_000_000
    queue.write([value], **{"compression.type": "zstd", "message.max.bytes": 5_000_000})
    consumer = queue.join(Librdkafka)
    consumer.work(1, REJECT)
    queue.reaches((1, 0))
    cluster.run("group", "redrive", queue.name, "--execute")
    assert consumer.work(1) == [Job(0, 1, value, 1)]


def test_dead_letters_do_not_go_round_in_their_own_topic(cluster, queue):
    queue.add_dead_letter_topic()
    queue.side.write(queue.dead_letter_topic, [0])
    cluster.local("kafka-console-share-consumer", "--bootstrap-server", cluster.bootstrap, "--group", queue.name,
                  "--topic", queue.dead_letter_topic, "--reject", "--max-messages", "1")
    wait_for("the error", lambda: "that the group reads" in queue.describe().dead_letter_error, TIMEOUT)
    assert queue.side.values(queue.dead_letter_topic) == ["0"]


@pytest.mark.parametrize("change", ["delete", "delete-offsets", "alter-offset"])
def test_blocked_dead_letters_end_with_the_offsets_of_their_group(cluster, queue, change):
    def is_blocked():
        series = f'ottla_share_dead_letter_blocked_partitions{{group="{queue.name}"}} 1'
        return any(series in urllib.request.urlopen(f"http://{it['client']}/metrics", timeout=TIMEOUT).read().decode()
                   for it in cluster.nodes)

    queue.configure({"errors.deadletterqueue.topic.name": queue.dead_letter_topic})
    queue.write([0])
    consumer = queue.join(Grpc)
    consumer.work(1, REJECT)
    queue.leave(consumer)
    wait_for("the gauge to rise", is_blocked, TIMEOUT)
    queue.admin(change, {"delete-offsets": queue.name, "alter-offset": (queue.name, 1)}.get(change))
    wait_for("the gauge to fall", lambda: not is_blocked(), TIMEOUT)


def test_the_first_receive_after_a_reset_succeeds(queue):
    queue.write(range(3))
    consumer = queue.join(Grpc)
    consumer.answer(consumer.receive()[1:], ACCEPT)
    consumer.close()
    queue.admin("alter-offset", (queue.name, 0))
    assert consumer.receive() == jobs(range(3))


def test_acknowledgements_survive_a_crash_of_all_nodes(cluster, queue):
    queue.write(range(5))
    consumer = queue.join(Java)
    first = consumer.receive()
    consumer.answer(first[:3] + first[4:], ACCEPT, RELEASE, REJECT, ACCEPT)
    for node in [cluster.kill(it["id"]) for it in cluster.nodes]:
        cluster.restart(node)
    cluster.healthy()
    queue.reaches((1, 2))
    released, held = queue.join(Java).work(2)
    assert released == Job(0, 1, "1", 2) and held.offset == 3
    assert queue.offsets() == [(5, 0)]


def test_start_offsets_survive_a_restore(start_cluster, jvm):
    cluster = configure(start_cluster("--nodes", "1"))
    with Queue(Side(cluster.bootstrap), jvm, topic={"remote.storage.enable": "true"}) as queue:
        queue.write(range(5))
        consumer = queue.join(Librdkafka)
        consumer.work(5)
        queue.leave(consumer)
        queue.write(range(5, 8))
        cluster.run("cluster", "backup", "--now")
        wipe(cluster)
        start_empty(cluster)
        cluster.run("cluster", "restore")
        assert queue.join(Librdkafka).work(3) == jobs(range(5, 8))


def test_a_consumer_needs_read_on_the_group_and_the_topic(start_cluster, jvm):
    cluster = configure(start_cluster("--nodes", "3", "--secure"))
    ca = str(cluster.data_dir / "certs/ca.crt")

    def login(user):
        cluster.run("user", "add", user, input=logins.PASSWORD)
        text = logins.properties({"ca": ca, "mechanism": "PLAIN", "user": user, "password": logins.PASSWORD}, None)
        return dict(it.split("=", 1) for it in text.splitlines())

    admin, ann = login("admin"), login("ann")
    side = Side(cluster.bootstrap, **{"security.protocol": "SASL_SSL", "ssl.ca.location": ca, "sasl.mechanisms": "PLAIN",
                                      "sasl.username": "admin", "sasl.password": logins.PASSWORD})
    with Queue(side, jvm, login=admin) as queue:
        queue.add_dead_letter_topic()
        queue.write(range(2))
        cluster.run("acl", "add", "--allow", "User:ann", "--operation", "describe", "--topic", queue.name)
        for missing in "group", "topic":
            refused = queue.join(Java, **ann)
            with pytest.raises(JavaError, match=f"{missing.title()}AuthorizationException"):
                refused.receive()
            with contextlib.suppress(JavaError):
                queue.leave(refused)
            cluster.run("acl", "add", "--allow", "User:ann", "--operation", "read", f"--{missing}", queue.name)
        consumer = queue.join(Java, **ann)
        assert consumer.answer(consumer.receive(), ACCEPT, REJECT) == jobs(range(2))
        queue.reaches((2, 0))
        assert side.values(queue.dead_letter_topic) == ["1"]
        # Bob becomes the author of the dead-letter settings, and may not read the source.
        cluster.local("certs", "user", cluster.data_dir / "certs", "bob")
        cluster.run("acl", "add", "--allow", "User:bob", "--operation", "all", "--group", queue.name, "--topic", queue.dead_letter_topic)
        cluster.local("group", "alter", queue.name, "--config", f"errors.deadletterqueue.topic.name={queue.dead_letter_topic}",
                      "--bootstrap", cluster.bootstrap, "--client-config", cluster.data_dir / "certs/bob/client.toml")
        wait_for("a refused redrive", lambda: "may not read" in cluster.attempt("group", "redrive", queue.name).stderr)
        queue.write([2])
        consumer.answer(consumer.receive(), REJECT)
        wait_for("a blocked dead letter", lambda: "User:bob may not read" in cluster.run("group", "describe", queue.name))
        assert side.values(queue.dead_letter_topic) == ["1"]
        cluster.run("acl", "add", "--allow", "User:bob", "--operation", "read", "--topic", queue.name)
        queue.reaches((3, 0))
        assert json.loads(cluster.run("group", "redrive", queue.name, "-o", "json"))["sources"] == {queue.name: 2}
