"""Mirrors of one node of Apache Kafka, into one cluster. Each test has its own mirror and topics."""

import copy
import json
import os
import re
import shutil
import signal
import time
import urllib.request

import pytest
from confluent_kafka import KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from harness import free_ports, pause, run, wait_for
from mirror.source import (
    NEWEST,
    TIMEOUT,
    Kafka,
    Mirror,
    Side,
    assert_same,
    assert_same_values,
    jars,
)
from oracle.raw import call

PASSWORD = "only-in-the-file"
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def prepare(_config):
    jars(NEWEST)


def make_certificates(home):
    def openssl(arguments):
        run("openssl", *arguments.split(), cwd=home)

    new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    openssl(f"{new} -subj /CN=ca -keyout ca.key -out ca.crt")
    for name in ("kafka", "reader"):
        openssl(f"{new} -subj /CN={name} -keyout {name}.key -out {name}.crt -CA ca.crt -CAkey ca.key "
                "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE")
        openssl(f"pkcs12 -export -in {name}.crt -inkey {name}.key -out {name}.p12 -passout pass:{PASSWORD}")


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    """The brokers' mirrors.config_dir."""
    made = tmp_path_factory.mktemp("mirror")
    make_certificates(made)
    yield made
    shutil.rmtree(made)


@pytest.fixture(scope="module")
def kafka(home):
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS", "log.retention.ms": -1, "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
        "ssl.keystore.type": "PKCS12", "ssl.keystore.location": home / "kafka.p12", "ssl.keystore.password": PASSWORD,
        "ssl.truststore.type": "PEM", "ssl.truststore.location": home / "ca.crt",
        "listener.name.ssl.ssl.client.auth": "required", "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": f"{SCRAM};",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{PLAIN} user_reader="{PASSWORD}";',
        "connections.max.reauth.ms": 2_000, "quota.window.num": 2}
    with Kafka(home, listeners=["SSL", "SASL_SSL"], settings=settings) as started:
        yield started


@pytest.fixture(scope="module")
def target(start_module_cluster, home):
    os.environ["OTTLA_MIRROR_CONFIG_DIR"] = str(home)
    return start_module_cluster("--nodes", "3", "--base-port", str(free_ports(6)[0]))


@pytest.fixture
def name(request):
    """Of the test's mirror, and the beginning of its topics' names."""
    return re.sub(r"\W", "_", request.node.name.removeprefix("test_")).strip("_")


@pytest.fixture
def start(target, kafka, name):
    started = []

    def start(*options, source=("--source", kafka.bootstrap)):
        started.append(Mirror(target, name).create(*source, "--topics", f"{name}.*", *options))
        return started[0]

    yield start
    for mirror in started:
        target.attempt("mirror", "pause", mirror.name)


def set_quota(kafka, kind, name, key, value):
    (result,) = call(kafka.bootstrap, "AlterClientQuotas", 1, Entries=[
        {"Entity": [{"EntityType": kind, "EntityName": name}], "Ops": [{"Key": key, "Value": value}]}])["Entries"]
    assert result["ErrorCode"] == "NONE"


def acl(kind, name, operation, user="reader", permission="allow"):
    return AclBinding(kind, name, "literal", f"User:{user}", "*", operation, permission)


def alter(kafka, topic, name, value):
    entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
    kafka.call("incremental_alter_configs", [ConfigResource("topic", topic, incremental_configs=[entry])])


def setting(side, topic, name):
    return side.call("describe_configs", [ConfigResource("topic", topic)])[0][name].value


def compact(kafka, topic, gone):
    """Rolls segments until Kafka has removed these offsets."""
    def is_done():
        kafka.write(topic, [("filler", "x")])
        return not set(gone) & {it[1] for it in kafka.read(topic)}

    wait_for("compaction", is_done, interval=0.3)


