"""Apache Kafka as the source of a mirror, and an independent client for both sides."""

import contextlib
import json
import subprocess

import peers
from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic
from harness import TARGET, fail, free_ports, run, wait_for
from harness.java import QUICK_JVM
from oracle import raw

NEWEST, OLDER = peers.KAFKA, "3.9.1"
TIMEOUT = 90
QUIET = {"log_level": 0}


def jars(version):
    if version == NEWEST:
        return peers.server_jars(TARGET)
    return peers.maven(TARGET / f"kafka-{version}", version, [
        ("org.apache.kafka", "kafka_2.13", version), ("org.slf4j", "slf4j-simple", "1.7.36")])


class Side:
    """A cluster, as librdkafka sees it."""

    def __init__(self, bootstrap, **settings):
        self.bootstrap = bootstrap
        self.settings = {"bootstrap.servers": bootstrap, **QUIET, **settings}
        self.admin = AdminClient(self.settings)

    def call(self, method, *arguments, **options):
        """The results of a call of the admin client."""
        futures = getattr(self.admin, method)(*arguments, **options)
        return [it.result(TIMEOUT) for it in (futures.values() if isinstance(futures, dict) else [futures])]

    def partitions(self, topic):
        found = self.admin.list_topics(timeout=TIMEOUT).topics.get(topic)
        return found.partitions if found else {}

    def create(self, topic, partitions=1, replicas=1, configs=None):
        self.call("create_topics", [NewTopic(topic, partitions, replicas, config=configs or {})])
        wait_for(f"the leaders of {topic}",
                 lambda: sum(it.leader >= 0 for it in self.partitions(topic).values()) == partitions)

    def producer(self, transactional_id=None, **settings):
        own = {"transactional.id": transactional_id} if transactional_id else {}
        producer = Producer({**self.settings, "enable.idempotence": True, **own, **settings})
        if transactional_id:
            producer.init_transactions(TIMEOUT)
        return producer

    def write(self, topic, values, producer=None, **options):
        """Returns the offsets. A value may be a pair of key and value."""
        producer, results = self.producer() if producer is None else producer, []
        for value in values:
            key, value = value if isinstance(value, tuple) else (None, str(value))
            producer.produce(topic, value, key, **options, on_delivery=lambda *it: results.append(it))
        if producer.flush(TIMEOUT):
            fail(f"records for {topic} are not acknowledged")
        if errors := [error for error, _ in results if error]:
            raise KafkaException(errors[0])
        return [record.offset() for _, record in results]

    def consumer(self, group="reader", committed=False, **settings):
        return contextlib.closing(Consumer({
            **self.settings, "group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest",
            "isolation.level": "read_committed" if committed else "read_uncommitted", "check.crcs": True,
            "fetch.wait.max.ms": 20, **settings}))

    def read(self, topic, committed=False):
        """Partition, offset, timestamp, key, value and headers of all records."""
        left, records = set(self.partitions(topic)), []
        with self.consumer(committed=committed, **{"enable.partition.eof": True}) as consumer:
            consumer.assign([TopicPartition(topic, it, -2) for it in left])
            while left:
                it = consumer.poll(TIMEOUT)
                if it is None:
                    fail(f"a reader of {topic} is stuck in the partitions {left}")
                if not it.error():
                    records.append((it.partition(), it.offset(), it.timestamp(), it.key(), it.value(), it.headers()))
                elif it.error().code() == KafkaError._PARTITION_EOF:
                    left.discard(it.partition())
                else:
                    raise KafkaException(it.error())
        return sorted(records, key=lambda it: it[:2])

    def values(self, topic, committed=False):
        return [it[4] and it[4].decode() for it in self.read(topic, committed)]

    def range(self, topic, partition=0):
        with self.consumer() as consumer:
            return consumer.get_watermark_offsets(TopicPartition(topic, partition), TIMEOUT)

    def commit(self, group, topic, offset, epoch=-1):
        with self.consumer(group) as consumer:
            consumer.commit(offsets=[TopicPartition(topic, 0, offset, "note", epoch)], asynchronous=False)

    def committed(self, group, topic):
        with self.consumer(group) as consumer:
            return consumer.committed([TopicPartition(topic, 0)], TIMEOUT)[0]

    def trim(self, topic, offset):
        self.call("delete_records", [TopicPartition(topic, 0, offset)])


