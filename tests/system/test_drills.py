"""`ottla drill` starts its own cluster, and fails if an acknowledged record is lost."""

import os
import shutil

import pytest
from harness import run


@pytest.mark.parametrize("drill", ["pause", "isolate", "full-disk", "rolling", "all-nodes"])
def test_drill(ottla, drill):
    print(run(ottla, "drill", drill, "--times", 1))


@pytest.mark.parametrize("drill", ["isolate", "all-nodes"])
def test_drill_with_the_code_for_macos(ottla, drill):
    print(run(ottla, "drill", drill, "--times", 1, env=os.environ | {"OTTLA_PORTABLE": "1"}))


def test_a_slow_lsof_does_not_stall_the_links_of_a_drill(ottla, directory):
    (directory / "lsof").write_text(f'#!/bin/sh\nsleep 1\nexec {shutil.which("lsof")} "$@"\n')
    (directory / "lsof").chmod(0o755)
    environment = os.environ | {"OTTLA_PORTABLE": "1", "PATH": f"{directory}:{os.environ['PATH']}"}
    print(run(ottla, "drill", "isolate", "--times", 1, env=environment))


@pytest.mark.alone
@pytest.mark.parametrize("drill", ["controller --times 3", "broker --times 3", "controller --combined --times 2"])
def test_timed_drill(ottla, drill):
    print(run(ottla, "drill", *drill.split()))


@pytest.mark.long("lasting-faults")
@pytest.mark.parametrize("drill", ["slow-disk", "hung-disk --combined", "slow-link --combined"])
def test_drill_with_the_default_probation(ottla, drill):
    print(run(ottla, "drill", *drill.split(), "--times", 1))
