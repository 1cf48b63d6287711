"""The clients over SASL_SSL through a relay with 100 Mbit/s, 20 ms of delay and Ethernet's segments.
Each makes its tour, and reads a backlog in a group without a gap of more than 2 s. In the long run, all
else of test_clients.py goes through the relay too."""

import os
import random
import time
from pathlib import Path

import pytest
from clients import scenarios
from clients.logins import log_in_as_admin
from clients.relay import Relay
from harness import fail, wait_for

pytestmark = [pytest.mark.alone, pytest.mark.long("slow-link")]

GAP_MAX = 2
# From the first fetch response to the first record. It includes the client's warm-up, and is well below
# the request timeout that ends a stall.
FIRST_RECORD_MAX = 10
TOPIC = "backlog"
RECORDS = 3_000
# More than handshakes and group requests take: a response with records is under way.
FETCH_BYTES = 200_000


@pytest.fixture(scope="module")
def relay():
    return Relay()


@pytest.fixture(scope="module")
def backlog():
    """About 30 MB, in records of many sizes so that responses end anywhere in a socket's buffer."""
    chance = random.Random(0)
    return [chance.randbytes(chance.randrange(100, 10_000)).hex() for _ in range(RECORDS)]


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
    member = scenarios.Member(cluster, command, TOPIC, f"backlog-{name}")
    try:
        wait_for(f"{name} fetches", lambda: relay.responses.bytes > before + FETCH_BYTES)
        wait_for(f"{name} reads its first record", lambda: os.path.getsize(member.out.name),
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
            fail(f"{name} read other records than were written")
        if relay.responses.bytes - before < read:
            fail(f"{name} bypassed the relay")
        return gap
    finally:
        member.process.kill()


@pytest.fixture(scope="module")
def cluster(start_module_cluster, relay, backlog):
    cluster = start_module_cluster("--nodes", "3", "--secure")
    log_in_as_admin(cluster)
    os.environ["OTTLA_CLIENT_CONFIG"] = cluster.client_config
    cluster.run("topic", "create", TOPIC, "--partitions", "3")
    cluster.produce(TOPIC, backlog)
    advertise(cluster, relay)
    return cluster


@pytest.mark.parametrize("client", scenarios.CLIENTS)
def test_backlog(cluster, relay, backlog, client):
    assert read_backlog(cluster, relay, client, scenarios.install(client), backlog) <= GAP_MAX


def test_tours(cluster):
    scenarios.tours(cluster)


@pytest.mark.parametrize(("scenario", "client", "protocol"), scenarios.groups_and_failures())
def test_groups_and_failures(cluster, scenario, client, protocol):
    scenario(cluster, client, scenarios.install(client), *protocol)
