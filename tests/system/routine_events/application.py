"""A transactional consume-transform-produce application with librdkafka; test_routine_events.py
describes its commands and its output.

    application.py BOOTSTRAP PROTOCOL GROUP OUTPUT"""

import os
import sys
import threading
import traceback
from collections import deque

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

TIMEOUT = 30
BATCH_MAX = 500


class Member(threading.Thread):
    def __init__(self, bootstrap, protocol, group, output, name):
        super().__init__(name=name, daemon=True)
        self.output = output
        common = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 1000}
        self.consumer = Consumer(common | {
            "group.id": group, "group.protocol": protocol, "group.instance.id": name,
            "enable.auto.commit": False, "auto.offset.reset": "earliest",
            "isolation.level": "read_committed"})
        # If the cached group coordinator has left the metadata, librdkafka's send_offsets_to_transaction
        # ignores its timeout and waits until any connection changes state. Closing idle ones wakes it.
        self.producer = Producer(common | {
            "transactional.id": f"{group}-{name}", "connections.max.idle.ms": 5_000,
            "topic.metadata.refresh.interval.ms": 7_000})
        self.assigned = set()
        self.batch = []
        # The next subscriptions. An empty one stops the member.
        self.subscriptions = deque()

    def run(self):
        self.retrying(self.producer.init_transactions)
        while True:
            if self.subscriptions:
                if not (topics := self.subscriptions.popleft()):
                    break
                self.consumer.subscribe(topics, on_assign=self.on_assign, on_revoke=self.on_revoke)
            self.read()
            if self.batch:
                self.transform()
        self.consumer.close()
        self.report("stopped")

    def read(self):
        self.batch = []
        while len(self.batch) < BATCH_MAX:
            record = self.consumer.poll(0 if self.batch else 0.2)
            if record is None:
                return
            error = record.error()
            if error is None:
                self.batch.append(record)
            elif error.fatal() or error.code() == error._FATAL:
                raise KafkaException(error)
            else:
                self.report("retried", error.name())

    def transform(self):
        self.producer.begin_transaction()
        try:
            self.write()
            ends = {place(record): record.offset() + 1 for record in self.batch}
            self.retrying(self.producer.send_offsets_to_transaction,
                          [TopicPartition(*partition, end) for partition, end in ends.items()],
                          self.consumer.consumer_group_metadata())
            self.retrying(self.producer.commit_transaction)
            self.report("committed")
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            self.retrying(self.producer.abort_transaction)
            self.report("aborted", error.args[0].name())
            starts = {place(record): record.offset() for record in reversed(self.batch)}
            for partition, start in starts.items():
                self.consumer.seek(TopicPartition(*partition, start))

    def write(self):
        try:
            for record in self.batch:
                self.producer.produce(self.output, record.value() + b"!", record.key())
        except KafkaException as error:
            # The transaction has failed already, and its next call raises the cause.
            if error.args[0].code() != error.args[0]._STATE:
                raise

    def retrying(self, call, *arguments):
        while True:
            try:
                return call(*arguments, TIMEOUT)
            except KafkaException as error:
                if not error.args[0].retriable():
                    raise
                self.report("retried", error.args[0].name())

    def on_assign(self, _, partitions):
        self.assigned |= {(it.topic, it.partition) for it in partitions}
        self.report("assigned", len(self.assigned))

    def on_revoke(self, _, partitions):
        self.assigned -= {(it.topic, it.partition) for it in partitions}
        self.batch = [record for record in self.batch if place(record) in self.assigned]
        self.report("assigned", len(self.assigned))

    def report(self, event, detail=""):
        os.write(sys.stdout.fileno(), f"{self.name} {event} {detail}\n".encode())


def place(record):
    return record.topic(), record.partition()


def die(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main():
    threading.excepthook = die
    members = {}
    for line in sys.stdin:
        name, *topics = line.split()
        if name not in members:
            members[name] = Member(*sys.argv[1:], name)
            members[name].start()
        members[name].subscriptions.append(topics)
        if not topics:
            del members[name]


if __name__ == "__main__":
    main()
