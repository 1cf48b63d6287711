"""Other people's Kafka clients on one cluster; see README.md beside this file."""

import pytest
from clients import scenarios


def prepare(_):
    for name in scenarios.CLIENTS:
        scenarios.install(name)


@pytest.fixture(scope="module")
def cluster(start_module_cluster):
    return start_module_cluster()


def test_tours(cluster):
    scenarios.tours(cluster)


@pytest.mark.parametrize(("scenario", "client", "protocol"), scenarios.groups_and_failures())
def test_groups_and_failures(cluster, scenario, client, protocol):
    scenario(cluster, client, scenarios.install(client), *protocol)