def test_check_says_what_carries_over(kafka, target, name):
    kafka.create(name, 2, configs={"min.insync.replicas": "1", "max.message.bytes": str(200 << 20)})
    kafka.create(f"{name}-taken")
    kafka.write(name, range(10))
    kafka.commit(name, name, 0)
    target.run("topic", "create", f"{name}-taken")
    done = target.attempt("mirror", "check", "--source", kafka.bootstrap, "--topics", f"{name}.*", "-o", "json")
    checked = json.loads(done.stdout)
    assert done.returncode == 3
    assert [(it["name"], it["partitions"], it["records"]) for it in checked["topics"]] == [(name, 2, 10)]
    assert checked["topics"][0]["bytes"] > 0 and checked["groups"] == 1
    assert checked["problems"] == [f"topic {name}-taken: not copied: this cluster has another topic of that name"]
    for note in ("min.insync.replicas=1 is not copied", "above 100 MiB", "create the users again"):
        assert note in "".join(checked["notes"])
    assert name not in target.topics()


def test_check_notices_that_the_source_is_this_cluster(start_cluster):
    cluster = start_cluster("--nodes", "1")
    cluster.run("topic", "create", "orders")
    done = cluster.attempt("mirror", "check", "--source", cluster.bootstrap, "-o", "json")
    assert done.returncode == 3
    assert json.loads(done.stdout)["problems"] == ["the source is this cluster itself, or has the same CLUSTER_ID"]


def test_a_topic_that_is_not_copied_is_a_problem_for_every_command(kafka, target, start, name):
    for topic in (name, f"{name}.b"):
        kafka.create(topic)
    target.run("topic", "create", f"{name}_b")
    check = ["mirror", "check", "--source", kafka.bootstrap, "--topics"]
    for options in ([f"{name}.b"], [name, "--config", "replication.factor=4"], ["misspelt"]):
        assert target.attempt(*check, *options).returncode == 3
    mirror = start()
    mirror.catch_up(kafka, name)
    mirror.wait("a problem", lambda: mirror.status()["problems"])
    for said in (mirror.refused("status"), mirror.refused("verify"), mirror.run("promote", "--all")["warnings"][0]):
        assert f"topic {name}.b: " in said


def test_a_mirror_that_has_caught_up_has_the_offsets_of_groups(kafka, target, start, name):
    kafka.create(name)
    kafka.write(name, range(10))
    kafka.commit(name, name, 3)
    mirror = start("--config", "sync.group.offsets.interval.ms=600000")
    wait_for("the status", lambda: "caught up" in target.attempt("mirror", "status", name).stdout, interval=0)
    mirror.run("failover", "--all", "--yes")
    assert mirror.here.committed(name, name).offset == 3


def test_batches_of_every_kind_keep_their_offsets(kafka, start, name):
    kafka.create(name, 2, configs={"max.message.bytes": str(16 << 20)})
    kafka.create(f"{name}-stamped", configs={"message.timestamp.type": "LogAppendTime", "compression.type": "zstd"})
    kafka.write(f"{name}-stamped", range(50))
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        kafka.write(name, range(100), kafka.producer(**{"compression.type": codec}), headers={"h": b"\xff"}, timestamp=5)
    kafka.write(name, ["x" * (10 << 20)], kafka.producer(**{"message.max.bytes": 16 << 20}))
    producer = kafka.producer(name)
    for number, end in enumerate([producer.abort_transaction, producer.commit_transaction] * 2):
        producer.begin_transaction()
        kafka.write(name, [(f"k{it}", f"transaction {number}") for it in range(9)], producer)
        end(TIMEOUT)
    wait_for("the markers", lambda: kafka.values(name, True).count("transaction 3") == 9)
    mirror = start()
    mirror.catch_up(kafka, name, f"{name}-stamped")
    assert_same(kafka, mirror.here, name)
    assert_same(kafka, mirror.here, f"{name}-stamped")
    assert "transaction 0" in set(mirror.here.values(name)) - set(mirror.here.values(name, True))
    assert [it["records"] for it in mirror.run("verify")["topics"]] == [537, 50]
    with pytest.raises(KafkaException) as refused:
        mirror.here.write(name, ["own"])
    assert refused.value.args[0].code() == KafkaError.POLICY_VIOLATION
    assert "read-only mirror" in mirror.cluster.attempt("produce", name, input="own\n").stderr


