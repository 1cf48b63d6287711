"""A test that stops no node and changes nothing cluster-wide uses `shared` or `secured`, with names of its own."""

import socket
import time

import pytest
from harness.nodes import Nodes
from harness.toml_cluster import TomlCluster
from plugin import clusters, kept_on_failure

from regressions.kafka import (
    QUICK_BROKER,
    QUICK_CLUSTER,
    TIMEOUT,
    Clients,
    host_and_port,
)


@pytest.fixture(scope="package")
def shared(request, ottla):
    """One node for all modules."""
    with kept_on_failure(request) as directory, TomlCluster(ottla, directory) as cluster:
        cluster.add("controller", "broker", broker=QUICK_BROKER, console={"hosts": ["kafka.example.com"]},
                    cluster=QUICK_CLUSTER | {"auto.create.topics.enable": True})
        yield cluster.launch_all()


@pytest.fixture(scope="package")
def secured(request, ottla):
    """One node with TLS and ACLs for all modules. Its commands run as the super user."""
    with clusters(request, ottla) as start:
        yield start("--nodes", "1", "--secure", processes=False)


@pytest.fixture(scope="package", autouse=True)
def silent_connection(shared):
    """A socket that has sent nothing, and since when. It is opened first, so that it ages while other tests run."""
    with socket.create_connection(host_and_port(shared.bootstrap), TIMEOUT) as connection:
        yield connection, time.monotonic()


@pytest.fixture
def clients(shared):
    with Clients(shared.bootstrap) as clients:
        yield clients


@pytest.fixture
def name(request):
    """A name for topics, groups and transactional ids that no other test has."""
    return request.node.name.removeprefix("test_").replace("_", "-")


@pytest.fixture
def topic(clients, name):
    """An empty topic of the shared cluster, with one partition."""
    return clients.create_topic(name)


@pytest.fixture
def toml_cluster(ottla, directory):
    """A cluster without nodes yet."""
    with TomlCluster(ottla, directory) as cluster:
        yield cluster


@pytest.fixture
def single_node(toml_cluster):
    """A healthy cluster of one node, which the test may stop."""
    toml_cluster.add("controller", "broker", cluster=QUICK_CLUSTER)
    return toml_cluster.launch_all()


@pytest.fixture
def nodes(ottla, directory):
    """A cluster with Kafka's configuration, without nodes yet."""
    with Nodes(ottla, directory) as nodes:
        yield nodes
