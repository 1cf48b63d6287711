"""What tiered storage costs producers, how fast it is read, and how long a broker's replacement takes.
Three nodes and MinIO share this machine. Reads pass a proxy that adds 50 ms to each request.

    bench/run tiered [--gigabytes 1 10] [--ottla target/release/ottla]"""

import argparse
import json
import os
import shutil
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait

import machine
from harness import Cluster, running_cluster, tiers, wait_for
from harness.s3 import S3, request

PARTITIONS = 4
MIB = 1 << 20
LOCAL_BYTES, SEGMENT_BYTES = 96 * MIB, 32 * MIB
PARALLEL_GETS = 32
# Every object of full size has so many.
WHOLE_MIB = 7


def cpu_seconds(cluster: Cluster) -> float:
    return float(sum(machine.cpu_seconds(it["pid"]) for it in cluster.nodes))


def with_memory[T](cluster: Cluster, work: Callable[[], T]) -> tuple[T, str]:
    """The result, and the resident memory of the largest node meanwhile, which is sampled every 100 ms."""
    samples = []
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(work)
        while wait([running], 0.1).not_done:
            samples.append(max(machine.resident_mib(it["pid"]) for it in cluster.nodes))
    return running.result(), f"largest node: {statistics.median(samples):.0f} MiB (median), {max(samples):.0f} (peak)"


def await_uploads(cluster: Cluster) -> None:
    wait_for("uploads", lambda: max(tiers.metric(cluster, "upload_lag_bytes")) < PARTITIONS * 9 * MIB, 900)


def produce(cluster: Cluster, s3: S3, topic: str, gigabytes: float) -> str:
    """CPU time counts until all is uploaded."""
    os.sync()
    before = cpu_seconds(cluster), machine.cpu_seconds(s3.process.pid)
    records = int(gigabytes * 1e9 / 1024)
    output, memory = with_memory(
        cluster, lambda: cluster.run("bench", "produce", topic, "--records", records, "-o", "json"))
    report = json.loads(output)
    await_uploads(cluster)
    nodes, store = cpu_seconds(cluster) - before[0], machine.cpu_seconds(s3.process.pid) - before[1]
    return (f"{report['acknowledged']['mb_per_second']:.0f} MB/s; CPU s/GB: {nodes / gigabytes:.1f} in the nodes, "
            f"{store / gigabytes:.1f} in the store; {memory}")


def plain_gets(s3: S3) -> float:
    """In MB/s, for ranges of 1 MiB."""
    def get(path: str) -> int:
        size = 0
        while size % MIB == 0 and size < WHOLE_MIB * MIB:
            size += len(request(s3.port, "GET", path, range=f"bytes={size}-{size + MIB - 1}"))
        return size

    paths, began = [it for it in s3.paths() if it.endswith(".segment")][:256], time.monotonic()
    with ThreadPoolExecutor(PARALLEL_GETS) as pool:
        return sum(pool.map(get, paths)) / 1e6 / (time.monotonic() - began)


def timed(cluster: Cluster, *command: str) -> float:
    began = time.monotonic()
    cluster.run(*command)
    return time.monotonic() - began


def replace_broker(cluster: Cluster) -> float:
    os.sync()
    node = cluster.kill(cluster.nodes[-1]["id"])
    shutil.rmtree(f"{node['data_dir']}/broker")
    cluster.restart(node)
    return float(cluster.healthy(300))


def create(cluster: Cluster, s3: S3) -> None:
    s3.attach(cluster, s3.direct_port)
    # The cluster changes buckets, and uploads only to a bucket with its owner token.
    cluster.run("cluster", "claim-store", "--yes")
    tiers.create(cluster, "tiered", PARTITIONS, local_retention_ms=-2, local_retention_bytes=LOCAL_BYTES,
                 segment_bytes=SEGMENT_BYTES)


def delete(cluster: Cluster, s3: S3) -> None:
    cluster.run("topic", "delete", "tiered")
    wait_for("an empty bucket", lambda: not s3.paths(), 300, 1)


def measure(cluster: Cluster, s3: S3, gigabytes: float) -> None:
    create(cluster, s3)
    print(f"{gigabytes:g} GB, tiered: {produce(cluster, s3, 'tiered', gigabytes)}")
    print(f"  a broker is replaced in {replace_broker(cluster):.1f} s")
    cluster.run("topic", "alter", "tiered", "--config=local.retention.ms=0")
    tiers.await_remote(cluster, "tiered")
    s3.attach(cluster)
    first = timed(cluster, "consume", "tiered", "--from-beginning", "-p", "0", "-n", "1", "-f", "%o")
    seconds, memory = with_memory(cluster, lambda: timed(cluster, "bench", "consume", "tiered"))
    rate = gigabytes * 1e3 / seconds
    print(f"  first record after {first * 1e3:.0f} ms; cold read {rate:.0f} MB/s, {memory}; "
          f"plain GETs {plain_gets(s3):.0f} MB/s", flush=True)
    delete(cluster, s3)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--gigabytes", type=float, nargs="+", default=[1, 10])
    parser.add_argument("--ottla", default="target/release/ottla")
    options = parser.parse_args()
    print(machine.description())
    with running_cluster(options.ottla, "ottla-tiered-", "--nodes", "3") as cluster, S3(cluster.data_dir) as s3:
        s3.start()
        cluster.reconfigure_brokers({"retention_check_interval_ms": 1_000})
        cluster.run("cluster", "alter", "--config=remote.log.delete.delay.ms=5000",
                    "--config=auto.leader.rebalance.delay.ms=0", "--config=remote.restore.point.retention.ms=0")
        cluster.run("topic", "create", "local", "--partitions", PARTITIONS,
                    *tiers.options({"retention.bytes": LOCAL_BYTES, "segment.bytes": SEGMENT_BYTES}))
        produce(cluster, s3, "local", 1)
        print(f"without tiering: {produce(cluster, s3, 'local', 2)}", flush=True)
        cluster.run("topic", "delete", "local")
        with S3(cluster.data_dir / "tls") as tls:
            os.environ["SSL_CERT_FILE"] = str(tls.with_tls().start().ca)
            create(cluster, tls)
            produce(cluster, tls, "tiered", 1)
            print(f"tiered over HTTPS: {produce(cluster, tls, 'tiered', 2)}", flush=True)
            delete(cluster, tls)
        for gigabytes in options.gigabytes:
            measure(cluster, s3, gigabytes)


if __name__ == "__main__":
    main()