def test_a_compacted_log_has_gaps_and_emptied_markers(kafka, start, name):
    kafka.create(name, configs={**COMPACTED, "delete.retention.ms": "100"})
    producer = kafka.producer(name)
    producer.begin_transaction()
    gone = kafka.write(name, [("aborted", "x")], producer)
    producer.abort_transaction(TIMEOUT)
    gone += kafka.write(name, [(f"k{it % 10}", str(it)) for it in range(100)])[:90]
    gone += kafka.write(name, [("k3", None)])
    compact(kafka, name, gone)
    mirror = start()
    mirror.catch_up(kafka, name)
    assert_same_values(kafka, mirror.here, name)
    assert mirror.run("verify")["equal"]
    mirror.run("promote", "--all")
    assert mirror.here.write(name, [("own", "x")]) == [kafka.range(name)[1]]


def test_topics_partitions_settings_acls_and_quotas_follow(kafka, target, start, name):
    mirror = start()
    kafka.create(name)
    kafka.write(name, range(10))
    mirror.catch_up(kafka, name)
    assert setting(mirror.here, name, "retention.ms") == "-1", "the default of Kafka's brokers"
    kafka.call("create_partitions", [NewPartitions(name, 3)])
    alter(kafka, name, "retention.ms", "7200000")
    kafka.trim(name, 4)
    kafka.call("create_acls", [acl("topic", name, "write", "shop"), acl("topic", name, "write", "*", "deny"),
                               acl("topic", name, "read", "guest", "deny")])
    set_quota(kafka, "user", "shop", "producer_byte_rate", 123_456)
    mirror.wait("the changes", lambda: len(mirror.here.partitions(name)) == 3 and mirror.here.range(name) == (
        kafka.range(name)) and setting(mirror.here, name, "retention.ms") == "7200000"
        and "123456" in target.run("quota", "list", "-o", "json"))
    acls = [it for it in target.run("acl", "list").splitlines() if name in it and "write" in it.lower()]
    assert len(acls) == 1 and "shop" in acls[0], "the ACL that stops producers stays behind"
    assert "read-only" in target.attempt("topic", "alter", name, "--config", "retention.ms=1").stderr
    assert "User:guest" in mirror.run("promote", "--all")["warnings"][0]


def test_acls_of_an_earlier_mirror_follow_or_are_reported(kafka, target, start, name):
    kafka.create(name)
    kafka.call("create_acls", [acl("topic", name, "read", "leaving")])
    for user in ("leaving", "left"):
        target.run("acl", "add", "--allow", f"User:{user}", "--operation", "read", "--topic", name)
    mirror = start()
    mirror.wait("a note", lambda: "User:left " in "".join(mirror.status()["notes"]))
    kafka.call("delete_acls", [AclBindingFilter("topic", name, "literal", None, None, "any", "any")])
    mirror.wait("the revocation", lambda: "User:leaving" not in target.run("acl", "list"))
    assert "User:left " in "".join(mirror.run("promote", "--all")["warnings"])


def test_promoting_all_takes_the_newest_topics_and_needs_one(kafka, target, start, name):
    kafka.create(name)
    target.run("topic", "create", name)
    mirror = start("--config", "mirror.metadata.refresh.interval.ms=600000")
    assert "another topic of that name" in mirror.refused("promote", "--all")
    kafka.create(f"{name}-new")
    kafka.write(f"{name}-new", ["late"])
    assert [it["name"] for it in mirror.run("promote", "--all")["topics"]] == [f"{name}-new"]
    assert mirror.here.values(f"{name}-new") == ["late"]


def test_a_promotion_names_groups_that_are_ahead_here(kafka, start, name):
    kafka.create(name)
    kafka.write(name, range(10))
    kafka.commit(name, name, 2)
    mirror = start()
    mirror.catch_up(kafka, name)
    mirror.here.commit(name, name, 9, epoch=0)
    assert f"only as a trial: {name}" in "".join(mirror.run("promote", "--all")["warnings"])
    assert mirror.here.committed(name, name).offset == 9


