"""A transactional load that runs beside the manual's procedures, and the audit of its records."""

import threading
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import KafkaException
from harness import wait_for
from mirror.source import TIMEOUT, Side

PARTITIONS = 2


class Load:
    """Each transaction writes its number to all partitions, and every third one is aborted."""

    def __init__(self, bootstrap, topic="orders", name="load"):
        self.side, self.topic, self.name, self.committed = Side(bootstrap), topic, name, []
        self.stop, self.threads = threading.Event(), ThreadPoolExecutor(1)

    def __enter__(self):
        self.stop.clear()
        self.running = self.threads.submit(self.write)
        self.progress()
        return self

    def __exit__(self, *_):
        self.stop.set()
        self.running.result()
        wait_for("the last markers", lambda: not self.is_open())

    def is_open(self):
        return self.side.values(self.topic, True).count(self.committed[-1]) < len(self.side.partitions(self.topic))

    def progress(self):
        """Waits for further commits, and returns the number of all."""
        goal = len(self.committed) + 4
        wait_for("transactions", lambda: self.running.done() and self.running.result() or len(self.committed) >= goal)
        return len(self.committed)

    def write(self):
        producer, partitions = self.side.producer(self.name), self.side.partitions(self.topic)
        while not self.stop.wait(0.02):
            for commits in False, True, True:
                value = f"{self.name}-{len(self.committed)}" if commits else "aborted"
                producer.begin_transaction()
                for partition in partitions:
                    producer.produce(self.topic, value, partition=partition)
                producer.flush(TIMEOUT)
                try:
                    (producer.commit_transaction if commits else producer.abort_transaction)(TIMEOUT)
                    self.committed += [value] * commits
                except KafkaException as error:
                    if not error.args[0].txn_requires_abort():
                        raise
                    producer.abort_transaction(TIMEOUT)


def audit(bootstrap, topic, expected, at_least=None):
    """All partitions have exactly the expected records, or with `at_least` the same beginning of them."""
    side = Side(bootstrap)
    records = side.read(topic, True)
    first, *others = ([it[4].decode() for it in records if it[0] == index] for index in side.partitions(topic))
    assert first == (expected if at_least is None else expected[:max(at_least, len(first))])
    assert all(it == first for it in others)
    return first
