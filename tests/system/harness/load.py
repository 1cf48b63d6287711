"""What producers feel of a change of the cluster."""

import json
import signal
import subprocess
import time

from .base import fail

PARTITIONS = 24
# For how long producers are measured before the changes.
USUAL_SECONDS = 10


def prepare_load(cluster):
    """Makes the topic of the producers, which keeps little of what they write."""
    cluster.reconfigure_brokers({"retention_check_interval_ms": 1_000})
    cluster.run("topic", "create", "felt", "--partitions", str(PARTITIONS), "--config",
                "segment.bytes=16MiB", "--config", "retention.bytes=48MiB")


class Producer:
    """Writes until it is stopped, at a rate or as fast as it can, and tells how long acknowledgements
    took."""

    def __init__(self, cluster, load):
        rate = [] if load == "full" else ["--rate", load]
        command = cluster.command("bench", "produce", "felt", *rate, "--warmup", "3s",
                                  "--duration", "1h", "-o", "json")
        self.process = cluster.spawn(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def stop(self):
        self.process.send_signal(signal.SIGINT)
        out, errors = self.process.communicate(timeout=60)
        result = json.loads(out)
        if result["failed"]:
            fail(f"{result['failed']} records of a producer failed: {errors[-500:]}")
        return result["acknowledged"]


def measured(cluster, load):
    """What producers feel while nothing changes."""
    producer = Producer(cluster, load)
    time.sleep(USUAL_SECONDS)
    return producer.stop()


def described(acknowledged):
    latency = acknowledged["latency"]
    return (f"{acknowledged['mb_per_second']:.1f} MB/s, p50 {latency['p50_ms']:.1f} ms, p99 "
            f"{latency['p99_ms']:.1f} ms, at most {latency['max_ms']:.0f} ms")
