import itertools

import pytest
from harness import free_ports
from mirror.source import Side
from stubs.calls import Log

NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def cluster(start_module_cluster):
    return start_module_cluster("--nodes", "3", "--base-port", str(free_ports(6)[0]))


@pytest.fixture(scope="module")
def side(cluster):
    return Side(cluster.bootstrap)


@pytest.fixture
def logs(cluster):
    return [Log(it["client"]) for it in cluster.nodes]


@pytest.fixture
def topic(cluster):
    name = f"topic-{next(NUMBERS)}"
    cluster.run("topic", "create", name, "--partitions", "2")
    cluster.healthy()
    return name
