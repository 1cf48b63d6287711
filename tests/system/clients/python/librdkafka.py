"""The tour of librdkafka, through confluent-kafka."""

import signal
import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import (AclBinding, AclBindingFilter, AclOperation, AclPermissionType,
                                   AdminClient, ConfigResource, NewTopic, ResourcePatternType,
                                   ResourceType, ScramCredentialInfo, ScramMechanism,
                                   UserScramCredentialDeletion, UserScramCredentialUpsertion)

import secured

SECURITY = secured.librdkafka()
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
EACH = 300


def produce(bootstrap, topic, codec, idempotent):
    producer = Producer({**SECURITY, "bootstrap.servers": bootstrap, "compression.type": codec,
                         "enable.idempotence": idempotent})
    errors = []
    for number in range(EACH):
        producer.produce(topic, key=f"k{number}", value=f"{codec}-{idempotent}-{number}",
                         headers=[("h", b"1"), ("h", b"2")],
                         on_delivery=lambda error, _: errors.append(error) if error else None)
    assert producer.flush(30) == 0 and not errors, errors[:3]


def read(bootstrap, positions, count):
    consumer = Consumer({**SECURITY, "bootstrap.servers": bootstrap, "group.id": "unused",
                         "enable.auto.commit": False, "auto.offset.reset": "error"})
    consumer.assign(positions)
    records, deadline = [], time.monotonic() + 30
    while len(records) < count and time.monotonic() < deadline:
        for record in consumer.consume(500, 0.5):
            assert not record.error(), record.error()
            records.append(record)
    consumer.close()
    assert len(records) == count, f"{len(records)} of {count} records"
    return records


def rule(kind, name, who, operation):
    return AclBinding(kind, name, ResourcePatternType.LITERAL, who, "*", operation,
                      AclPermissionType.ALLOW)


def rules_of(who):
    return AclBindingFilter(ResourceType.ANY, None, ResourcePatternType.ANY, who, None,
                            AclOperation.ANY, AclPermissionType.ANY)


def permissions(admin, topic):
    """Makes rules and passwords, and removes them. In an open cluster they have no effect."""
    bob = rule(ResourceType.TOPIC, topic, "User:bob", AclOperation.READ)
    [created] = admin.create_acls([bob]).values()
    created.result()
    assert admin.describe_acls(rules_of("User:bob")).result() == [bob]
    [deleted] = admin.delete_acls([rules_of("User:bob")]).values()
    assert deleted.result() == [bob]

    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 8192)
    user = f"user-of-{topic}"
    changes = [UserScramCredentialUpsertion(user, info, b"secret"),
               UserScramCredentialDeletion(user, ScramMechanism.SCRAM_SHA_256)]
    for change in changes:
        admin.alter_user_scram_credentials([change])[user].result()
        if change is changes[0]:
            [known] = admin.describe_user_scram_credentials([user])[user].result() \
                .scram_credential_infos
            assert (known.mechanism, known.iterations) == (info.mechanism, 8192)


def tour(bootstrap, topic):
    admin = AdminClient({**SECURITY, "bootstrap.servers": bootstrap})
    new = NewTopic(topic, 3, 3, config={"retention.ms": "3600000"})
    admin.create_topics([new])[topic].result()
    described = admin.list_topics(topic, timeout=10)
    assert len(described.brokers) == 3 and len(described.topics[topic].partitions) == 3
    resource = ConfigResource(ResourceType.TOPIC, topic)
    configs = admin.describe_configs([resource])[resource].result()
    assert configs["retention.ms"].value == "3600000" and not configs["retention.ms"].is_default

    for codec in CODECS:
        for idempotent in (False, True):
            produce(bootstrap, topic, codec, idempotent)
    count = EACH * len(CODECS) * 2
    start = [TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(3)]
    records = read(bootstrap, start, count)
    assert len({record.value() for record in records}) == count
    assert records[0].headers() == [("h", b"1"), ("h", b"2")]

    consumer = Consumer({**SECURITY, "bootstrap.servers": bootstrap, "group.id": "unused"})
    _, end = consumer.get_watermark_offsets(TopicPartition(topic, 0), timeout=10)
    last = max(r.timestamp()[1] for r in records if r.partition() == 0)
    [found] = consumer.offsets_for_times([TopicPartition(topic, 0, last)], timeout=10)
    consumer.close()
    assert 0 < found.offset < end
    [record, *_] = read(bootstrap, [TopicPartition(topic, 0, end - 5)], 5)
    assert record.offset() == end - 5
    permissions(admin, topic)
    admin.delete_topics([topic])[topic].result()


def write(bootstrap, topic, seconds):
    producer = Producer({**SECURITY, "bootstrap.servers": bootstrap, "enable.idempotence": True,
                         "linger.ms": 2, "delivery.timeout.ms": 60_000})

    def delivered(error, record):
        if error is None:
            print(record.value().decode(), flush=True)

    end, number = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        try:
            producer.produce(topic, key=str(number), value=str(number), on_delivery=delivered)
            number += 1
            producer.poll(0.0005)
        except BufferError:
            # The queue is full while a broker is gone.
            producer.poll(0.1)
    assert producer.flush(60) == 0


def member(bootstrap, topic, group, protocol="classic", instance=None):
    stopped = []
    signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))
    config = {**SECURITY, "bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest",
              "auto.commit.interval.ms": 500}
    if protocol == "cooperative":
        config["partition.assignment.strategy"] = "cooperative-sticky"
    else:
        config["group.protocol"] = protocol
    if instance:
        config["group.instance.id"] = instance
    consumer = Consumer(config)
    consumer.subscribe([topic])
    while not stopped:
        for record in consumer.consume(100, 0.1):
            # A broker or the coordinator may be gone for a moment.
            if not record.error():
                print(record.value().decode(), flush=True)
    consumer.close()


if __name__ == "__main__":
    mode, *arguments = sys.argv[1:]
    if mode == "tour":
        tour(*arguments)
    elif mode == "member":
        member(*arguments)
    else:
        write(arguments[0], arguments[1], float(arguments[2]))
