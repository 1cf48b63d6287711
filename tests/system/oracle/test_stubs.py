"""A broker does for generated stubs what librdkafka does with Apache Kafka."""

from confluent_kafka import TopicPartition
from harness import free_ports, wait_for
from mirror.source import TIMEOUT, Kafka, Side
from oracle.compare import YESTERDAY
from stubs.calls import Log, pb

PARTITIONS, TAKEN = 3, 4
# Key, value and headers.
RECORDS = [(f"key-{it}".encode(), str(it).encode(), []) for it in range(40)] + [
    (b"", b"empty key", []), (b"tombstone", None, []), (b"empty", b"", []), (b"\xff\0", b"\xfe", []),
    ("schl\u00fcssel".encode(), b"headers", [("twice", b"1"), ("twice", b"\xff")])]


def with_librdkafka(kafka):
    """Writes the records, and copies and commits the first records of each partition."""
    plain, atomic = kafka.producer(partitioner="murmur2"), kafka.producer("copier", partitioner="murmur2")
    for key, value, headers in RECORDS:
        kafka.write("input", [(key, value)], plain, headers=headers, timestamp=YESTERDAY)
    for group in "plain", "atomic":
        with kafka.consumer(group, **{"group.protocol": "consumer"}) as consumer:
            consumer.subscribe(["input"])
            read = consumer.consume(len(RECORDS), TIMEOUT)
            for partition in range(PARTITIONS):
                taken = [it for it in read if it.partition() == partition][:TAKEN]
                if group == "plain":
                    consumer.commit(taken[-1], asynchronous=False)
                    continue
                atomic.begin_transaction()
                kafka.write("output", [(it.key(), it.value()) for it in taken], atomic, timestamp=YESTERDAY)
                offsets = [TopicPartition("input", partition, taken[-1].offset() + 1)]
                atomic.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT)
                atomic.commit_transaction(TIMEOUT)
            yield membership(kafka, group)


def with_stubs(log, ottla):
    def record(key, value, headers=()):
        return pb.PlainRecord(key_bytes=key, value_bytes=value, null_value=value is None, timestamp_ms=YESTERDAY,
                              headers=[pb.PlainHeader(key=name, value_bytes=it) for name, it in headers])

    plain, atomic = log.CreateProducer().producer, log.CreateProducer(transactional_id="copier").producer
    log.Publish(topic="input", records=[record(*it) for it in RECORDS], producer=plain, sequence=1)
    for group in "plain", "atomic":
        stream, read = log.Subscribe(topic="input", group=group, earliest=True, as_bytes=True, max_response_records=TAKEN), {}
        while len(read) < PARTITIONS:
            response = next(stream)
            read.setdefault(response.records[0].partition, response)
        for sequence, taken in enumerate(read.values(), 1):
            if group == "plain":
                log.Ack(ack_tokens=[taken.ack_token])
                continue
            write = pb.TopicRecords(topic="output", records=[record(it.key_bytes, it.value_bytes) for it in taken.records])
            log.PublishAtomic(producer=atomic, sequence=sequence, writes=[write], ack_tokens=[taken.ack_token])
        yield membership(ottla, group)
        stream.cancel()


def membership(side, group):
    [it] = side.call("describe_consumer_groups", [group])
    return it.type, it.state, it.partition_assignor, [
        sorted(owned.partition for owned in member.assignment.topic_partitions) for member in it.members]


def stored(side):
    wait_for("the commit markers", lambda: len(side.read("output", True)) == PARTITIONS * TAKEN)
    for topic in "input", "output":
        yield side.read(topic, True), [side.range(topic, it) for it in range(PARTITIONS)]
    for group in "plain", "atomic":
        wait_for("the leave", lambda group=group: not membership(side, group)[-1])
        with side.consumer(group, committed=True) as consumer:
            offsets = consumer.committed([TopicPartition("input", it) for it in range(PARTITIONS)], TIMEOUT)
        yield membership(side, group), [it.offset for it in offsets]


def test_stubs_leave_the_same_records_groups_and_offsets(directory, start_cluster):
    cluster = start_cluster("--nodes", "1", "--base-port", str(free_ports(2)[0]))
    ottla = Side(cluster.bootstrap)
    with Kafka(directory, settings={"group.consumer.assignor.offload.enable": "false"}) as kafka:
        for side in kafka, ottla:
            for topic in "input", "output":
                side.create(topic, PARTITIONS)
        assert list(with_stubs(Log(cluster.bootstrap), ottla)) == list(with_librdkafka(kafka))
        assert list(stored(ottla)) == list(stored(kafka))
