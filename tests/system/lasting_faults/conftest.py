"""Three nodes whose syncs wait as the file `fault` says: see slow_syncs.c."""

import os
from pathlib import Path

import pytest
from harness import run


@pytest.fixture
def fault(directory):
    return directory / "fault"


@pytest.fixture
def cluster(start_cluster, directory, fault):
    library = directory / "slow_syncs.so"
    run("cc", "-std=gnu23", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("slow_syncs.c"))
    os.environ.update(LD_PRELOAD=str(library), SLOW_SYNCS=str(fault))
    cluster = start_cluster("--nodes", "3")
    cluster.callback(fault.unlink, missing_ok=True)
    return cluster
