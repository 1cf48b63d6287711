"""Settings of the whole cluster. Each test changes other ones."""

import pytest
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from regressions.kafka import Clients, results, soon


@pytest.fixture(scope="module")
def cluster(start_module_cluster):
    return start_module_cluster("--nodes", "1", processes=False)


@pytest.fixture
def clients(cluster):
    return Clients(cluster.bootstrap)


def test_a_brokers_replication_throttles_read_back_as_they_were_set(clients):
    """Cruise Control goes on only when it reads back both rates, and after the move waits until they are gone."""
    rates = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")

    def change(operation, value):
        entries = [ConfigEntry(rate, value, incremental_operation=operation) for rate in rates]
        results(clients.admin.incremental_alter_configs([ConfigResource("broker", "1", incremental_configs=entries)]))
        soon(f"both rates read as {value}",
             lambda: {clients.config("broker", "1").get(rate) for rate in rates} == {value})

    change(AlterConfigOpType.SET, "5000000")
    change(AlterConfigOpType.DELETE, None)


def test_a_transaction_may_be_allowed_an_hour(cluster, clients):
    """Flink's exactly-once sink asks for that timeout."""
    cluster.run("cluster", "alter", "--config", "transaction.max.timeout.ms=3600000")
    clients.transactional_producer("sink", {"transaction.timeout.ms": 3_600_000})


def test_topics_inherit_retention_and_size_limit_from_the_cluster(cluster, clients):
    """Kafka's operators set these once, for all topics without a value of their own."""
    cluster.run("cluster", "alter", "--config", "log.retention.ms=2592000000")
    cluster.run("cluster", "alter", "--config", "message.max.bytes=5000000")
    config = clients.config("topic", clients.create_topic("heir"))
    assert config["retention.ms"] == "2592000000"
    assert config["max.message.bytes"] == "5000000"
