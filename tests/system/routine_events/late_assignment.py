"""Finds its group coordinator, prints a line, waits for the end of its input, and only then assigns
itself a topic. Exits with 0 at the first record.

    late_assignment.py BOOTSTRAP GROUP TOPIC"""

import sys

from confluent_kafka import Consumer, TopicPartition

TIMEOUT = 30

bootstrap, group, topic = sys.argv[1:]
consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group, "enable.auto.commit": False,
                     "auto.offset.reset": "error"})
indexes = consumer.list_topics(topic, TIMEOUT).topics[topic].partitions
consumer.commit(offsets=[TopicPartition(topic, index, 0) for index in indexes], asynchronous=False)
print("connected", flush=True)
sys.stdin.read()
consumer.assign([TopicPartition(topic, index) for index in indexes])
while (record := consumer.poll(TIMEOUT)) is not None and record.error():
    print(record.error(), file=sys.stderr)
consumer.close()
sys.exit(record is None)
