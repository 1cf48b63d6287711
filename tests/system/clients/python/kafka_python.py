"""The tour of kafka-python."""

import signal
import sys
import time

from kafka import KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import KafkaAdminClient, NewTopic

import secured

SECURITY = secured.kafka_python()
CODECS = [None, "gzip", "snappy", "lz4", "zstd"]
EACH = 200


def read(bootstrap, partitions, seek, count):
    consumer = KafkaConsumer(bootstrap_servers=bootstrap, **SECURITY, auto_offset_reset="none",
                             enable_auto_commit=False)
    consumer.assign(partitions)
    seek(consumer)
    records, deadline = [], time.monotonic() + 30
    while len(records) < count and time.monotonic() < deadline:
        for some in consumer.poll(500).values():
            records.extend(some)
    consumer.close()
    assert len(records) == count, f"{len(records)} of {count} records"
    return records


def wait_until_listed(admin, topic, is_listed):
    """Each broker learns of a change at its own time, as in Kafka."""
    deadline = time.monotonic() + 30
    while (topic in admin.list_topics()) != is_listed:
        assert time.monotonic() < deadline, "the list of topics is old"
        time.sleep(0.05)


def tour(bootstrap, topic):
    admin = KafkaAdminClient(bootstrap_servers=bootstrap, **SECURITY)
    admin.create_topics([NewTopic(topic, 3, 3)])
    wait_until_listed(admin, topic, True)
    for codec in CODECS:
        for idempotent in (False, True):
            producer = KafkaProducer(bootstrap_servers=bootstrap, **SECURITY, compression_type=codec,
                                     enable_idempotence=idempotent)
            sent = [producer.send(topic, key=b"%d" % number, headers=[("h", b"1"), ("h", b"2")],
                                  value=f"{codec}-{idempotent}-{number}".encode())
                    for number in range(EACH)]
            producer.flush(30)
            assert all(future.succeeded() for future in sent)
            producer.close()
    count = EACH * len(CODECS) * 2
    partitions = [TopicPartition(topic, index) for index in range(3)]
    records = read(bootstrap, partitions, lambda c: c.seek_to_beginning(), count)
    assert len({record.value for record in records}) == count
    assert list(records[0].headers) == [("h", b"1"), ("h", b"2")]

    first = partitions[0]
    consumer = KafkaConsumer(bootstrap_servers=bootstrap, **SECURITY)
    end = consumer.end_offsets([first])[first]
    last = max(record.timestamp for record in records if record.partition == 0)
    found = consumer.offsets_for_times({first: last})[first]
    assert 0 < found.offset < end
    consumer.close()
    [record, *_] = read(bootstrap, [first], lambda c: c.seek(first, end - 5), 5)
    assert record.offset == end - 5
    admin.delete_topics([topic])
    wait_until_listed(admin, topic, False)
    admin.close()


def member(bootstrap, topic, group):
    stopped = []
    signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))
    consumer = KafkaConsumer(topic, bootstrap_servers=bootstrap, **SECURITY, group_id=group,
                             auto_offset_reset="earliest", auto_commit_interval_ms=500)
    while not stopped:
        for records in consumer.poll(100).values():
            for record in records:
                print(record.value.decode(), flush=True)
    consumer.close()


if __name__ == "__main__":
    {"tour": tour, "member": member}[sys.argv[1]](*sys.argv[2:])
