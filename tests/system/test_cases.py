"""Regression cases: each script in cases/ starts a cluster, does what a user does, and exits with 0 if the
outcome is right. They need the machine to themselves, because some wait for fixed times."""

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


@pytest.mark.alone
@pytest.mark.parametrize("case", CASES, ids=lambda it: it.name)
def test_case(ottla, case):
    port = FIRST_PORT + 100 * CASES.index(case)
    run("timeout", TIMEOUT, case, input="",
        env=os.environ | {"OTTLA": str(ottla), "PYTHON": sys.executable, "PORT": str(port)})
