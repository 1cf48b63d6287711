"""Lines to and from a topic, exactly once, with librdkafka.

    pipe.py produce BOOTSTRAP TOPIC     writes lines of key and value in transactions
    pipe.py consume BOOTSTRAP TOPIC     prints partition, offset, key and value of all that is committed

Fields are separated by tabs."""

import itertools
import sys

import secured
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

TRANSACTION_RECORDS = 5_000


def commit(producer, topic, lines):
    """Whether the lines are committed; if not, they are aborted. Without a timeout, librdkafka's calls
    retry for as long as a transaction may last."""
    producer.begin_transaction()
    for line in lines:
        key, value = line.rstrip("\n").split("\t")
        try:
            producer.produce(topic, value, key)
        except KafkaException as error:
            # The transaction has failed already, and the commit raises the cause.
            if error.args[0].code() != KafkaError._STATE:
                raise
    try:
        producer.commit_transaction()
    except KafkaException as error:
        if not error.args[0].txn_requires_abort():
            raise
        print(f"aborted after {error}", file=sys.stderr)
        producer.abort_transaction()
        return False
    return True


def produce(config, topic):
    producer = Producer(config | {"transactional.id": topic})
    producer.init_transactions()
    # Each line is sent as it arrives, so a transaction is open while the input pauses.
    for first in sys.stdin:
        lines = itertools.chain([first], itertools.islice(sys.stdin, TRANSACTION_RECORDS - 1))
        while True:
            attempt, lines = itertools.tee(lines)
            if commit(producer, topic, attempt):
                break


def consume(config, topic):
    consumer = Consumer(config | {"group.id": topic, "auto.offset.reset": "earliest",
                                  "isolation.level": "read_committed", "enable.partition.eof": True})
    unfinished = set(consumer.list_topics(topic, 30).topics[topic].partitions)
    consumer.subscribe([topic])
    while unfinished:
        for it in consumer.consume(10_000, 0.2):
            if not it.error():
                print(f"{it.partition()}\t{it.offset()}\t{it.key().decode()}\t{it.value().decode()}")
            elif it.error().code() == KafkaError._PARTITION_EOF:
                unfinished.discard(it.partition())
            else:
                raise KafkaException(it.error())
    consumer.close()


if __name__ == "__main__":
    mode, bootstrap, name = sys.argv[1:]
    settings = {"bootstrap.servers": bootstrap} | secured.librdkafka()
    {"produce": produce, "consume": consume}[mode](settings, name)
