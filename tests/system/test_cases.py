"""Regression cases: each script in cases/ starts a cluster, does what a user does, and exits with 0 if the
outcome is right. They need a mostly idle machine, because some wait for fixed times."""

import os
import sys
from pathlib import Path

import pytest
from harness import run

CASES = sorted(Path(__file__).with_name("cases").iterdir())
# Each case has a hundred ports.
FIRST_PORT = 22_000
# No case takes longer, unless it hangs.
TIMEOUT = 300
# These cases measure a time.
ALONE = {"a-crashed-controller-is-replaced-on-disks-that-sync-in-100-ms", "produce-flushes-at-the-end-of-its-input",
         "a-consumer-with-a-backlog-does-not-wait-for-fetch-min-bytes", "the-schema-registry-counts-towards-quotas",
         "an-unused-member-id-does-not-hold-up-an-empty-group"}


@pytest.mark.parametrize("case", [
    pytest.param(it, id=it.name, marks=pytest.mark.alone if it.name in ALONE else pytest.mark.quiet) for it in CASES])
def test_case(ottla, case):
    port = FIRST_PORT + 100 * CASES.index(case)
    run("timeout", TIMEOUT, case, input="",
        env=os.environ | {"OTTLA": str(ottla), "PYTHON": sys.executable, "PORT": str(port)})
