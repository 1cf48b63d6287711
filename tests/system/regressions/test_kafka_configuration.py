"""Nodes that start from a server.properties or from KAFKA_* variables."""

from harness import run
from harness.nodes import certificate, jaas, write_properties
from oracle.raw import call

from regressions import kafka
from regressions.kafka import Clients, connect, soon
from regressions.users import (
    JAAS_CONFIG,
    add_user,
    admin_of,
    log_in,
    password,
    require_logins,
    sasl,
)

prepare = kafka.prepare


def broker_ids(node, settings=None):
    return list(Clients(node.address, settings).metadata().brokers)


def test_a_broker_finds_its_controller_by_bootstrap_servers(nodes):
    """The files that come with Kafka name the controller only there, as does Bitnami's chart. Nobody adds a voter."""
    controller = nodes.add("controller")
    broker = nodes.add("broker")
    nodes.settings["controller.quorum.bootstrap.servers"] = controller.controller
    controller.start().logs()
    broker.start().logs()
    assert broker_ids(broker) == [broker.id]


def test_a_controller_answers_the_health_check_of_kafkas_tools(nodes):
    """A controller has no other port, and Compose files start the brokers only when this check succeeds."""
    (node,) = nodes.voters(1, "controller")
    node.start_from_variables().logs()
    nodes.tool("kafka-cluster", "list-endpoints", "--bootstrap-controller", node.controller)
    nodes.tool("kafka-metadata-quorum", "--bootstrap-controller", node.controller, "describe", "--status")


def test_a_jaas_variable_may_continue_over_several_lines(nodes):
    """Kafka's images copy variables into server.properties, where a backslash continues a line."""
    require_logins(nodes, {JAAS_CONFIG: "org.apache.kafka.common.security.plain.PlainLoginModule required \\\n"
                                        'user_bob="other" \\\n'
                                        f'user_alice="{password("alice")}";\n'})
    node = nodes.voters(1)[0].start_from_variables().logs()
    assert broker_ids(node, sasl("alice")) == [node.id]


def test_a_keystore_may_hold_a_certificate_of_version_1(nodes, directory):
    """Before OpenSSL 3.2, a certificate without extensions has version 1. Apache's examples have such ones."""
    pem = certificate(directory, "localhost")
    assert "Version: 1" in run("openssl", "x509", "-in", pem, "-noout", "-text")
    keystore = directory / "broker.p12"
    ca = directory / "ca.crt"
    run("openssl", "pkcs12", "-export", "-in", pem, "-certfile", ca, "-out", keystore, "-passout", "pass:secret")
    nodes.protocols(client="SSL")
    nodes.settings |= {"ssl.keystore.type": "PKCS12", "ssl.keystore.location": keystore,
                       "ssl.keystore.password": "secret"}
    node = nodes.voters(1)[0].start_from_variables().logs()
    tls = {"security.protocol": "SSL", "ssl.ca.location": ca, "ssl.endpoint.identification.algorithm": "none"}
    assert broker_ids(node, tls) == [node.id]


def test_a_password_from_a_config_provider_is_resolved_in_variables(nodes, directory):
    """The placeholder stands in the Compose file for all to see, so it must never be the password."""
    secrets = write_properties(directory / "secret.properties", {"password": "the-real-one"})
    placeholder = f"${{file:{secrets}:password}}"
    require_logins(nodes, {
        "config.providers": "file",
        "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
        JAAS_CONFIG: jaas("admin", accepts=["admin"]).replace(password("admin"), placeholder)})
    node = nodes.voters(1)[0].start_from_variables().logs()
    with connect(node.address) as guesser, connect(node.address) as admin:
        assert log_in(guesser, "admin", placeholder) == "SASL_AUTHENTICATION_FAILED"
        assert log_in(admin, "admin", "the-real-one") == "NONE"


def test_formatting_may_add_the_first_scram_user(nodes):
    """Kafka's manual creates that user with `kafka-storage format --add-scram`."""
    nodes.protocols(client="SASL_PLAINTEXT")
    nodes.settings |= {"sasl.enabled.mechanisms": "SCRAM-SHA-512",
                       "listener.name.client.scram-sha-512.sasl.jaas.config":
                           "org.apache.kafka.common.security.scram.ScramLoginModule required;"}
    (node,) = nodes.voters(1)
    node.format("--add-scram", f"SCRAM-SHA-512=[name=alice,password={password('alice')}]").start().logs()
    assert broker_ids(node, sasl("alice", "SCRAM-SHA-512")) == [node.id]


def test_security_keys_beside_kafkas_configuration_hold_or_stop_the_start(nodes, directory):
    """check-config reports these keys as taken, so ACLs must apply without `authorizer.class.name`."""
    certs = directory / "certs"
    nodes.tool("certs", "init", certs)
    nodes.tool("certs", "node", certs, "--id", 1, "--host", "127.0.0.1", "--host", "localhost")
    security = {"certificate": certs / "node-1/node.crt", "key": certs / "node-1/node.key",
                "authorities": certs / "ca.crt", "mode": "closed", "super_users": '["User:admin"]'}
    require_logins(nodes, {f"ottla.security.{key}": value for key, value in security.items()})
    admin = admin_of(nodes.voters(1)[0].start().logs())
    admin.run("topic", "create", "pay")
    admin.produce("pay", ["a-salary"])
    read = ("consume", "pay", "--from-beginning", "--until-end")
    assert admin.run(*read) == "a-salary\n"
    assert add_user(admin, "bob").attempt(*read).stdout == ""


def test_with_kafkas_configuration_assigned_replicas_stay_where_they_are(nodes):
    """topicctl, Cruise Control and --replica-assignment choose brokers, and Kafka never changes that by itself."""
    nodes.settings |= {"auto.leader.rebalance.enable": "false", "balancer.delay.ms": 0,
                       "offsets.topic.replication.factor": 1}
    for node in [voter.start_from_variables() for voter in nodes.voters(3)]:
        node.logs()
    clients = Clients(nodes.bootstrap())
    clients.create_topic("placed", 12, replicas=[1, 2])
    soon("the topic of offsets", lambda: call(node.address, "FindCoordinator", 3, Key="any")["ErrorCode"] == "NONE")

    def await_a_round_of_the_balancer(factor):
        """Even when it is off, it adds replicas to internal topics."""
        nodes.tool("cluster", "alter", "--config", f"offsets.topic.replication.factor={factor}",
                   "--bootstrap", nodes.bootstrap())
        soon(f"offsets have {factor} replicas",
             lambda: {len(partition.isrs) for partition in clients.partitions("__consumer_offsets")} == {factor})

    # The first round notices that the brokers are uneven, and the second would move partitions.
    await_a_round_of_the_balancer(2)
    await_a_round_of_the_balancer(3)
    assert [partition.replicas for partition in clients.partitions("placed")] == [[1, 2]] * 12
