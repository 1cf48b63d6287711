"""A Kafka application, which case.py runs on the host and in a container.

    client.py ACTION SETTINGS_AS_JSON [ARGUMENT…]"""

import json
import sys
import time

from confluent_kafka import Consumer, Producer

RECORDS = 100
DEADLINE = 40


def until(what, condition):
    deadline = time.monotonic() + DEADLINE
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {what}")


def values(side):
    return [f"{side} {number}" for number in range(RECORDS)]


def write(settings, topic, side):
    producer, errors = Producer({**settings, "enable.idempotence": True}), []
    for value in values(side):
        producer.produce(topic, value, key=value, on_delivery=lambda error, _: errors.append(error))
    if producer.flush(DEADLINE) or any(errors):
        sys.exit(f"not all records were written to {topic}: {set(map(str, errors))}")


def transact(settings, topic, side):
    producer = Producer({**settings, "transactional.id": side})
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    for value in values(side):
        producer.produce(topic, value, key=value)
    producer.commit_transaction(DEADLINE)


def read(settings, topic, group, *sides):
    """Reads exactly the records of these sides in a group, and commits."""
    consumer = Consumer({**settings, "group.id": group, "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, "fetch.wait.max.ms": 50})
    consumer.subscribe([topic])
    expected, found = sorted(it for side in sides for it in values(side)), []

    def has_all():
        for record in consumer.consume(RECORDS, 0.1):
            if record.error():
                sys.exit(f"cannot read {topic}: {record.error()}")
            found.append(record.value().decode())
        return len(found) >= len(expected)

    until(f"{topic} has the records of {sides}", has_all)
    if sorted(found) != expected:
        sys.exit(f"{topic} has other records: {found}")
    if errors := [it.error for it in consumer.commit(asynchronous=False) if it.error]:
        sys.exit(f"cannot commit: {errors}")
    consumer.close()


def exchange(settings, topic, side, *sides):
    """Ends only once the other sides have written, too. The first writer creates the topic."""
    write(settings, topic, side)
    read(settings, topic, side, *sides)
    brokers = Producer(settings).list_topics(timeout=DEADLINE).brokers.values()
    print(",".join(sorted(f"{it.host}:{it.port}" for it in brokers)))


def refused(settings, topic, reason):
    """A write must fail with an error that names the reason."""
    errors, outcomes = [], []
    producer = Producer({**settings, "error_cb": errors.append, "log_level": 0})
    producer.produce(topic, "refused", on_delivery=lambda error, _: outcomes.append(error))

    def is_refused():
        producer.poll(0.1)
        if any(it is None for it in outcomes):
            sys.exit(f"the record was written to {topic}")
        return any(reason in str(it) for it in errors + outcomes)

    try:
        until(f"an error says {reason}", is_refused)
    finally:
        print(*errors, *outcomes, sep="\n", file=sys.stderr)


if __name__ == "__main__":
    action = {it.__name__: it for it in (write, transact, read, exchange, refused)}[sys.argv[1]]
    action(json.loads(sys.argv[2]), *sys.argv[3:])
