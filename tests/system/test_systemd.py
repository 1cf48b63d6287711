"""The shipped unit under a real systemd."""

import json

import pytest
from harness import ROOT, free_ports, run, wait_for
from harness.systemd import Systemd

UNIT = (ROOT / "deploy/systemd/ottla.service").read_text()
STARTS_MAX = 5
# Counts its starts, and ends with the exit code in the line of that number. Without such a line, it runs.
STAND_IN = """#!/bin/sh
[ "$2" = check-config ] && exit 0
echo >>/var/lib/ottla/starts
code=$(sed -n "$(wc -l </var/lib/ottla/starts)p" /etc/ottla/exit-codes)
[ -z "$code" ] || exit "$code"
trap 'exit 0' TERM
sleep 600 &
wait
"""


@pytest.fixture
def systemd(directory):
    with Systemd(directory) as made:
        yield made


def start_stand_in(systemd, exit_codes):
    """Returns a function that counts the starts."""
    (systemd.units / "ottla.service").write_text(UNIT)
    (systemd.etc / "exit-codes").write_text("".join(f"{code}\n" for code in exit_codes))
    program, starts = systemd.directory / "stand-in", systemd.state / "starts"
    program.write_text(STAND_IN)
    program.chmod(0o755)
    systemd.boot(program)
    systemd.systemctl("start", "--no-block", "ottla")
    return lambda: starts.read_text().count("\n") if starts.exists() else 0


def test_neither_drills_nor_planned_restarts_reach_the_limit_of_starts(systemd):
    crashes = STARTS_MAX + 1
    starts = start_stand_in(systemd, [75] * crashes)
    wait_for("a restart after each crash", lambda: starts() == crashes + 1, 60, detail=starts)
    for restart in range(STARTS_MAX + 1):
        systemd.systemctl("restart", "ottla")
        wait_for("the node runs", lambda restart=restart: starts() == crashes + restart + 2)
    assert systemd.show("ottla", "ActiveState") == "active"


@pytest.mark.parametrize(("exit_code", "expected_starts"), [(1, STARTS_MAX), (2, 1)], ids=["a failure", "a wrong file"])
def test_a_node_that_keeps_failing_stays_stopped(systemd, exit_code, expected_starts):
    starts = start_stand_in(systemd, [exit_code] * 2 * STARTS_MAX)
    wait_for("the unit fails", lambda: systemd.show("ottla", "ActiveState") == "failed", detail=starts)
    assert starts() == expected_starts


@pytest.mark.smoke
def test_a_drill_gets_its_controller_back(systemd, ottla):
    ports = {node: free_ports(2) for node in (1, 2, 3)}
    quorum = "".join(f'[[controllers]]\nid = {node}\naddress = "127.0.0.1:{internal}"\n' for node, (_, internal) in ports.items())
    for node, (client, internal) in ports.items():
        (systemd.etc / f"{node}.toml").write_text(
            f'[node]\nid = {node}\nroles = ["controller", "broker"]\ndata_dir = "/var/lib/ottla/{node}"\n'
            f'[listen]\nclient = "127.0.0.1:{client}"\ninternal = "127.0.0.1:{internal}"\n'
            f"[log]\njournal_file_bytes = 16777216\n[drills]\nenabled = true\n{quorum}")
        (systemd.units / f"ottla-{node}.service").write_text(UNIT.replace("ottla.toml", f"{node}.toml"))
    units = [f"ottla-{node}" for node in ports]
    systemd.boot(ottla)
    systemd.systemctl("start", *units)
    bootstrap = ["--bootstrap", ",".join(f"127.0.0.1:{client}" for client, _ in ports.values())]
    run(ottla, "cluster", "health", "-w", "-e", "--brokers", 3, "--timeout", "60s", *bootstrap)
    pids = {systemd.show(unit, "MainPID") for unit in units}
    report = run(ottla, "drill", "controller", "--times", 1, "--rate", 100, "--yes", "-o", "json", *bootstrap, timeout=180)
    assert len(json.loads(report)["rounds"]) == 1
    assert len({systemd.show(unit, "MainPID") for unit in units} - pids - {"0"}) == 1
