"""Measures quotas: how exactly clients are held to them, and what others feel of a client that wants
ten times its quota.

    bench/run quotas [--short] [--ottla target/release/ottla] [CLIENT…]

Fails if a client gets 5 % more or less than its quota, or if the others' 99th percentile more than
doubles. `--short` is for CI: it measures less, and not the others. Needs Java 25 or newer with
Maven; the clients are downloaded on the first run."""

import argparse
import http.client
import json
import signal
import statistics
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import peers
from harness import TARGET, Cluster, fail, running_cluster

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent

SHAPE = ("--controllers", "1", "--brokers", "1")
QUOTA = 5_000_000
RECORD_BYTES = 1_000
# How far from its quota a client may be, and how much slower others may get.
ERROR_MAX, SLOWDOWN_MAX = 0.05, 2.0
# What a client takes from its start until it is measured, at most.
SETTLE_SECONDS = 10
COUNTERS = {"produce": "ottla_topic_received_bytes_total", "consume": "ottla_topic_sent_bytes_total"}
PAUSES = {bench: f'ottla_quota_pause_seconds_total{{quota="{quota}"}}'
          for bench, quota in (("produce", "producer_byte_rate"), ("consume", "consumer_byte_rate"))}


def ottla(cluster: Cluster, _folder: Path, bench: str, topic: str) -> list[str]:
    forever = ["--duration", "10m"] if bench == "produce" else []
    return cluster.command("bench", bench, topic, *forever)


def java(cluster: Cluster, folder: Path, bench: str, topic: str, *options: str) -> list[str]:
    command = ["java", "-Xmx256m", "-cp", peers.kafka(folder / "kafka"), "KafkaLoad", bench]
    return [*command, f"topic={topic}", f"record-bytes={RECORD_BYTES}",
            f"client.bootstrap.servers={cluster.bootstrap}", *options]


def librdkafka(cluster: Cluster, folder: Path, bench: str, topic: str) -> list[str]:
    python = peers.python(folder / "librdkafka", "confluent-kafka", peers.CONFLUENT_KAFKA)
    return [str(python), str(HERE / "load.py"), bench, cluster.bootstrap, topic]


CLIENTS = {"ottla": ottla, "java": java, "librdkafka": librdkafka}


@contextmanager
def running(command: list[str], log: Path):
    """A client in the background, until the block ends."""
    with open(log, "w") as out:
        process = subprocess.Popen(command, stdout=out, stderr=out)
    try:
        yield process
        if process.poll() is not None:
            fail(f"{command[0]} ended with {process.returncode}; see {log}")
    finally:
        process.kill()
        process.wait()


def counter(cluster: Cluster, series: str) -> float:
    """A counter of the only broker."""
    connection = http.client.HTTPConnection(cluster.bootstrap, timeout=10)
    connection.request("GET", "/metrics")
    lines = connection.getresponse().read().decode().splitlines()
    return float(next((line.split()[-1] for line in lines if line.startswith(series)), 0))


def wait_for_pauses(cluster: Cluster, client: subprocess.Popen, bench: str, seconds: float) -> None:
    """Waits until the only client with a quota had to pause for so long."""
    enough, deadline = counter(cluster, PAUSES[bench]) + seconds, time.monotonic() + 60
    while counter(cluster, PAUSES[bench]) < enough:
        if client.poll() is not None or time.monotonic() > deadline:
            fail(f"the client did not have to pause; its log is in {cluster.data_dir}")
        time.sleep(0.1)


def measure_rate(cluster: Cluster, folder: Path, client: str, bench: str, topic: str,
                 seconds: float) -> float:
    """Bytes a second that a client gets, as the broker counts them."""
    count = f'{COUNTERS[bench]}{{topic="{topic}"}}'
    command = CLIENTS[client](cluster, folder, bench, topic)
    with running(command, cluster.data_dir / f"{client}-{bench}.log") as process:
        # A client may use a second's worth at once. When it pauses, that is used up.
        wait_for_pauses(cluster, process, bench, 1)
        first, began = counter(cluster, count), time.monotonic()
        time.sleep(seconds)
        return (counter(cluster, count) - first) / (time.monotonic() - began)


def p99(cluster: Cluster) -> float:
    """The 99th percentile of the time until a record is acknowledged, in milliseconds."""
    said = cluster.run("bench", "latency", "others", "--rate", "1000", "--duration", "5s",
                       "--warmup", "1s", "-o", "json")
    return json.loads(said)["acknowledged"]["latency"]["p99_ms"]


def measure_others(cluster: Cluster, folder: Path, rounds: int) -> None:
    """What others feel of a client, in turn with what they feel while it is stopped: the machine may
    be faster or slower from minute to minute."""
    cluster.run("quota", "set", "--client-id", "greedy", "--producer-byte-rate", str(QUOTA))
    rate = 10 * QUOTA // RECORD_BYTES
    command = java(cluster, folder, "produce", "greedy", "client.client.id=greedy", f"rate={rate}")
    alone, beside = [], []
    with running(command, cluster.data_dir / "greedy.log") as greedy:
        wait_for_pauses(cluster, greedy, "produce", 10)
        for _ in range(rounds):
            greedy.send_signal(signal.SIGSTOP)
            alone.append(p99(cluster))
            greedy.send_signal(signal.SIGCONT)
            beside.append(p99(cluster))
    slowdown = statistics.median(beside) / statistics.median(alone)
    print(f"p99 of others: {alone} ms alone, {beside} ms beside a client that wants ten times its "
          f"quota: {slowdown:.2f} times", flush=True)
    if slowdown > SLOWDOWN_MAX:
        fail(f"others are {slowdown:.2f} times slower")


def measure(cluster: Cluster, clients: list[str], is_short: bool) -> None:
    folder = TARGET / "clients"
    folder.mkdir(parents=True, exist_ok=True)
    seconds = 5 if is_short else 20
    for topic in ("greedy", "others", "written", "read"):
        cluster.run("topic", "create", topic, "--partitions", "3")
    if not is_short:
        measure_others(cluster, folder, rounds=7)
    records = QUOTA * (seconds + SETTLE_SECONDS) // RECORD_BYTES
    cluster.run("bench", "produce", "read", "--records", str(records), "--record-size",
                str(RECORD_BYTES))
    cluster.run("quota", "set", "--default-client-id", "--producer-byte-rate", str(QUOTA),
                "--consumer-byte-rate", str(QUOTA))
    wrong = []
    for client in clients:
        for bench, topic in (("produce", "written"), ("consume", "read")):
            rate = measure_rate(cluster, folder, client, bench, topic, seconds)
            print(f"{client} {bench}: {rate / QUOTA:.1%} of the quota", flush=True)
            if abs(rate / QUOTA - 1) > ERROR_MAX:
                wrong.append(f"{client} {bench}")
    if wrong:
        fail(f"not within {ERROR_MAX:.0%} of the quota: {', '.join(wrong)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--ottla", default=ROOT / "target" / "release" / "ottla")
    parser.add_argument("--short", action="store_true")
    parser.add_argument("clients", metavar="CLIENT", nargs="*", default=[*CLIENTS])
    options = parser.parse_args()
    with running_cluster(options.ottla, "ottla-quotas-", *SHAPE) as cluster:
        measure(cluster, options.clients, options.short)


if __name__ == "__main__":
    main()
