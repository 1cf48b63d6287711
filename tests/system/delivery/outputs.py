"""An application NAME copies numbers from the input to the topic out-NAME, as the group group-NAME."""

import json
import math

from harness import audit, wait_for

INPUT = "in"
PARTITIONS = 6
# How long the last records may take once nothing is killed any more, in seconds.
TIMEOUT = 180


def settle(cluster, name, records):
    """Waits until the group has read everything."""
    def committed():
        described = json.loads(cluster.run("group", "describe", f"group-{name}", "-o", "json"))
        return sum(it["committed"] or 0 for it in described["partitions"])

    wait_for(f"{name} has read {records} records", lambda: committed() == records, TIMEOUT, 0.5,
             lambda: f"it has read {committed()}\n{cluster.run('txn', 'list')}")


def audit_output(cluster, strategy, name, records):
    """Compares the output with the promise of the strategy."""
    out = cluster.run("consume", f"out-{name}", "--from-beginning", "--until-end", "--read-committed")
    audit(name, map(str, range(records)), (line.removesuffix("!") for line in out.split()),
          max_lost=records / 2 if strategy == "at-most-once" else 0,
          max_duplicated=math.inf if strategy == "at-least-once" else 0)
