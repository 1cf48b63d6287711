"""Waits for the work that outlasts a turn: write-back, the deletion of a topic, a JIT compiler."""

import os
import sys
import time
from pathlib import Path

INTERVAL_SECONDS = 0.5
TIMEOUT_SECONDS = 30
# Idle clusters stay below these shares of all CPUs and of the busiest disk.
CPU_BUSY = 0.2
DISK_BUSY = 0.1


def cpu_seconds() -> float:
    """How long the average CPU has worked so far."""
    user, nice, system, _idle, _iowait, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)


def disk_seconds() -> dict[str, float]:
    """How long each disk has worked so far."""
    disks = [line.split() for line in Path("/proc/diskstats").read_text().splitlines()]
    return {fields[2]: int(fields[12]) / 1e3 for fields in disks}


def wait() -> None:
    os.sync()
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        cpu, disks = cpu_seconds(), disk_seconds()
        time.sleep(INTERVAL_SECONDS)
        disk = max((it - disks.get(name, it) for name, it in disk_seconds().items()), default=0)
        if cpu_seconds() - cpu < CPU_BUSY * INTERVAL_SECONDS and disk < DISK_BUSY * INTERVAL_SECONDS:
            return
    print(f"the machine is still busy after {TIMEOUT_SECONDS} s", file=sys.stderr)
