"""This version and the released ones work together; tests/compat/README.md describes the checks."""

import os

import pytest
from harness import releases, run, stored


def prepare(config):
    for name in releases.names(config):
        releases.program(config, name)


@pytest.fixture(scope="module")
def folders(pytestconfig, start_module_cluster):
    """The folder of the checks, and that of the releases. An archive of releases brings its own checks."""
    if archive := releases.archive(pytestconfig):
        return archive, archive
    for name in releases.COMMITS:
        stored.store(start_module_cluster, releases.program(pytestconfig, name))
    return releases.COMPAT, releases.BUILT


@pytest.mark.parametrize("check", ["opens", "clients", "rolls", "surface"])
def test_compatible(ottla, folders, check):
    checks, versions = folders
    print(run(checks / check, ottla, env=os.environ | {"OTTLA_RELEASES": str(versions)}))
