"""Access to the machine: CPU time and memory of processes, and the speed of the disk."""

import contextlib
import os
import platform
import time
from collections.abc import Iterable
from pathlib import Path

TICKS = os.sysconf("SC_CLK_TCK")


def cpu_seconds(pid):
    """User and system time of a process so far."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS


def resident_mib(pid):
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("VmRSS:"):
            return int(line.split()[1]) / 1024
    return 0.0


def thread_seconds(pid: int) -> dict[str, float]:
    """The CPU time of each thread of a process so far, by its name and id."""
    seconds = {}
    for task in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):
            name = (task / "comm").read_text().strip()
            seconds[f"{name} ({task.name})"] = int((task / "schedstat").read_text().split()[0]) / 1e9
    return seconds


def disk_bytes(pids: list[int]) -> tuple[int, int]:
    """What these processes have read from disks, and written for them, so far."""
    counts = [dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines()) for pid in pids]
    return sum(int(it["read_bytes"]) for it in counts), sum(int(it["write_bytes"]) for it in counts)


def write_speed(folder: Path) -> float:
    """How many MB the disk takes in a second from one writer, with the sync."""
    path, block, blocks = folder / "probe", os.urandom(2**20), 512
    os.sync()
    began = time.monotonic()
    with open(path, "wb", buffering=0) as file:
        for _ in range(blocks):
            file.write(block)
        os.fdatasync(file.fileno())
    seconds = time.monotonic() - began
    path.unlink()
    return blocks * len(block) / 1e6 / seconds


def evict(paths: Iterable[Path | str]) -> None:
    """Drops files from the page cache."""
    for path in paths:
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def fill_page_cache(folder):
    """Fills memory with cached pages of a sparse file, as on a machine that has been up for a
    while. A hypervisor reclaims memory that a guest has not used for a minute. Without this, each
    system would spend time on getting it back page by page, and those that write most would lose
    most."""
    path = folder / "hole"
    with open(path, "wb") as file:
        file.truncate(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"))
    with open(path, "rb", buffering=0) as file:
        buffer = bytearray(2**20)
        while file.readinto(buffer):
            pass


def description():
    """A description of the machine in one sentence, without its name."""
    model = "unknown"
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            model = line.partition(":")[2].strip()
            break
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    kernel = ".".join(platform.release().split(".")[:2])
    return f"{os.cpu_count()} CPUs ({model}), {memory:.0f} GiB, one disk, {platform.system()} {kernel}"