def test_group_offsets_lose_their_epoch_and_stay_within_the_copy(kafka, start, name):
    kafka.create(name)
    kafka.write(name, range(10))
    kafka.commit(f"{name}-idle", name, 4, epoch=77)
    kafka.commit(f"{name}-ahead", name, 5_000)
    mirror = start()
    here = mirror.here
    mirror.catch_up(kafka, name)
    mirror.wait("offsets", lambda: [here.committed(f"{name}-{it}", name).offset for it in ("idle", "ahead")] == [4, 10])
    copied = here.committed(f"{name}-idle", name)
    assert (copied.leader_epoch, copied.metadata) == (None, "note")
    with here.consumer(f"{name}-idle") as member:
        member.subscribe([name])
        assert member.poll(TIMEOUT).offset() == 4
        kafka.commit(f"{name}-idle", name, 9)
        mirror.wait("a note", lambda: f"members here: {name}-idle" in "".join(mirror.status()["notes"]))
        assert here.committed(f"{name}-idle", name).offset == 4
        assert "stop them until the promotion" in mirror.refused("promote", "--all")
    mirror.run("promote", "--all")
    assert here.committed(f"{name}-idle", name).offset == 9


@pytest.mark.smoke
def test_a_promotion_waits_for_the_source_and_loses_nothing(kafka, target, start, name):
    kafka.create(name)
    kafka.write(name, range(10))
    mirror = start("--config", "sync.group.offsets.interval.ms=600000")
    mirror.catch_up(kafka, name)
    producer = kafka.producer(name)
    producer.begin_transaction()
    kafka.write(name, [10], producer)
    assert "open transaction" in mirror.refused("promote", "--all")
    producer.commit_transaction(TIMEOUT)
    promoting, producer = target.spawn(target.command("mirror", "promote", name, "--all")), kafka.producer()
    while promoting.poll() is None:
        kafka.write(name, ["late"], producer)
    assert promoting.returncode == 1 and mirror.topic(name)["state"] == "mirroring"
    assert "read-only" in mirror.refused("delete")
    with kafka.consumer(name) as member:
        member.subscribe([name])
        member.commit([member.poll(TIMEOUT) for _ in range(7)][-1], asynchronous=False)
    assert mirror.run("promote", "--all")["groups"] == 1
    assert_same(kafka, mirror.here, name)
    with mirror.here.consumer(name) as member:
        member.subscribe([name])
        assert member.poll(TIMEOUT).offset() == 7
    assert mirror.here.write(name, ["own"]) == kafka.write(name, ["left behind"])
    status = target.attempt("mirror", "status", name)
    assert status.returncode == 3 and "1 offset that this topic lacks" in status.stdout
    mirror.run("delete")
    assert mirror.here.values(name)[-1] == "own"


def test_pending_offsets_hold_up_only_the_promotion_of_their_topic(kafka, start, name):
    topics = [name, f"{name}-busy"]
    for topic in topics:
        kafka.create(topic)
        kafka.write(topic, range(10))
        kafka.commit(topic, topic, 3)
    mirror = start()
    mirror.catch_up(kafka, *topics)
    producer = kafka.producer(name)
    producer.begin_transaction()
    with kafka.consumer(topics[1]) as consumer:
        producer.send_offsets_to_transaction([TopicPartition(topics[1], 0, 7)], consumer.consumer_group_metadata())
    try:
        assert mirror.run("promote", "--topic", name)["groups"] == 1
        assert "UNSTABLE_OFFSET_COMMIT" in mirror.refused("promote", "--all")
    finally:
        producer.commit_transaction(TIMEOUT)
    mirror.run("promote", "--all")
    assert [mirror.here.committed(it, it).offset for it in topics] == [3, 7]


def test_a_commit_of_the_source_can_be_repeated_after_the_promotion(kafka, target, start, name):
    """Flink does that when it starts from a savepoint."""
    def commit(side, value):
        producer = side.producer(name)
        producer.begin_transaction()
        side.write(name, [value], producer)
        producer.commit_transaction(TIMEOUT)

    kafka.create(name)
    commit(kafka, "there")
    mirror = start()
    mirror.catch_up(kafka, name)
    mirror.run("promote", "--all")
    (state,) = call(kafka.bootstrap, "DescribeTransactions", 0, TransactionalIds=[name])["TransactionStates"]
    for version in (3, 5):
        codes = {call(it["client"], "EndTxn", version, TransactionalId=name, ProducerId=state["ProducerId"],
                      ProducerEpoch=state["ProducerEpoch"], Committed=True)["ErrorCode"] for it in target.nodes}
        assert codes == {"NONE", "NOT_COORDINATOR"}
    commit(mirror.here, "here")
    mirror.wait("both", lambda: mirror.here.values(name, True) == ["there", "here"])


