"""Paths, failures, waiting, processes and ports."""

import contextlib
import os
import shlex
import signal
import socket
import subprocess
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
TARGET = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target")).resolve()


def fail(message):
    raise AssertionError(message)


def wait_for(what, condition, within=90, interval=0.1, detail=None):
    """Polls until the condition returns something true, and returns that. On a timeout, `detail` is
    called to describe the state."""
    deadline = time.monotonic() + within
    while not (found := condition()):
        if time.monotonic() > deadline:
            fail(f"timeout after {within} s of waiting for: {what}" + (f"\n{detail()}" if detail else ""))
        time.sleep(interval)
    return found


def run(*command, **options):
    """The standard output of a command that must succeed. Takes the options of `subprocess.run`."""
    command = [str(it) for it in command]
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if done.returncode != 0:
        fail(f"{shlex.join(command)} ended with {done.returncode}:\n{done.stdout[-5000:]}{done.stderr[-5000:]}")
    return done.stdout


def is_running(pid):
    """Whether a process has a thread left. After its main thread has ended, another may still hold its files."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        state, threads = fields[0], int(fields[17])
        return state != "Z" or threads > 1
    except (FileNotFoundError, ProcessLookupError):
        return False


def is_paused(pid):
    """Whether all threads of a process are stopped."""
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if (thread / "stat").read_text().rpartition(")")[2].split()[0] != "T":
                return False
    return True


def pause(pid):
    """Stops a process until SIGCONT. Threads can still serve requests for a while after SIGSTOP was sent."""
    os.kill(pid, signal.SIGSTOP)
    wait_for(f"process {pid} to stop", lambda: is_paused(pid), interval=0.005)


# Below the ephemeral ports and the fixed ones of tests. No port is handed out twice.
PORTS = iter(range(10_000 + os.getpid() % 40 * 200, 20_000))


def free_ports(count):
    """Consecutive ports that are free."""
    found = []
    for port in PORTS:
        try:
            with contextlib.closing(socket.socket()) as probe:
                probe.bind(("127.0.0.1", port))
            found.append(port)
        except OSError:
            found.clear()
        if len(found) == count:
            return found
    return fail("no free ports")
