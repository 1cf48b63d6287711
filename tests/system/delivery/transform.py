"""Consumes, transforms and produces with librdkafka, with one of the three delivery strategies.
Several copies share the input. With exactly-once, each has a transactional id of its own. It ends
with an error after any failure; whatever was not committed is read again by the next one.

    transform.py BOOTSTRAP STRATEGY INPUT OUTPUT GROUP TRANSACTIONAL_ID"""

import sys

from confluent_kafka import Consumer, Producer, TopicPartition

# How long a call of the coordinator may take, in seconds.
PATIENCE = 30


def read(consumer):
    records = consumer.consume(5_000, 0.5)
    for record in records:
        if record.error():
            raise RuntimeError(record.error())
    return records


def write(producer, records, target, on_delivery=None):
    for record in records:
        producer.produce(target, record.value() + b"!", record.key(), on_delivery=on_delivery)
        producer.poll(0)


def commit(consumer, records):
    if not records:
        return
    for committed in consumer.commit(asynchronous=False):
        if committed.error:
            raise RuntimeError(committed.error)


def at_most_once(consumer, producer, target):
    """Commits before it works: what a failure interrupts is lost."""
    while True:
        records = read(consumer)
        commit(consumer, records)
        write(producer, records, target)


def at_least_once(consumer, producer, target):
    """Commits what it has finished: what a failure interrupts may be done twice."""
    def check(error, _):
        if error:
            raise RuntimeError(error)

    while True:
        records = read(consumer)
        write(producer, records, target, check)
        producer.flush()
        commit(consumer, records)


def exactly_once(consumer, producer, target):
    """Commits its results and what it has read in one transaction."""
    producer.init_transactions(PATIENCE)
    while True:
        records = read(consumer)
        if not records:
            continue
        producer.begin_transaction()
        write(producer, records, target)
        ends = {(it.topic(), it.partition()): it.offset() + 1 for it in records}
        offsets = [TopicPartition(*partition, offset) for partition, offset in ends.items()]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), PATIENCE)
        producer.commit_transaction(PATIENCE)


STRATEGIES = {"at-most-once": at_most_once, "at-least-once": at_least_once,
              "exactly-once": exactly_once}


def main(bootstrap, strategy, source, target, group, transactional_id):
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group,
                         "enable.auto.commit": False, "auto.offset.reset": "earliest",
                         "isolation.level": "read_committed", "session.timeout.ms": 10_000})
    consumer.subscribe([source])
    settings = {"bootstrap.servers": bootstrap, "enable.idempotence": True}
    if strategy == "exactly-once":
        settings |= {"transactional.id": transactional_id, "transaction.timeout.ms": 20_000}
    work = STRATEGIES[strategy]
    work(consumer, Producer(settings), target)


if len(sys.argv) != 7 or sys.argv[2] not in STRATEGIES:
    sys.exit(f"{__doc__}\n\nSTRATEGY is one of {', '.join(STRATEGIES)}.")
main(*sys.argv[1:])
