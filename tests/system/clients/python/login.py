"""Writes and reads one record as a user, with librdkafka or kafka-python. The environment's LOGIN says
how the user proves its identity."""

import os
import sys
import time

import secured

PATIENCE = int(os.environ["LOGIN_TIMEOUT"])


def librdkafka(bootstrap, topic):
    from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

    config = {"bootstrap.servers": bootstrap} | secured.librdkafka()
    errors = []
    producer = Producer(config | {"message.timeout.ms": PATIENCE * 1000,
                                  "error_cb": lambda error: errors.append(str(error))})
    delivered = []
    producer.produce(topic, value="hello", partition=0,
                     on_delivery=lambda error, record: delivered.append((error, record)))
    deadline = time.monotonic() + PATIENCE
    while not delivered and time.monotonic() < deadline:
        producer.poll(0.1)
        if any("uthentication" in error or "SSL" in error for error in errors):
            raise PermissionError(errors[0])
    [(error, record)] = delivered
    if error:
        raise KafkaException(error)
    consumer = Consumer(config | {"group.id": "unused"})
    consumer.assign([TopicPartition(topic, 0, record.offset())])
    read = consumer.poll(PATIENCE)
    assert read.value() == b"hello", read.error()
    consumer.close()


def kafka_python(bootstrap, topic):
    from kafka import KafkaConsumer, KafkaProducer, TopicPartition

    config = {"bootstrap_servers": bootstrap} | secured.kafka_python()
    producer = KafkaProducer(**config, max_block_ms=PATIENCE * 1000)
    sent = producer.send(topic, b"hello", partition=0).get(PATIENCE)
    producer.close()
    consumer = KafkaConsumer(**config)
    consumer.assign([TopicPartition(topic, 0)])
    consumer.seek(TopicPartition(topic, 0), sent.offset)
    assert next(consumer).value == b"hello"
    consumer.close()


if __name__ == "__main__":
    {"librdkafka": librdkafka, "kafka-python": kafka_python}[sys.argv[1]](*sys.argv[2:])
