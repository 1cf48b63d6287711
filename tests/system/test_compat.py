"""This version and the released ones work together; tests/compat/README.md describes the checks."""

import os

import pytest
from harness import releases, run, stored
from stubs.calls import Log, records

LEVEL_OLDEST = 4


def prepare(config):
    releases.program(config)


@pytest.fixture(scope="module")
def folder(pytestconfig, start_module_cluster):
    return stored.folder_of_all(pytestconfig, start_module_cluster)


@pytest.fixture
def check(ottla, pytestconfig, folder):
    """Runs a script of tests/compat. An archive of releases brings its own."""
    scripts = releases.archive(pytestconfig) or releases.COMPAT
    environment = os.environ | {"OTTLA_RELEASES": str(folder)}
    return lambda name, *arguments: print(run(scripts / name, ottla, *arguments, env=environment))


@pytest.mark.smoke
@pytest.mark.parametrize("release", releases.COMMITS)
def test_opens(check, release):
    check("opens", release)


@pytest.mark.parametrize("script", [pytest.param("rolls", marks=pytest.mark.smoke), "clients", "surface"])
def test_the_latest_release(check, script):
    check(script)


@pytest.mark.parametrize("release", releases.COMMITS)
def test_old_data_takes_a_numbered_publish_without_an_upgrade_command(start_cluster, directory, folder, release):
    cluster = start_cluster("--nodes", "3", data_dir=stored.unpack(folder / release / "killed.tar.zst", directory))
    assert releases.feature_level(cluster) == LEVEL_OLDEST
    first, second = (Log(node["client"]) for node in cluster.nodes[:2])
    call = {"topic": "plain", "producer": first.CreateProducer().producer, "sequence": 1, "records": records("numbered")}
    assert first.Publish(**call) == second.Publish(**call)
    assert stored.read(cluster, "plain").splitlines().count("numbered") == 1
