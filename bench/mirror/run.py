"""A mirror beside MirrorMaker 2. Both copy the same topic from Apache Kafka into the same cluster.

    bench/run mirror [--nodes 3] [--records 1000000] [--data DIR] [--source-data DIR] [--ottla target/release/ottla]"""

import argparse
import contextlib
import os
import signal
import statistics
import subprocess
import tempfile
import time
from collections import deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import machine
import peers
from harness import ROOT, TARGET, free_ports, wait_for
from harness.java import kafka_classpath, mirror_maker_classpath
from oracle.codec import Protocol
from oracle.servers import Connection
from systems import LINGER_MS, SMALL_BATCH, Kafka, Ottla, System

PARTITIONS = 12
RECORD_BYTES = 1_024
LAG_SECONDS = 20
WARM_UP_SECONDS = 5
SAMPLE_SECONDS = 0.025
TOPIC = "backlog"


@dataclass
class Copied:
    mb_per_second: float
    # In seconds for each GB.
    cluster_cpu: float
    copier_cpu: float
    source_cpu: float
    cluster_mib: float
    copier_mib: float

    def __str__(self) -> str:
        return (f"{self.mb_per_second:.0f} MB/s; CPU s/GB: {self.cluster_cpu:.2f} in the cluster, "
                f"{self.copier_cpu:.2f} beside it, {self.source_cpu:.2f} in Kafka; "
                f"{self.cluster_mib:.0f} MiB in the largest node, {self.copier_mib:.0f} beside it")


class Ends:
    """Lists the high watermarks of the topic in a cluster."""

    def __init__(self, system: System) -> None:
        protocol = Protocol(peers.server_jars(TARGET) / f"kafka-clients-{peers.KAFKA}.jar")
        self.connections = [Connection(protocol, port) for port, _ in system.ports]

    def __call__(self) -> list[int]:
        topics = [{"Name": TOPIC, "Partitions": [{"PartitionIndex": it, "Timestamp": -1} for it in range(PARTITIONS)]}]
        ends = [0] * PARTITIONS
        for connection in self.connections:
            for it in connection.call("ListOffsets", 1, ReplicaId=-1, Topics=topics)["Topics"][0]["Partitions"]:
                ends[it["PartitionIndex"]] = max(ends[it["PartitionIndex"]], it["Offset"])
        return ends


def watch(kafka: Kafka, ottla: Ottla, records: tuple[int, int], copier: list[int]) -> Copied:
    """Measures from the first records to the last, so that no start counts."""
    ends = Ends(ottla)

    def sample(least: int) -> list[float]:
        copied = wait_for(f"{least} records", lambda: (it := sum(ends())) >= least and it, 600, 0.05)
        return [copied * RECORD_BYTES / 1e9, time.monotonic(), ottla.cpu_seconds(),
                sum(map(machine.cpu_seconds, copier)), kafka.cpu_seconds()]

    gb, seconds, cluster, beside, source = (b - a for a, b in zip(sample(records[0] + 1), sample(records[1])))
    return Copied(gb * 1e3 / seconds, cluster / gb, beside / gb, source / gb, ottla.resident_mib(),
                  sum(map(machine.resident_mib, copier)))


@contextlib.contextmanager
def mirror_maker(kafka: Kafka, ottla: Ottla) -> Iterator[int]:
    """As the manual has it, with batches as large as the source's and a task for each of two cores."""
    text = (ROOT / "deploy/mirror/mirror.properties").read_text()
    text = text.replace("old.example.com:9092", kafka.bootstrap).replace("new.example.com:9092", ottla.bootstrap)
    settings = ottla.folder / "mirror.properties"
    settings.write_text(text.replace("factor = 3", f"factor = {len(ottla.nodes)}") + (
        f"tasks.max = 2\nnew.producer.batch.size = {SMALL_BATCH}\nnew.producer.linger.ms = {LINGER_MS}\n"))
    classpath = mirror_maker_classpath()
    with (ottla.folder / "mirror-maker.log").open("w") as log:
        process = subprocess.Popen(["java", *kafka.jvm, "-cp", classpath, "org.apache.kafka.connect.mirror.MirrorMaker",
                                    settings], stdout=log, stderr=log)
    try:
        yield process.pid
    finally:
        process.kill()
        process.wait()