def test_a_failover_aborts_open_transactions_and_reports_the_loss(kafka, start, name):
    kafka.create(name)
    kafka.write(name, ["before"])
    producer = kafka.producer(name)
    producer.begin_transaction()
    kafka.write(name, ["open"], producer)
    mirror = start()
    mirror.catch_up(kafka, name)
    assert mirror.here.values(name, True) == ["before"]
    (partition,) = mirror.run("failover", "--all", "--yes")["topics"][0]["partitions"]
    assert (partition["end_offset"], partition["lag"]["records"], partition["lag"]["open_transactions"]) == (2, 0, 1)
    producer.commit_transaction(TIMEOUT)
    mirror.here.write(name, ["after"])
    assert mirror.here.values(name, True) == ["before", "after"]


def test_new_producers_may_have_the_ids_of_mirrored_ones_also_in_a_chain(kafka, start_cluster, name):
    """Both new clusters count from zero."""
    kafka.create(name)
    kafka.write(name, ["kafka"])
    middle, last = (start_cluster("--nodes", "1", "--base-port", str(free_ports(2)[0])) for _ in range(2))
    first = Mirror(middle, name).create("--source", kafka.bootstrap, "--topics", name)
    second = Mirror(last, name).create("--source", middle.bootstrap)
    second.catch_up(kafka, name)
    for mirror in (first, second):
        mirror.run("promote", "--all")
        for number in range(3):
            mirror.here.write(name, [number])
    assert second.here.values(name) == ["kafka", "0", "1", "2", "0", "1", "2"]


def test_a_running_consumer_goes_on_across_the_barrier(kafka, start, name):
    """Clients ignore metadata with a lower leader epoch, so epochs here only ever rise."""
    kafka.create(name)
    kafka.write(name, ["copied"])
    mirror = start()
    mirror.catch_up(kafka, name)
    with mirror.here.consumer(name) as member:
        member.subscribe([name])
        before = member.poll(TIMEOUT)
        mirror.run("promote", "--all")
        mirror.here.write(name, ["own"])
        after = member.poll(TIMEOUT)
    assert (before.value(), after.value()) == (b"copied", b"own")
    assert before.leader_epoch() < after.leader_epoch()


def test_a_resumed_mirror_keeps_its_records_and_stops_if_it_was_overtaken(kafka, target, start, name):
    kafka.create(name)
    kafka.write(name, range(50))
    mirror = start()
    mirror.catch_up(kafka, name)
    for verb in ("pause", "resume"):
        mirror.run(verb)
        kafka.write(name, range(5))
    mirror.catch_up(kafka, name)
    assert_same(kafka, mirror.here, name)
    urllib.request.urlopen(urllib.request.Request(
        f"http://{target.nodes[0]['client']}/api/v1/mirrors/{name}/pause", json.dumps({"topic": name}).encode(),
        {"Content-Type": "application/json"})).close()
    assert not mirror.status()["paused"]
    mirror.wait("the pause", lambda: all("paused" in run(
        target.ottla, "mirror", "status", name, "--bootstrap", it["client"]) for it in target.nodes))
    kafka.write(name, range(20))
    kafka.trim(name, 70)
    mirror.run("resume")
    assert "deleted offsets 60 to 69" in mirror.stops(name)
    assert len(mirror.here.read(name)) == 60
    pages = [f"http://{it['client']}/metrics" for it in target.nodes]
    metrics = "".join(urllib.request.urlopen(it).read().decode() for it in pages)
    assert f'ottla_mirror_stopped_topics{{mirror="{name}"}} 1' in metrics
    page = urllib.request.urlopen(f"http://{target.nodes[0]['client']}/mirrors/{name}").read().decode()
    assert "deleted offsets 60 to 69" in page
    mirror.run("resume", "--accept-loss")
    mirror.catch_up(kafka, name)
    mirror.wait("the new start", lambda: mirror.here.range(name) == (70, 80))
    assert_same(kafka, mirror.here, name)


