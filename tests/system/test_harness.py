"""What all other tests rely on can fail."""

import contextlib
import subprocess
import sys
from pathlib import Path

import pytest
from harness import ROOT, Writer, audit, audit_order, is_running, wait_for


@pytest.mark.parametrize(("read", "allowance"), [
    ([0, 2], {"max_lost": 1}), ([0, 1, 1, 2], {"max_duplicated": 1}), ([0, 1, 2, 3], {"allow_others": True})])
def test_audit_refuses_what_is_not_allowed(read, allowance):
    audit("allowed", range(3), read, **allowance)
    with pytest.raises(AssertionError):
        audit("not allowed", range(3), read)


def test_order_is_audited_per_key():
    audit_order([("a", 1), ("b", 0), ("a", 2)])
    with pytest.raises(AssertionError, match="1 came after 2"):
        audit_order([("a", 2), ("b", 3), ("a", 1)])


@pytest.mark.parametrize("script", ["exit 0", "cat; exit 1"])
def test_writer_notices_a_command_that_ends_early_or_fails(script):
    with contextlib.ExitStack() as stack, pytest.raises(AssertionError, match="ended with"):
        writer = Writer(stack, command=["sh", "-c", script])
        writer.wait_for_more(1_000)
        writer.stop()


def test_waiting_times_out():
    with pytest.raises(AssertionError, match="never\nstate"):
        wait_for("never", lambda: False, within=0, detail=lambda: "state")


def test_a_cluster_that_does_not_start_stops_the_test(start_cluster):
    with pytest.raises(AssertionError, match="ottla dev ended with 2"):
        start_cluster("--nodes", "many")


def test_a_process_runs_until_its_last_thread_has_ended():
    program = "import ctypes, threading; threading.Thread(target=input).start(); ctypes.CDLL(None).pthread_exit(0)"
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE) as process:
        wait_for("the main thread's end", lambda: ") Z " in Path(f"/proc/{process.pid}/stat").read_text())
        was_running = is_running(process.pid)
        process.kill()
        wait_for("the end", lambda: not is_running(process.pid))
    assert was_running


def test_runs_that_share_claims_run_each_test_once_and_report_a_failure(directory):
    (directory / "claims").mkdir()
    for name, result in [("a", False), ("b", True), ("c", True)]:
        (directory / f"test_{name}.py").write_text(f"def test_{name}(): assert {result}")
    command = [Path(__file__).with_name("run"), f"--rootdir={directory}", f"--claims={directory}/claims", "--exitfirst",
               f"--override-ini=pythonpath={Path(__file__).parent} {ROOT} {ROOT}/bench/compare", directory]
    first, second = (subprocess.run(command, capture_output=True, text=True, check=False) for _ in range(2))
    assert first.returncode == 1 and " 1 failed in " in first.stdout, first
    assert second.returncode == 0 and " 2 passed in " in second.stdout, second