class Kafka(Side, contextlib.ExitStack):
    """Nodes with both roles. `listeners` are protocols besides PLAINTEXT, for the first node."""

    def __init__(self, directory, version=NEWEST, nodes=1, listeners=(), settings=None):
        contextlib.ExitStack.__init__(self)
        self.directory, self.processes = directory, {}
        self.java = ["java", "-Xmx512m", *QUICK_JVM, "-Dlog4j2.level=INFO", "-cp", f"{jars(version)}/*"]
        names = ["PLAINTEXT", "CONTROLLER", *listeners]
        self.addresses = {node: {name: f"127.0.0.1:{port}" for name, port in zip(names, free_ports(len(names)))}
                          for node in range(1, nodes + 1)}
        for node, own in self.addresses.items():
            self.file(node).write_text("".join(f"{name}={value}\n" for name, value in {
                "process.roles": "broker,controller", "node.id": node, "log.dirs": directory / f"kafka-{node}",
                "listeners": ",".join(f"{name}://{it}" for name, it in own.items()),
                "listener.security.protocol.map": ",".join(
                    f"{it}:{it.replace('CONTROLLER', 'PLAINTEXT')}" for it in names),
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": ",".join(f"{n}@{it['CONTROLLER']}" for n, it in self.addresses.items()),
                "offsets.topic.num.partitions": 2, "offsets.topic.replication.factor": nodes,
                "transaction.state.log.num.partitions": 2, "transaction.state.log.replication.factor": nodes,
                "transaction.state.log.min.isr": min(2, nodes), "min.insync.replicas": min(2, nodes),
                "default.replication.factor": nodes, "auto.create.topics.enable": "false",
                "group.initial.rebalance.delay.ms": 0, "log.cleaner.backoff.ms": 200,
                "log.cleaner.dedupe.buffer.size": 8 << 20, "log.initial.task.delay.ms": 0,
                "broker.heartbeat.interval.ms": 500, "broker.session.timeout.ms": 5_000,
                **(settings or {})}.items()))
        Side.__init__(self, ",".join(it["PLAINTEXT"] for it in self.addresses.values()))

    def __enter__(self):
        self.callback(lambda: [self.kill(it) for it in list(self.processes)])
        try:
            self.format("bWlycm9yLXNvdXJjZS1pZA")
            self.start(*self.addresses)
        except BaseException:
            self.close()
            raise
        return self

    def file(self, node):
        return self.directory / f"kafka-{node}.properties"

    def format(self, cluster_id):
        for node in self.addresses:
            run(*self.java, "kafka.tools.StorageTool", "format", "-t", cluster_id, "-c", self.file(node))

    def start(self, *nodes):
        logs = {node: self.directory / f"kafka-{node}.log" for node in nodes}
        for node, path in logs.items():
            with path.open("w") as log:
                self.processes[node] = subprocess.Popen([*self.java, "kafka.Kafka", self.file(node)],
                                                        stdout=log, stderr=log)

        def have_started():
            for node, path in logs.items():
                if self.processes[node].poll() is not None:
                    fail(f"Kafka did not start:\n{path.read_text()[-3000:]}")
            return all("Kafka Server started" in it.read_text() for it in logs.values())

        wait_for("Kafka", have_started, 240)
        # A node that has started may not know the other brokers yet. If a Metadata response omits a
        # broker, librdkafka fails the pending admin requests to that broker.
        wait_for("every Kafka node to list the running brokers",
                 lambda: all(self.brokers_listed_by(it) == set(self.processes) for it in self.processes))
        self.admin = AdminClient(self.settings)

    def brokers_listed_by(self, node):
        response = raw.call(self.addresses[node]["PLAINTEXT"], "Metadata", 12, Topics=[])
        return {it["NodeId"] for it in response["Brokers"]}

    def kill(self, node):
        process = self.processes.pop(node)
        process.kill()
        process.wait()
        # librdkafka repeats a request for metadata at the broker that it chose, also at a dead one.
        self.admin = AdminClient(self.settings)


class Mirror:
    """The commands of one mirror."""

    def __init__(self, cluster, name):
        self.cluster, self.name, self.here = cluster, name, Side(cluster.bootstrap)

    def create(self, *options):
        quick = ["mirror.metadata.refresh.interval.ms=300", "sync.group.offsets.interval.ms=300"]
        self.run("create", *(f"--config={it}" for it in quick), *options)
        return self

    def run(self, verb, *options):
        return json.loads(self.cluster.run("mirror", verb, self.name, *options, "-o", "json"))

    def refused(self, verb, *options):
        done = self.cluster.attempt("mirror", verb, self.name, *options)
        if done.returncode == 0:
            fail(f"mirror {verb} succeeded: {done.stdout}")
        return done.stdout + done.stderr

    def status(self):
        done = self.cluster.attempt("mirror", "status", self.name, "--partitions", "-o", "json")
        return json.loads(done.stdout)[0] if done.stdout else {"topics": [], "notes": [], "problems": [done.stderr]}

    def topic(self, name):
        return next((it for it in self.status()["topics"] if it["name"] == name), {})

    def wait(self, what, condition, within=TIMEOUT):
        return wait_for(what, condition, within, detail=lambda: json.dumps(self.status(), indent=1)[:5000])

    def catch_up(self, source, *topics):
        for topic in topics:
            ends = [source.range(topic, it)[1] for it in sorted(source.partitions(topic))]
            self.wait(f"{topic} to reach {ends}", lambda topic=topic, ends=ends: ends == [
                it["end_offset"] for it in self.topic(topic).get("partitions", [])])

    def stops(self, topic):
        """The reason."""
        self.wait(f"{topic} to stop", lambda: self.topic(topic).get("state") == "stopped")
        return self.topic(topic)["error"]


def assert_same(source, here, topic):
    for committed in (False, True):
        theirs, ours = source.read(topic, committed), here.read(topic, committed)
        difference = next(((a, b) for a, b in zip(theirs, ours) if a != b), None)
        if not theirs or difference or len(theirs) != len(ours):
            fail(f"{topic}, committed: {committed}: {len(theirs)} and {len(ours)} records, first {difference}")


def assert_same_values(source, here, topic):
    """Each side compacts by itself: the last record of each key, and all records that both have."""
    def last(records):
        by_key = {(it[0], it[3]): it for it in records}
        return {key: it for key, it in by_key.items() if it[4] is not None}

    theirs, ours = last(source.read(topic, True)), last(here.read(topic, True))
    if not theirs or theirs != ours:
        fail(f"{topic}: {[(it, theirs.get(it), ours.get(it)) for it in theirs | ours if theirs.get(it) != ours.get(it)]}")
    theirs = {it[:2]: it for it in source.read(topic)}
    if different := [it for it in here.read(topic) if theirs.get(it[:2], it) != it]:
        fail(f"{topic} has other records: {different[:3]}")
