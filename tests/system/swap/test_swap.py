"""Runs each Compose file of this folder in namespaces of its own; case.py says what is checked."""

import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import fail, run

HERE = Path(__file__).resolve().parent
# The cases mostly wait.
AT_ONCE = 3
MOUNT_STORE = 'mount -t tmpfs -o mode=755 swap "$0" && echo mounted && exec cat'


@pytest.fixture(scope="module")
def outcomes(request, ottla, tmp_path_factory):
    """The future of each selected case: what went wrong, or `None`."""
    if missing := [it for it in ("ip", "nc", "openssl", "keytool") if not shutil.which(it)]:
        fail(f"install {', '.join(missing)}")
    store = tmp_path_factory.mktemp("store")
    environment = os.environ | {"PYTHONPATH": str(HERE.parent)}
    # The images and containers are in a mount namespace that ends with this process's input.
    with subprocess.Popen(["unshare", "--mount", "sh", "-c", MOUNT_STORE, store], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline(), "a tmpfs cannot be mounted here"

        def isolated(*arguments):
            """case.py in new namespaces. Its processes and mounts end with it."""
            return ["setpriv", "--pdeathsig", "KILL", "nsenter", f"--mount=/proc/{holder.pid}/ns/mnt",
                    "unshare", "--net", "--mount", "--pid", "--mount-proc", "--fork", "--kill-child",
                    sys.executable, "-m", "swap.case", ottla, store, *arguments]

        def outcome(name):
            done = subprocess.run(isolated(name), env=environment, umask=0o022, text=True, check=False,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            directory = Path(f"/proc/{holder.pid}/root{store}", name)
            logs = "".join(f"--- {it.parent.name}\n{it.read_text()[-2000:]}" for it in sorted(directory.glob("*/log")))
            shutil.rmtree(directory, ignore_errors=True)
            return f"ended with {done.returncode}\n{done.stdout}{logs}" if done.returncode else None

        run(*isolated(), env=environment, umask=0o022)
        names = [it.callspec.params["name"] for it in request.session.items if it.module is request.module]
        with ThreadPoolExecutor(AT_ONCE) as pool:
            yield {name: pool.submit(outcome, name) for name in names}
            pool.shutdown(cancel_futures=True)
    store.rmdir()


@pytest.mark.parametrize("name", sorted(it.stem for it in HERE.glob("*.yaml")))
def test_swap(outcomes, name):
    if report := outcomes[name].result():
        fail(report)
