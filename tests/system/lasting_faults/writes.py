"""A light, steady load from a librdkafka producer."""

import threading
import time

from confluent_kafka import Producer
from harness import TOPIC, audit, wait_for

PARTITIONS = 6


class Writes(threading.Thread):
    """Writes a hundred records a second, and notes when each was sent and how long it took."""

    def __init__(self, cluster):
        super().__init__()
        self.cluster, self.sent, self.acknowledged, self.ends = cluster, 0, [], threading.Event()
        self.producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True,
                                  "linger.ms": 0, "log_level": 0})
        cluster.callback(self.ends.set)
        self.start()
        self.since(time.monotonic())

    def run(self):
        while not self.ends.is_set():
            def note(error, record, sent=time.monotonic()):  # noqa: B008
                if not error:
                    self.acknowledged.append((sent, record.latency(), record.partition()))

            self.producer.produce(TOPIC, str(self.sent), partition=self.sent % PARTITIONS, on_delivery=note)
            self.sent += 1
            # A record's latency ends when its delivery is polled.
            next_at = time.monotonic() + 0.01
            while time.monotonic() < next_at:
                self.producer.poll(0.005)

    def since(self, began, count=60):
        """The sorted latencies of at least so many records, of all partitions, that were sent after a time."""
        def later():
            return [it for it in self.acknowledged if it[0] >= began]

        wait_for("all partitions take writes",
                 lambda: len(later()) >= count and len({it[2] for it in later()}) == PARTITIONS)
        return sorted(it[1] for it in later())

    def audit(self):
        self.ends.set()
        self.join()
        assert self.producer.flush(60) == 0 and len(self.acknowledged) == self.sent
        read = self.cluster.run("consume", TOPIC, "--from-beginning", "--until-end", "-f", "%v\\n").split()
        audit("records", [str(it) for it in range(self.sent)], read)


def begin_writes(cluster, probation_ms=None):
    if probation_ms:
        cluster.run("cluster", "alter", "--config", f"degraded.node.probation.ms={probation_ms}")
    cluster.run("topic", "create", TOPIC, "--partitions", str(PARTITIONS))
    return Writes(cluster)
