"""librdkafka's clients, single Kafka requests, and settings that shorten the waits for both."""

import contextlib
import functools
import json
import threading
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ElectionType,
    KafkaError,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, OffsetSpec
from harness import wait_for
from oracle import servers

# In seconds, for whatever is expected to happen.
TIMEOUT = 60
QUICK_BROKER = {"compaction_check_interval_ms": 100}
QUICK_CLUSTER = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1,
                 "group.consumer.min.heartbeat.interval.ms": 100, "group.consumer.heartbeat.interval.ms": 100}
QUICK_CLIENT = {"log_level": 0, "retry.backoff.ms": 20, "retry.backoff.max.ms": 200, "reconnect.backoff.ms": 20,
                "reconnect.backoff.max.ms": 200}
CONSUMER_PROTOCOL = {"group.protocol": "consumer"}

soon = functools.partial(wait_for, within=TIMEOUT, interval=0.01)


def prepare(_):
    """Single requests are encoded by the definitions in Kafka's jars."""
    servers.jars()


def host_and_port(address):
    host, _, port = address.rpartition(":")
    return host, int(port)


def connect(address, tls=None):
    """A connection for a sequence of single requests, as a context manager."""
    return contextlib.closing(servers.Connection(servers.kafka_protocol(), host_and_port(address)[1], tls))


def results(futures):
    """Those of a call of the admin client."""
    return [future.result(TIMEOUT) for future in futures.values()]


def assigned_topics(consumer):
    return sorted({partition.topic for partition in consumer.assignment()})


def poll_until(what, condition, *consumers):
    """Polls consumers, none of which may report an error. Returns the records that arrive meanwhile."""
    records = []

    def holds():
        for consumer in consumers:
            for record in consumer.consume(1000, 0.01):
                assert not record.error()
                records.append(record)
        return condition(records)

    soon(what, holds)
    return records


@contextlib.contextmanager
def repeating(*steps):
    """Repeats each step in a thread of its own. Yields a function that raises the error of a failed step."""
    stopping = threading.Event()

    def repeat(step):
        while not stopping.is_set():
            step()

    def check():
        for future in futures:
            if future.done():
                future.result()

    with ThreadPoolExecutor(len(steps)) as pool:
        futures = [pool.submit(repeat, step) for step in steps]
        try:
            yield check
        finally:
            stopping.set()
    check()


class Clients(contextlib.ExitStack):
    """Makes clients of one cluster, and closes the consumers at its end."""

    def __init__(self, bootstrap, settings=None):
        super().__init__()
        self.settings = {"bootstrap.servers": bootstrap} | QUICK_CLIENT | (settings or {})

    @functools.cached_property
    def admin(self):
        return AdminClient(self.settings)

    def producer(self, settings=None):
        return Producer(self.settings | {"linger.ms": 0} | (settings or {}))

    def transactional_producer(self, transactional_id, settings=None):
        producer = self.producer({"transactional.id": transactional_id} | (settings or {}))
        producer.init_transactions(TIMEOUT)
        return producer

    def consumer(self, group, settings=None):
        usual = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False,
                 "fetch.wait.max.ms": 50}
        consumer = Consumer(self.settings | usual | (settings or {}))
        self.callback(consumer.close)
        return consumer

    def member(self, group, topic, settings=None):
        """A consumer that has joined the group, and has partitions of the topic."""
        consumer = self.consumer(group, settings)
        consumer.subscribe([topic])
        poll_until(f"a member has partitions of {topic}", lambda _: consumer.assignment(), consumer)
        return consumer

    def create_topic(self, name, partitions=1, config=None, replicas=None):
        placement = {"replica_assignment": [replicas] * partitions} if replicas else {}
        results(self.admin.create_topics([NewTopic(name, partitions, config=config or {}, **placement)]))
        soon(f"{name} has leaders", lambda: sum(found.leader >= 0 for found in self.partitions(name)) == partitions)
        return name

    def metadata(self):
        return self.admin.list_topics(timeout=TIMEOUT)

    def partitions(self, topic):
        described = self.metadata().topics.get(topic)
        return list(described.partitions.values()) if described else []

    def config(self, kind, name):
        """The values of a resource's settings."""
        (entries,) = results(self.admin.describe_configs([ConfigResource(kind, name)]))
        return {key: entry.value for key, entry in entries.items()}

    def offset(self, topic, spec):
        return results(self.admin.list_offsets({TopicPartition(topic, 0): spec}))[0].offset

    def end_offset(self, topic):
        return self.offset(topic, OffsetSpec.latest())

    def write(self, topic, values, settings=None):
        write(self.producer(settings), topic, values)

    def read(self, topic):
        """The committed records of partition 0."""
        consumer = self.consumer("reader", {"enable.partition.eof": True, "isolation.level": "read_committed"})
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        records = []
        while (record := consumer.poll(TIMEOUT)) is not None and not record.error():
            records.append(record)
        consumer.close()
        assert record is not None, f"the end of {topic} does not come"
        assert record.error().code() == KafkaError._PARTITION_EOF
        return records

    def read_values(self, topic):
        return [record.value() for record in self.read(topic)]

    def elect(self, leader, partitions):
        """Makes the preferred replica lead these pairs of topic and partition."""
        wanted = [TopicPartition(*partition) for partition in partitions]
        self.admin.elect_leaders(ElectionType.PREFERRED, wanted).result(TIMEOUT)

        def leads_all():
            topics = self.metadata().topics
            return all(topics[topic].partitions[index].leader == leader for topic, index in partitions)

        soon(f"broker {leader} leads", leads_all)


def write(producer, topic, values, key=None):
    """Writes to partition 0. Every record must be acknowledged."""
    errors = []
    for value in values:
        producer.produce(topic, value, key, partition=0, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT) == 0
    assert not any(errors)


def committed_offset(consumer, topic):
    return consumer.committed([TopicPartition(topic, 0)], TIMEOUT)[0].offset


def await_markers(cluster, transactional_id):
    """The markers of a transaction follow the response to its commit."""
    def is_complete():
        return any(transaction["transactional_id"] == transactional_id and transaction["state"].startswith("Complete")
                   for transaction in json.loads(cluster.run("txn", "list", "-o", "json")))

    soon(f"the transaction of {transactional_id} is complete", is_complete)