def test_a_start_time_after_the_end_copies_no_history(kafka, start, name):
    kafka.create(name)
    kafka.write(name, range(10), timestamp=1_000)
    mirror = start("--since", "-1s")
    mirror.catch_up(kafka, name)
    kafka.write(name, ["new"])
    mirror.catch_up(kafka, name)
    assert [(it[1], it[4]) for it in mirror.here.read(name)] == [(10, b"new")]


def test_a_start_may_be_within_a_batch(kafka, start, name):
    for topic in (name, f"{name}-trimmed"):
        kafka.create(topic)
        producer = kafka.producer(**{"linger.ms": 10_000})
        for number in range(10):
            producer.produce(topic, str(number), timestamp=1_000 + number)
        assert producer.flush(TIMEOUT) == 0
    kafka.trim(f"{name}-trimmed", 8)
    mirror = start("--config", "start.timestamp.ms=1006")
    mirror.catch_up(kafka, name, f"{name}-trimmed")
    mirror.wait("the starts", lambda: [mirror.here.range(it)[0] for it in (name, f"{name}-trimmed")] == [6, 8])
    assert mirror.here.values(name) == ["6", "7", "8", "9"]
    assert [it["records"] for it in mirror.run("verify")["topics"]] == [4, 2]


def test_a_topic_that_was_created_again_is_another(kafka, target, start, name):
    kafka.create(name)
    kafka.write(name, ["old"])
    mirror = start()
    mirror.catch_up(kafka, name)
    kafka.call("delete_topics", [name])
    kafka.create(name)
    kafka.write(name, ["new", "new"])
    assert "created it again" in mirror.stops(name)
    assert mirror.here.values(name) == ["old"]
    target.run("topic", "delete", name)
    mirror.catch_up(kafka, name)
    assert mirror.here.values(name) == ["new", "new"]


def test_a_long_absence_stops_a_compacted_topic(kafka, start, name):
    kafka.create(name, configs={**COMPACTED, "delete.retention.ms": "100"})
    kafka.write(name, [("k", "value")])
    mirror = start("--config", "delete.retention.min.ms=0")
    mirror.catch_up(kafka, name)
    mirror.run("pause")
    mirror.wait("the pause", lambda: (mirror.topic(name)["lag"]["ms"] or 0) > 1_000)
    compact(kafka, name, kafka.write(name, [("k", None)]))
    mirror.run("resume")
    assert "tombstones" in mirror.stops(name)
    mirror.run("resume", "--accept-loss")
    mirror.catch_up(kafka, name)
    assert "only this cluster has this value of its key" in mirror.refused("verify")


def test_a_bandwidth_limit_gives_a_time_left(kafka, start, name):
    kafka.create(name)
    kafka.write(name, ["x" * 10_000] * 2_000, kafka.producer(**{"batch.size": 50_000}))
    began, mirror = time.monotonic(), start("--rate", "500KiB")
    lag = mirror.wait("a time left", lambda: (it := mirror.topic(name).get("lag", {})).get("time_left_ms") and it)
    assert (2_000 - lag["records"]) * 10_000 <= (time.monotonic() - began + 2) * 512_000
    mirror.run("alter", "--rate", "0")
    mirror.catch_up(kafka, name)


def test_a_quota_at_the_source_is_no_error(kafka, home, start, name):
    """Kafka's response to a throttled fetch has no partitions."""
    set_quota(kafka, "client-id", name, "consumer_byte_rate", 500_000)
    kafka.create(name)
    kafka.write(name, ["x" * 10_000] * 150, kafka.producer(**{"batch.size": 50_000}))
    (home / "quota.properties").write_text(f"bootstrap.servers={kafka.bootstrap}\nclient.id={name}\n")
    mirror, errors = start(source=("--source-config", "quota.properties")), set()

    def has_caught_up():
        partitions = [it for it in mirror.topic(name).get("partitions", []) if it["end_offset"]]
        errors.update(it["error"] for it in partitions)
        return [it["end_offset"] for it in partitions] == [150]

    mirror.wait("the copy", has_caught_up)
    assert errors == {None}


