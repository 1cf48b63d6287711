"""With default settings, a cluster whose nodes are all slow, far apart or busy is stable."""

import json
import re
import time
import urllib.request
from pathlib import Path

import pytest
from clients.relay import Relay
from harness import wait_for
from lasting_faults.writes import begin_writes

pytestmark = pytest.mark.alone


def behind_relay(cluster, round_trip_ms):
    """Restarts the nodes so that their internal ports are so far away."""
    relay = Relay(round_trip_ms / 2000)
    far = {node["internal"]: relay.to(node["internal"]) for node in cluster.nodes}
    cluster.stop()
    for node in cluster.nodes:
        config = Path(node["config"])
        text = re.sub(r"\[advertise\]\n(.+\n)*", "", config.read_text())
        text, count = re.subn(r'(?m)^address = "(.*)"', lambda it: f'address = "{far[it[1]]}"', text)
        assert count == len(far)
        config.write_text(f'{text}\n[advertise]\ninternal = "{far[node["internal"]]}"\n')
        cluster.callback(cluster.restart(node).kill)
    cluster.healthy()
    return relay


def active(nodes):
    """The id and the term of the active controller, from metrics: those need no round trip between nodes."""
    for node in nodes:
        with urllib.request.urlopen(f"http://{node['client']}/metrics") as response:
            metrics = response.read().decode()
        if "\nottla_controller_active 1" in metrics:
            return node["id"], int(re.search(r"\nottla_controller_epoch (\d+)", metrics)[1])
    return None


def expulsions(cluster):
    history = cluster.run("metadata", "history", "--limit", "10000")
    return [it for it in history.splitlines() if "degraded" in it or "no heartbeat" in it]


@pytest.mark.long("lasting-faults")
@pytest.mark.parametrize(("sync_ms", "round_trip_ms"), [(0, 300), (100, 100), (1000, 0), (1000, 300)])
def test_the_quorum_keeps_its_leader_for_ten_minutes_and_replaces_it(cluster, fault, sync_ms, round_trip_ms):
    relay = behind_relay(cluster, round_trip_ms)
    writes, (leader, term) = begin_writes(cluster), active(cluster.nodes)
    fault.write_text(f"{sync_ms} {cluster.data_dir}")
    ends = time.monotonic() + 600
    while time.monotonic() < ends:
        assert writes.since(time.monotonic(), 1000)[0] >= (sync_ms + round_trip_ms) / 1000
        cluster.run("cluster", "alter", "--config", f"balancer.delay.ms={100_000 + writes.sent}")
        cluster.run("cluster", "health")
        assert active(cluster.nodes) == (leader, term)
    assert not expulsions(cluster)
    others, killed = [it for it in cluster.nodes if it["id"] != leader], time.monotonic()
    relay.refuse(cluster.kill(leader)["internal"])
    _, new_term = wait_for("a successor", lambda: active(others))
    took = time.monotonic() - killed
    print(f"a successor after {took:.1f} s and {new_term - term} terms")
    assert took <= 1 + 10 * (sync_ms + round_trip_ms) / 1000 and new_term <= term + 3
    writes.since(time.monotonic())
    writes.audit()


@pytest.mark.long("full-load")
def test_an_hour_at_full_load_expels_no_node(cluster):
    """Other work on the machine, such as a build, makes this test harder."""
    cluster.reconfigure_brokers({"retention_check_interval_ms": 2000})
    result = cluster.run("bench", "produce", "--duration", "60m", "-o", "json",
                         "--config", f"retention.bytes={64 << 20}", "--config", f"segment.bytes={32 << 20}")
    print(json.loads(result)["acknowledged"])
    assert not expulsions(cluster)
