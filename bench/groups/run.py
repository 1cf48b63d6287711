"""Measures consumer groups: how long many members take to share many partitions, and how long groups
wait when their coordinator is killed with kill -9.

    bench/run groups [--ottla target/release/ottla] [--members 1000] [--offsets 3000000]

Builds the two programs that it needs with cargo. Offsets are spread over all three brokers, so each
coordinates a third of them."""

import argparse
import json
import subprocess
from pathlib import Path

from harness import Cluster, fail, running_cluster

ROOT = Path(__file__).resolve().parent.parent.parent

PARTITIONS = 1_000
OFFSETS_TOPIC = "__consumer_offsets"


def build() -> Path:
    """Builds the programs; the folder that has them."""
    built = subprocess.run(["cargo", "build", "--release", "--locked", "-p", "ottla-client",
                            "--features", "benchmarks", "--examples", "--message-format", "json"], cwd=ROOT, check=True,
                           stdout=subprocess.PIPE, text=True).stdout
    messages = [json.loads(line) for line in built.splitlines()]
    programs = [message["executable"] for message in messages if message.get("executable")]
    return Path(next(program for program in programs if program.endswith("crowd"))).parent


def java_hash(text: str) -> int:
    value = 0
    for letter in text:
        value = (31 * value + ord(letter)) & 0xFFFFFFFF
    return value - (1 << 32) if value >= 1 << 31 else value


def coordinator(cluster: Cluster, group: str) -> int:
    """The broker that coordinates a group."""
    topic = json.loads(cluster.run("topic", "describe", OFFSETS_TOPIC, "-o", "json"))
    partitions = (topic[0] if isinstance(topic, list) else topic)["partitions"]
    index = abs(java_hash(group)) % len(partitions)
    return next(it["leader"] for it in partitions if it["partition"] == index)


def measure_takeover(cluster: Cluster, program: Path, offsets: int) -> None:
    address = cluster.bootstrap.split(",")[0]
    process = subprocess.Popen([program, address, str(offsets)], stdin=subprocess.PIPE,
                               stdout=subprocess.PIPE, text=True)
    group = process.stdout.readline().strip()
    if not group:
        fail(f"{program} ended with {process.wait()}")
    node = cluster.kill(coordinator(cluster, group))
    said, _ = process.communicate("killed\n", timeout=120)
    if process.returncode != 0:
        fail(f"{program} ended with {process.returncode}")
    print(f"{offsets} offsets, coordinator killed: {said.strip()}", flush=True)
    cluster.restart_broker(node)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--ottla", default=ROOT / "target" / "release" / "ottla")
    parser.add_argument("--members", type=int, default=1_000)
    parser.add_argument("--offsets", type=int, default=3_000_000)
    options = parser.parse_args()
    programs = build()
    with running_cluster(options.ottla, "ottla-groups-") as cluster:
        address = cluster.bootstrap.split(",")[0]
        subprocess.run([programs / "crowd", address, str(options.members), str(PARTITIONS)],
                       check=True)
        measure_takeover(cluster, programs / "takeover", options.offsets)


if __name__ == "__main__":
    main()