def lags(kafka: Kafka, ottla: Ottla, mb_per_second: float) -> str:
    """How long after a sample of Kafka's high watermarks all partitions here have reached them."""
    theirs, ours, found = Ends(kafka), Ends(ottla), []
    waiting: deque[tuple[float, list[int]]] = deque()
    with ThreadPoolExecutor() as pool:
        load = pool.submit(kafka.load, "produce", TOPIC, rate=mb_per_second * 1e6 / RECORD_BYTES,
                           duration=WARM_UP_SECONDS + LAG_SECONDS, batch_bytes=SMALL_BATCH)
        time.sleep(WARM_UP_SECONDS)
        while not load.done() or waiting:
            if not load.done():
                waiting.append((time.monotonic(), theirs()))
            copied = ours()
            while waiting and all(a >= b for a, b in zip(copied, waiting[0][1])):
                found.append(time.monotonic() - waiting.popleft()[0])
            time.sleep(SAMPLE_SECONDS)
    cuts, written = statistics.quantiles(found, n=100), load.result()["acknowledged"]["mb_per_second"]
    return f"at {written:.0f} MB/s: p50 {cuts[49] * 1e3:.0f} ms, p99 {cuts[98] * 1e3:.0f} ms"


def compare(kafka: Kafka, ottla: Ottla, records: int) -> None:
    kafka.create_topic(TOPIC, PARTITIONS)
    kafka.load("produce", TOPIC, records=records, batch_bytes=SMALL_BATCH)
    with mirror_maker(kafka, ottla) as pid:
        print(f"MirrorMaker 2, cold: {watch(kafka, ottla, (0, records), [pid])}", flush=True)
        # A second backlog gathers while it is stopped, for less than its timeouts.
        os.kill(pid, signal.SIGSTOP)
        kafka.load("produce", TOPIC, records=records, batch_bytes=SMALL_BATCH)
        os.sync()
        os.kill(pid, signal.SIGCONT)
        theirs = watch(kafka, ottla, (records, 2 * records), [pid])
    print(f"MirrorMaker 2, warm: {theirs}", flush=True)
    ottla.delete_topic(TOPIC)
    os.sync()
    ottla.call(ottla.program, "mirror", "create", "old", "--source", kafka.bootstrap, "--topics", TOPIC,
               "--bootstrap", ottla.bootstrap)
    ours = watch(kafka, ottla, (0, 2 * records), [])
    print(f"mirror: {ours}")
    print(f"{ours.mb_per_second / theirs.mb_per_second:.2f} times the throughput, with "
          f"{ours.cluster_cpu / (theirs.cluster_cpu + theirs.copier_cpu):.2f} of the CPU time", flush=True)
    os.sync()
    print(f"the mirror's lag {lags(kafka, ottla, ours.mb_per_second / 2)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=3, choices=[1, 3], help="of Ottla, each with a replica")
    parser.add_argument("--records", type=int, default=1_000_000, help="of 1 KiB, in each of two backlogs")
    parser.add_argument("--data", help="where Ottla keeps its data")
    parser.add_argument("--source-data", default="/dev/shm", help="the same for Kafka, which stands for other machines")
    parser.add_argument("--ottla", default="target/release/ottla")
    options = parser.parse_args()
    load = kafka_classpath().split(":")[0]
    tools = {"ottla": str(Path(options.ottla).resolve()), "kafka": f"{load}:{peers.server_jars(TARGET)}/*"}
    with (tempfile.TemporaryDirectory(prefix="ottla-mirror-", dir=options.data) as name,
          tempfile.TemporaryDirectory(prefix="ottla-mirror-", dir=options.source_data) as source,
          Kafka(Path(source), free_ports(2)[0], tools, 1) as kafka,
          Ottla(Path(name), free_ports(6)[0], tools, options.nodes) as ottla):
        print(f"{machine.description()}; one writer gets {machine.write_speed(Path(name)):.0f} MB/s", flush=True)
        machine.fill_page_cache(Path(name))
        compare(kafka, ottla, options.records)


main()