@pytest.mark.parametrize("login", ["mtls", "plain", "scram"])
def test_a_secured_source_needs_only_read_rights(kafka, target, home, start, name, login):
    kafka.create(name)
    kafka.create(f"{name}-forbidden")
    kafka.commit(name, name, 0)
    kafka.call("create_acls", [
        acl("topic", name, "read"), acl("topic", name, "describe_configs"), acl("group", name, "describe"),
        acl("topic", f"{name}-forbidden", "describe")])
    kafka.call("alter_user_scram_credentials", [UserScramCredentialUpsertion(
        "reader", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4_096), PASSWORD.encode())])
    secret = f'username="reader" password="{PASSWORD}";'
    protocol, *lines = {
        "mtls": ["SSL", "ssl.keystore.location=reader.p12", f"ssl.keystore.password={PASSWORD}"],
        "plain": ["SASL_SSL", "sasl.mechanism=PLAIN", f"sasl.jaas.config={PLAIN} \\", f"  {secret}"],
        "scram": ["SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", f"sasl.jaas.config={SCRAM} {secret}"]}[login]
    text = "\r\n".join([f"\ufeffbootstrap.servers={kafka.addresses[1][protocol]}", f"security.protocol={protocol}",
                        "ssl.truststore.type=PEM", "ssl.truststore.location=ca.crt", *lines])
    (home / "wrong.properties").write_text(text.replace(PASSWORD, "wrong-secret"))
    refusal = Mirror(target, name).refused("create", "--source-config", "wrong.properties")
    assert "cannot read the source" in refusal and "wrong-secret" not in refusal
    (home / f"{login}.properties").write_text(text)
    mirror = start(source=("--source-config", f"{login}.properties"))
    # Past the end of a login.
    ends = time.monotonic() + 3
    while time.monotonic() < ends:
        kafka.write(name, [login])
        mirror.catch_up(kafka, name)
    mirror.wait("the offset", lambda: mirror.here.committed(name, name).offset == 0)
    assert_same(kafka, mirror.here, name)
    assert f"{name}-forbidden: not copied: the mirror's user lacks Read" in "".join(mirror.status()["problems"])
    warnings = "".join(mirror.run("promote", "--all")["warnings"])
    assert "lacks Describe on __consumer_offsets" in warnings and "may not describe at the source" in warnings
    files = (it for it in target.data_dir.rglob("*") if "broker" not in it.parts and it.is_file())
    assert not [it for it in files if PASSWORD.encode() in it.read_bytes()]


@pytest.fixture
def secured_pair(start_cluster, directory, monkeypatch, name):
    """Both clusters are secured, each with its own CA."""
    monkeypatch.setenv("OTTLA_MIRROR_CONFIG_DIR", str(directory))
    source, target = (start_cluster("--nodes", "1", "--secure", "--base-port", str(free_ports(2)[0])) for _ in range(2))
    source.run("topic", "create", "payroll")
    source.run("user", "add", "reader", input=PASSWORD)
    source.run("acl", "add", "--allow", "User:reader", "--operation", "all", "--topic", "payroll")
    (directory / "source.properties").write_text("\n".join([
        f"bootstrap.servers={source.bootstrap}", "security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512",
        f'sasl.jaas.config={SCRAM} username="reader" password="{PASSWORD}";', "ssl.truststore.type=PEM",
        f"ssl.truststore.location={source.data_dir}/certs/admin/ca.crt"]))
    mirror = Mirror(target, name).create("--source-config", "source.properties")
    mirror.wait("the topic", lambda: "caught up" in target.attempt("mirror", "status").stdout)
    return source, target, mirror


def test_a_denied_describe_is_not_reported_as_a_deleted_topic(secured_pair):
    source, target, mirror = secured_pair
    denial = ["--deny", "User:reader", "--operation", "describe", "--topic", "payroll"]
    for command in "promote", "copy-back":
        source.run("acl", "add", *denial)
        assert "TOPIC_AUTHORIZATION_FAILED" in mirror.refused(command, "--all")
        source.run("acl", "remove", *denial)
        mirror.run(command, "--all")
        target.produce("payroll", ["new"])


