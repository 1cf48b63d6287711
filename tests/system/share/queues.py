"""A topic with its share group, and three clients behind one interface."""

import contextlib
import functools
import json
import subprocess
import sys
import uuid
from pathlib import Path
from typing import NamedTuple

import grpc
import peers
from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
from harness import ROOT, TARGET, run, tiers, wait_for
from harness.java import QUICK_JVM
from mirror.source import QUIET

ACCEPT, RELEASE, REJECT, RENEW = "ACCEPT", "RELEASE", "REJECT", "RENEW"
# Locks and sessions outlast every wait, so a record that comes back in time was released.
TIMEOUT, LONG_MS = 40, 60_000
POLL_MS = 50
CLUSTER_SETTINGS = {
    "group.share.min.record.lock.duration.ms": 1000, "group.share.record.lock.duration.ms": LONG_MS,
    "group.share.min.heartbeat.interval.ms": 100, "group.share.heartbeat.interval.ms": 100,
    "group.share.min.session.timeout.ms": 1000, "group.share.session.timeout.ms": LONG_MS,
    "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 1}
DEAD_LETTERS = {"errors.deadletterqueue.group.enable": "true"}

sys.path.append(str(ROOT / "proto"))
share_pb, share_grpc = grpc.protos_and_services("ottla/v1/share.proto")


def configure(cluster, more=None):
    cluster.run("cluster", "alter", *tiers.options(CLUSTER_SETTINGS | (more or {})))
    return cluster


@functools.cache
def driver_command():
    jars, classes = f"{peers.server_jars(TARGET)}/*", TARGET / "clients" / "share"
    run("javac", *(f"-J{it}" for it in QUICK_JVM), "-proc:none", "-cp", jars, "-d", classes,
        Path(__file__).with_name("Driver.java"))
    return ["java", "-Xmx256m", *QUICK_JVM, "-cp", f"{classes}:{jars}", "Driver"]


class JavaError(Exception):
    pass


class Jvm(contextlib.AbstractContextManager):
    """Runs Driver.java."""

    def __init__(self):
        self.process = subprocess.Popen(driver_command(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def call(self, *call):
        print(json.dumps(call), file=self.process.stdin, flush=True)
        response = json.loads(self.process.stdout.readline())
        if "error" in response:
            raise JavaError(response["error"])
        return response["result"]

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


class Job(NamedTuple):
    partition: int
    offset: int
    value: str
    deliveries: int


class Consumer:
    """Subclasses have `poll`, `close`, and `acknowledge`, which commits and returns the names of the errors."""

    def __init__(self, queue):
        self.queue, self.name = queue, str(uuid.uuid4())

    def settings(self, own):
        return {**self.queue.connection, "group.id": self.queue.name, "client.id": self.name,
                "share.acknowledgement.mode": "explicit", "fetch.max.wait.ms": POLL_MS, **own}

    def receive(self):
        """The jobs of the next poll that has any. Polls are long: after an empty one, Java's client may prefetch."""
        return wait_for("jobs", lambda: self.poll(TIMEOUT * 1000 // 2), TIMEOUT, 0, self.queue.offsets)

    def answer(self, jobs, *types):
        """Acknowledges with one type for all jobs, or with one for each."""
        assert self.acknowledge(list(zip(jobs, types * len(jobs) if len(types) == 1 else types, strict=True))) == []
        return jobs

    def work(self, count, answer=ACCEPT):
        """Acknowledges jobs until it has had so many."""
        jobs = []
        while len(jobs) < count:
            jobs += self.answer(self.receive(), answer)
        return sorted(jobs)


class Java(Consumer):
    def __init__(self, queue, jvm=None, **settings):
        super().__init__(queue)
        self.jvm = jvm or queue.jvm
        self.jvm.call("subscribe", self.name, self.settings(settings), queue.name)

    def poll(self, timeout_ms=POLL_MS):
        return [Job(*it) for it in self.jvm.call("poll", self.name, timeout_ms)]

    def acknowledge(self, answers):
        return self.jvm.call("acknowledge", self.name, self.queue.name, [(*job[:2], it) for job, it in answers])

    def close(self):
        self.jvm.call("close", self.name)


class Librdkafka(Consumer):
    def __init__(self, queue, **settings):
        super().__init__(queue)
        settings = self.settings(settings)
        settings["fetch.wait.max.ms"] = settings.pop("fetch.max.wait.ms")
        self.consumer = ShareConsumer(settings | QUIET)
        self.consumer.subscribe([queue.name])

    def poll(self, timeout_ms=POLL_MS):
        records = list(self.consumer.poll(timeout_ms / 1000))
        if errors := [it.error() for it in records if it.error()]:
            raise KafkaException(errors[0])
        return [Job(it.partition(), it.offset(), it.value().decode(), it.delivery_count()) for it in records]

    def acknowledge(self, answers):
        for job, it in answers:
            self.consumer.acknowledge_offset(self.queue.name, job.partition, job.offset, AcknowledgeType[it])
        return [it.args[0].name() for it in self.consumer.commit_sync(TIMEOUT).values() if it]

    def close(self):
        self.consumer.close()


class Grpc(Consumer):
    """Calls a broker that leads no partition of the topic."""

    def __init__(self, queue, max_records=0):
        super().__init__(queue)
        leaders = {it.leader for it in queue.side.partitions(queue.name).values()}
        self.service = queue.service(min(queue.brokers().keys() - leaders))
        self.member, self.max_records = {"group": queue.name, "member": self.name}, max_records

    def poll(self, timeout_ms=POLL_MS):
        request = share_pb.ReceiveRequest(**self.member, topics=[self.queue.name], max_records=self.max_records,
                                          max_wait_ms=timeout_ms)
        return [Job(it.record.partition, it.record.offset, it.record.value, it.delivery_count)
                for it in self.service.Receive(request, TIMEOUT).deliveries]

    def acknowledge(self, answers):
        request = share_pb.AcknowledgeRequest(**self.member, acknowledgements=[
            {"topic": self.queue.name, "partition": job.partition, "offset": job.offset, "type": f"ACKNOWLEDGE_TYPE_{it}"}
            for job, it in answers])
        return [it.error.reason for it in self.service.Acknowledge(request, TIMEOUT).failures]

    def close(self):
        self.service.LeaveShareGroup(share_pb.LeaveShareGroupRequest(**self.member), TIMEOUT)


class Queue(contextlib.ExitStack):
    """A topic and a share group of one name. The group begins at the earliest offset unless `group` says otherwise.
    `login` has the settings with which Java's clients authenticate."""

    def __init__(self, side, jvm, partitions=1, topic=None, group=None, login=None):
        super().__init__()
        self.side, self.jvm, self.name, self.consumers = side, jvm, f"jobs-{uuid.uuid4().hex[:8]}", []
        self.dead_letter_topic = f"dlq.{self.name}"
        self.connection = {"bootstrap.servers": side.bootstrap, **(login or {})}
        side.create(self.name, partitions, -1, topic)
        self.configure({"share.auto.offset.reset": "earliest", **(group or {})})
        jvm.call("admin", self.name, self.connection)
        self.callback(jvm.call, "close", self.name)

    def configure(self, settings):
        """Changes settings of the group, and waits until the brokers have them."""
        def resource(**options):
            return ConfigResource(ConfigResource.Type.GROUP, self.name, **options)

        def is_known(broker):
            [known] = self.side.call("describe_configs", [resource()], broker=broker)
            return all(known[name].value == str(it) for name, it in settings.items())

        self.side.call("incremental_alter_configs", [resource(incremental_configs=[
            ConfigEntry(name, str(it), incremental_operation=AlterConfigOpType.SET) for name, it in settings.items()])])
        wait_for("the group's settings", lambda: all(map(is_known, self.brokers())), TIMEOUT, 0.01)

    def add_dead_letter_topic(self, copy=True):
        self.side.create(self.dead_letter_topic, 1, -1, DEAD_LETTERS)
        self.configure({"errors.deadletterqueue.topic.name": self.dead_letter_topic,
                        "errors.deadletterqueue.copy.record.enable": str(copy).lower()})

    def producer(self, **settings):
        """It sends one batch with each flush."""
        return self.side.producer(**{"enable.idempotence": False, "linger.ms": 10_000, **settings})

    def write(self, values, partition=0, **settings):
        self.side.write(self.name, values, self.producer(**settings), partition=partition)

    def join(self, client, **settings):
        self.consumers.append(client(self, **settings))
        return self.consumers[-1]

    def leave(self, consumer):
        self.consumers.remove(consumer)
        consumer.close()

    def __exit__(self, *error):
        while self.consumers:
            self.callback(self.consumers.pop().close)
        return super().__exit__(*error)

    def admin(self, command, *arguments):
        """A call of Java's Admin about the group."""
        return self.jvm.call(command, self.name, self.name, *arguments)

    def offsets(self):
        """The start offset and the lag of each partition."""
        return [tuple(it) for it in self.admin("offsets")]

    def reaches(self, *offsets):
        wait_for(f"start offsets and lags {offsets}", lambda: self.offsets() == [*offsets], TIMEOUT, 0.02, self.offsets)

    def brokers(self):
        return self.side.admin.list_topics(timeout=TIMEOUT).brokers

    def service(self, broker):
        address = self.brokers()[broker]
        channel = grpc.insecure_channel(f"{address.host}:{address.port}", [("grpc.primary_user_agent", self.name)])
        return share_grpc.ShareServiceStub(self.enter_context(channel))

    def coordinator(self):
        return self.admin("coordinator")

    def describe(self, service=None):
        """What ShareService says of the first partition."""
        request = share_pb.DescribeShareGroupRequest(group=self.name)
        return (service or self.service(self.coordinator())).DescribeShareGroup(request, TIMEOUT).partitions[0]
