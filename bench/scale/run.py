"""The memory of one node with many partitions or connections, and how soon it serves after kill -9.

    bench/run scale [--ottla target/release/ottla] [--partitions 100000] [--connections 50000]"""

import argparse
import resource
import socket
import struct
import time
from pathlib import Path

from systems import Ottla, wait_until

ROOT = Path(__file__).resolve().parents[2]
PORT = 24_400
PARTITIONS_PER_TOPIC = 5_000
# ApiVersions, version 0, without a client id.
REQUEST = struct.pack(">ihhih", 10, 18, 0, 1, -1)
# The files that a node keeps for other things than clients.
OTHER_FILES = 4_000


def partitions(system: Ottla, count: int) -> None:
    topics = [f"t{number}" for number in range(count // PARTITIONS_PER_TOPIC)]
    for topic in topics:
        system.create_topic(topic, PARTITIONS_PER_TOPIC)
    print(f"{len(topics) * PARTITIONS_PER_TOPIC:,} partitions: {system.resident_mib():.0f} MiB", flush=True)
    node = system.nodes[0]
    node.process.kill()
    node.process.wait()
    began = time.monotonic()
    position = system.spawn(node)
    wait_until("the node has registered", lambda: system.serves_since(node, position))
    system.bench("produce", topics[-1], "--records", 1, "--warmup", "0ms")
    print(f"after kill -9: a record is acknowledged after {time.monotonic() - began:.1f} s, "
          f"with {system.resident_mib():.0f} MiB")


def connections(system: Ottla, wanted: int) -> None:
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    before, clients = system.resident_mib(), []
    for number in range(min(wanted, files - OTHER_FILES)):
        # One address has too few ports.
        client = socket.create_connection(("127.0.0.1", PORT), 10, (f"127.0.0.{2 + number % 8}", 0))
        client.sendall(REQUEST)
        if not client.recv(4096):
            raise RuntimeError(f"the node closed connection {number}")
        clients.append(client)
    after = system.resident_mib()
    print(f"idle: {before:.0f} MiB; with {len(clients):,} connections: {after:.0f} MiB, "
          f"{(after - before) * 1024 / len(clients):.1f} KiB each", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ottla", type=Path, default=ROOT / "target" / "release" / "ottla")
    parser.add_argument("--partitions", type=int, default=100_000)
    parser.add_argument("--connections", type=int, default=50_000, help="fewer if ulimit -Hn is too low")
    options = parser.parse_args()
    tools = {"ottla": str(options.ottla.resolve())}
    for measure, count in ((connections, options.connections), (partitions, options.partitions)):
        if count:
            system = Ottla(ROOT / "target" / "compare", PORT, tools, 1)
            with open(system.nodes[0].folder / "ottla.toml", "a") as config:
                config.write("[limits]\nconnections = 1000000\n")
            with system:
                measure(system, count)


main()