def test_the_status_of_promoted_topics_says_that_the_source_hangs(secured_pair):
    source, target, mirror = secured_pair
    mirror.run("promote", "--all")
    pause(source.node(1)["pid"])
    try:
        assert "cannot watch the source" in target.attempt("mirror", "status", "--timeout", "2s").stdout
        mirror.run("delete")
    finally:
        os.kill(source.node(1)["pid"], signal.SIGCONT)


def test_the_ways_back_and_a_restore_between_secured_clusters(secured_pair):
    source, target, mirror = secured_pair

    def read(cluster, topic):
        return cluster.run("consume", topic, "--from-beginning", "--max-messages", "1").split()

    mirror.run("promote", "--all")
    target.produce("payroll", ["new"])
    denial = ["--deny", "User:reader", "--operation", "write", "--topic", "payroll"]
    source.run("acl", "add", *denial)
    assert "authoriz" in mirror.refused("copy-back", "--all").lower()
    source.run("acl", "remove", *denial)
    mirror.run("copy-back", "--all")
    assert read(source, "payroll") == ["new"]
    source.produce("payroll", ["late"])
    mirror.run("save-missing", "--all")
    target.run("cluster", "alter", "--config=remote.backup.enable=true")
    target.run("cluster", "backup", "--now")
    target.run("topic", "restore", "payroll.missing", "--as", "restored")
    assert read(target, "restored") == ["late"]


def test_a_revoked_topic_is_a_problem_also_for_who_may_not_see_it(secured_pair):
    source, target, mirror = secured_pair
    target.run("acl", "add", "--allow", "User:monitor", "--operation", "describe", "--cluster")
    target.local("certs", "user", target.data_dir / "certs", "monitor")
    monitor = copy.copy(target)
    monitor.client_config = str(target.data_dir / "certs/monitor/client.toml")
    assert "some topics are not shown" in monitor.run("mirror", "status")

    source.run("acl", "add", "--deny", "User:reader", "--operation", "all", "--topic", "payroll")
    mirror.wait("a problem", lambda: "lacks Describe" in "".join(mirror.status()["problems"]))
    seen = monitor.attempt("mirror", "status")
    assert seen.returncode == 3 and "payroll" not in seen.stdout


def test_a_source_that_lost_records_or_is_another_cluster_stops_the_mirror(target, directory, name):
    shorter, rewritten, intact = topics = [f"{name}-{it}" for it in ("shorter", "rewritten", "intact")]
    with Kafka(directory) as kafka:
        sizes = {}
        for topic in topics:
            kafka.create(topic)
            kafka.write(topic, ["kept"])
            (segment,) = (directory / "kafka-1" / f"{topic}-0").glob("*.log")
            sizes[segment] = segment.stat().st_size
            kafka.write(topic, ["lost"])
        mirror = Mirror(target, name).create("--source", kafka.bootstrap)
        mirror.catch_up(kafka, *topics)
        mirror.run("pause", "--topic", rewritten)
        # As after a power loss.
        kafka.kill(1)
        for segment, size in list(sizes.items())[:2]:
            os.truncate(segment, size)
        kafka.start(1)
        kafka.write(rewritten, ["else"])
        kafka.write(rewritten, ["more"])
        mirror.run("resume", "--topic", rewritten)
        assert "truncated" in mirror.stops(shorter)
        assert "other records from offset 1" in mirror.stops(rewritten)
        assert "offset 1: the " in mirror.refused("verify", "--topic", rewritten)
        assert mirror.topic(intact)["state"] == "mirroring"

        kafka.kill(1)
        shutil.rmtree(directory / "kafka-1")
        kafka.format("YW5vdGhlci1jbHVzdGVyIQ")
        kafka.start(1)
        Side(kafka.bootstrap).create(intact)
        assert "belongs to the cluster YW5vdGhlci1jbHVzdGVyIQ" in mirror.stops(intact)
    assert [mirror.here.values(it) for it in topics] == [["kept", "lost"]] * 3
    assert len(mirror.run("failover", "--all", "--yes")["topics"]) == 3
    assert mirror.here.write(shorter, ["own"]) == [2]
