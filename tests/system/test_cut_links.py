"""The active controller loses its links to two of three brokers, but not to the other controllers:
writes go on, no broker is fenced, and a controller that hears all brokers takes over.

The brokers reach the controllers through relays in this process, which can be cut. A cut link
swallows every byte, as a network does that drops packets, or closes.

With --old-brokers, the brokers run another version, as during an upgrade. They may be fenced then, and
writes may stop for a few seconds."""

import re
import time

import pytest
from harness import fail
from harness.links import active_controller, behind_relays

# How long the links stay cut.
CUT = 20
# How long a write may take meanwhile.
WRITE_MAX = 5
# How long it may take with brokers of a version that does not report to other controllers.
WRITE_MAX_MIXED = 12


def write(cluster):
    """Writes one record; how long that took."""
    began = time.monotonic()
    cluster.produce("t", ["x"], "--timeout", "30s")
    return time.monotonic() - began


@pytest.mark.parametrize("closes", [pytest.param(False, id="swallowed"),
                                    pytest.param(True, id="closed", marks=pytest.mark.long("controllers"))])
def test_cut_links(cluster, closes, pytestconfig):
    old_brokers = pytestconfig.option.old_brokers
    write_max, may_fence = (WRITE_MAX_MIXED, True) if old_brokers else (WRITE_MAX, False)
    relays = behind_relays(cluster, closes, old_brokers)
    cluster.run("topic", "create", "t", "--partitions", "6", "--replication-factor", "3",
                "--config", "min.insync.replicas=2")
    # A new active controller does not hand over at once.
    time.sleep(7)
    before = active_controller(cluster)
    lost = [broker["id"] for broker in cluster.with_role("broker")[1:]]
    print(f"cutting controller {before} from brokers {lost}", flush=True)
    for broker in lost:
        relays[broker, before].cut()
    began, longest = time.monotonic(), 0
    taken_over = None
    while time.monotonic() - began < CUT:
        longest = max(longest, write(cluster))
        if taken_over is None and active_controller(cluster) not in (None, before):
            taken_over = time.monotonic() - began
    print(f"longest write {longest:.2f} s; another controller active after {taken_over} s")
    logs = "".join(log.read_text() for log in cluster.data_dir.glob("restarted-*.log"))
    fenced = re.findall(r"broker \d+ is fenced: the broker sent no heartbeat", logs)
    if longest > write_max or taken_over is None or (fenced and not may_fence):
        fail(f"writes stopped, nobody took over, or brokers were fenced: {fenced}")
