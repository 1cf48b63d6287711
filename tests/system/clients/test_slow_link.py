#!/usr/bin/env python3
"""The clients over SASL_SSL through a relay with 100 Mbit/s, 20 ms of delay and Ethernet's segments.
Each makes its tour, and reads a backlog in a group without a gap of more than 2 s. With --full, all
else that run.py does goes through the relay too.

    tests/clients/slow_link.py [--ottla target/release/ottla] [--full] [CLIENT ...]"""

import argparse
import os
import random
import subprocess
import time
from pathlib import Path

import run
from relay import Relay
from security import log_in_as_admin

GAP_MAX = 2
# From the first fetch response to the first record. It includes the client's warm-up, and is well below
# the request timeout that ends a stall.
FIRST_RECORD_MAX = 10
TOPIC = "backlog"
RECORDS = 3_000
# More than handshakes and group requests take: a response with records is under way.
FETCH_BYTES = 200_000


def write_backlog(cluster):
    """About 30 MB, in records of many sizes so that responses end anywhere in a socket's buffer."""
    chance = random.Random(0)
    values = [chance.randbytes(chance.randrange(100, 10_000)).hex() for _ in range(RECORDS)]
    cluster.run("topic", "create", TOPIC, "--partitions", "3")
    subprocess.run(cluster.command("produce", TOPIC), input="\n".join(values), text=True, check=True)
    return values


def advertise(cluster, relay):
    addresses = []
    for node in cluster.nodes:
        addresses.append(relay.to(node["client"]))
        config, section = Path(node["config"]), "[advertise]\n"
        config.write_text(config.read_text().replace(section, f'{section}client = "{addresses[-1]}"\n'))
        cluster.stop_node(node["id"])
        cluster.restart_broker(node)
        cluster.healthy()
    cluster.bootstrap = ",".join(addresses)


def read_backlog(cluster, relay, name, command, values):
    """The longest time between two records. Ends early at a stall."""
    total = sum(len(value) + 1 for value in values)
    before = relay.responses.bytes
    member = run.Member(cluster, command, TOPIC, f"backlog-{name}")
    try:
        run.wait_for(f"{name} fetches", lambda: relay.responses.bytes > before + FETCH_BYTES)
        run.wait_for(f"{name} reads its first record", lambda: os.path.getsize(member.out.name),
                     FIRST_RECORD_MAX)
        began = progressed = time.monotonic()
        read = gap = 0
        while read < total and gap <= GAP_MAX:
            time.sleep(0.02)
            gap = max(gap, time.monotonic() - progressed)
            if (size := os.path.getsize(member.out.name)) > read:
                read, progressed = size, time.monotonic()
        print(f"{name}: {read} of {total} bytes in {progressed - began:.1f} s, "
              f"longest gap {gap:.2f} s", flush=True)
        if gap <= GAP_MAX and sorted(member.stop()) != sorted(values):
            run.fail(f"{name} read other records than were written")
        if relay.responses.bytes - before < read:
            run.fail(f"{name} bypassed the relay")
        return gap
    finally:
        member.process.kill()


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--ottla", default=run.ROOT / "target" / "release" / "ottla")
    parser.add_argument("--full", action="store_true")
    parser.add_argument("clients", nargs="*", choices=[*run.CLIENTS, []])
    options = parser.parse_args()
    commands = run.install(options.ottla, options.clients)
    with run.running_cluster(options.ottla, "ottla-slow-link-", "--nodes", "3", "--secure") as cluster:
        log_in_as_admin(cluster)
        os.environ["OTTLA_CLIENT_CONFIG"] = cluster.client_config
        values = write_backlog(cluster)
        relay = Relay()
        advertise(cluster, relay)
        stalled = [name for name, command in commands.items()
                   if read_backlog(cluster, relay, name, command, values) > GAP_MAX]
        if stalled:
            run.fail(f"no record for more than {GAP_MAX} s: {', '.join(stalled)}")
        run.tours(cluster, commands)
        if options.full:
            run.groups_and_failures(cluster, commands)
    print("slow link: ok")


if __name__ == "__main__":
    main()
