"""The active controller hands over to a controller that does not respond."""

import os
import signal

import pytest
from harness import pause, wait_for


# The command must arrive before the paused controller counts as down.
@pytest.mark.alone
def test_the_next_voter_takes_over_from_a_paused_successor(start_cluster):
    cluster = start_cluster("--controllers", "3", "--brokers", "1")
    active = cluster.node(cluster.active_controller())
    log = cluster.data_dir / f"node-{active['id']}" / "node.log"
    paused, other = (node for node in cluster.with_role("controller") if node is not active)
    pause(paused["pid"])
    try:
        cluster.attempt("quorum", "step-down", "--to", str(paused["id"]), "--timeout", "3s")
        wait_for("a successor", lambda: "another controller is active" in log.read_text())
    finally:
        os.kill(paused["pid"], signal.SIGCONT)
    lines = log.read_text().splitlines()
    asked = [line.split("to=")[-1] for line in lines if "handing over the active role" in line and "to=" in line]
    assert asked[:2] == [str(paused["id"]), str(other["id"])]
    assert sum("was not committed" in line for line in lines) <= 1
