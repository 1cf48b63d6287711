"""Nodes secure their links as Kafka's configuration says."""

import itertools
import re
import socket
import threading

import pytest
from confluent_kafka import Producer
from harness import run, wait_for
from harness.nodes import AUTHORIZER, certificate, jaas, write_properties
from swap import client

LINKS = {"broker": "inter.broker", "controller": "controller"}


def logins(mechanism, module):
    return {f"listener.name.{it}.{mechanism.lower()}.sasl.jaas.config": module for it in LINKS}


def secure(nodes, broker, controller, mechanism="PLAIN"):
    """Clients are an anonymous super user. Nodes have a user, or else a certificate."""
    nodes.protocols(broker=broker, controller=controller)
    nodes.settings |= AUTHORIZER | logins(mechanism, jaas("node", accepts=["node", "alice"] * (mechanism == "PLAIN"))) | {
        "super.users": "User:ANONYMOUS;User:node;User:next;User:CN=localhost,O=node",
        "ssl.keystore.location": certificate(nodes.directory, "node", "/O=node/CN=localhost"),
        "ssl.truststore.location": nodes.directory / "ca.crt", "ssl.client.auth": "required",
        "sasl.enabled.mechanisms": mechanism, "default.replication.factor": 3, "min.insync.replicas": 2,
        **{f"sasl.mechanism.{it}.protocol": mechanism for it in LINKS.values()}}


@pytest.mark.parametrize(("broker", "controller", "mechanism"), [
    ("SSL", "SSL", "PLAIN"), ("SASL_SSL", "PLAINTEXT", "PLAIN"), ("PLAINTEXT", "SASL_PLAINTEXT", "SCRAM-SHA-256"),
    ("SASL_PLAINTEXT", "SASL_SSL", "SCRAM-SHA-512")])
def test_a_secured_cluster_serves_through_a_kill(nodes, broker, controller, mechanism):
    secure(nodes, broker, controller, mechanism)
    first, *_ = nodes.voters(3)
    nodes.start()
    client.transact(nodes.client(), "t", "before")
    first.kill()
    client.write(nodes.client(), "t", "after")
    client.read(nodes.client(), "t", "g", "before", "after")
    nodes.tool("server", "health", "--config", first.start().logs().file())


@pytest.mark.parametrize(("protocol", "stranger", "cause"), [
    ("SASL_SSL", lambda _: logins("PLAIN", jaas("node", "wrong", ["node"])), "wrong username or password"),
    ("SASL_SSL", lambda _: logins("PLAIN", jaas("alice", accepts=["node"])), "User:alice lacks ClusterAction"),
    ("SSL", lambda it: {"ssl.keystore.location": certificate(it, "alice")}, "User:CN=alice lacks ClusterAction"),
    ("SSL", lambda it: {"ssl.keystore.location": certificate(it, "x", "/O=node/CN=localhost", "other")}, "UnknownCA"),
    ("SSL", lambda _: {"cluster.id": "another"}, "configured for cluster another"),
    ("SSL", lambda _: {"listener.security.protocol.map": "CLIENT:SSL,BROKER:SSL,CONTROLLER:SASL_SSL"},
     "has the protocol SSL, not SASL_SSL"),
], ids=["password", "user", "certificate", "ca", "cluster", "protocol"])
def test_a_stranger_is_refused_and_told_why(nodes, protocol, stranger, cause):
    secure(nodes, protocol, protocol)
    first = nodes.voters(1)[0].format().start().logs()
    second = nodes.add("broker")
    second.settings |= stranger(nodes.directory)
    second.start().logs(cause)
    listed = nodes.tool("kafka-cluster", "list-endpoints", "-b", first.address, "--include-fenced-brokers")
    assert len(listed.splitlines()) == 2, listed


@pytest.mark.parametrize("controller", ["PLAINTEXT", "SASL_PLAINTEXT"])
def test_replication_needs_the_login_of_the_inter_broker_listener(nodes, controller):
    secure(nodes, "SASL_PLAINTEXT", controller)
    node = nodes.voters(1)[0].format().start().logs()
    with socket.create_connection(("127.0.0.1", node.ports["CONTROLLER"]), timeout=30) as follower:
        follower.sendall(b"OTR1" + bytes(5))
        if controller == "PLAINTEXT":
            assert b"does not carry replication" in follower.makefile("rb").read()
        else:
            node.logs("has the protocol SASL_PLAINTEXT, not PLAINTEXT")


def test_a_node_with_the_data_of_another_cluster_is_refused_despite_the_same_id(nodes):
    secure(nodes, "SASL_SSL", "SASL_SSL")
    nodes.settings["cluster.id"] = "the-same"
    (controller,), broker = nodes.voters(1, "controller"), nodes.add("broker")
    nodes.start()
    broker.kill()
    controller.settings["log.dirs"] = nodes.directory / "empty"
    controller.restart()
    assert broker.start().process.wait(60) != 0
    assert re.search("belongs to cluster|directory .* to ", broker.log())


def test_voters_log_in_to_each_other_before_an_election_needs_it(nodes):
    def connections():
        return [run("ss", "-Htnp", "dport", f"{to.ports['CONTROLLER']}").count(f"pid={it.process.pid},")
                for it, to in itertools.permutations(voters, 2)]

    secure(nodes, "SASL_PLAINTEXT", "SASL_PLAINTEXT")
    voters = nodes.voters(3, "controller")
    nodes.start()
    wait_for("an active controller", lambda: any("became active" in it.log() for it in voters))
    next(it for it in voters if "became active" not in it.log()).restart()
    # Pre-votes and votes have a connection each.
    wait_for("two connections to each voter", lambda: min(connections()) >= 2, 20, detail=connections)


def test_a_node_is_whoever_has_cluster_action(nodes):
    secure(nodes, "SASL_PLAINTEXT", "SASL_PLAINTEXT")
    nodes.voters(1)
    nodes.start()
    acl = ["kafka-acls", "--bootstrap-server", nodes.bootstrap(), "--force", "--cluster", "--allow-principal",
           "User:alice", "--operation", "ClusterAction"]
    nodes.tool(*acl, "--add")
    second = nodes.add("broker")
    second.settings |= logins("PLAIN", jaas("alice", accepts=["node"]))
    second.start().logs()
    nodes.tool(*acl, "--remove")
    second.logs("User:alice lacks ClusterAction")


def test_the_controller_listener_asks_tools_for_credentials(nodes):
    secure(nodes, "PLAINTEXT", "SASL_SSL")
    node = nodes.voters(1, "controller")[0].format().start().logs()

    def cluster_id(protocol, module):
        file = write_properties(nodes.directory / "client.properties", {
            "security.protocol": protocol, "sasl.mechanism": "PLAIN", "sasl.jaas.config": module,
            "ssl.truststore.location": nodes.directory / "ca.crt"})
        return nodes.tool("kafka-cluster", "cluster-id", "--bootstrap-controller", node.controller, "-c", file)

    assert cluster_id("SASL_SSL", jaas("node")) == "Cluster ID: the-cluster\n"
    for protocol, module, cause in (("SASL_SSL", jaas("node", "wrong"), "wrong username or password"),
                                    ("SASL_SSL", jaas("alice"), "lacks Describe"),
                                    ("SSL", None, "security.protocol"), ("PLAINTEXT", None, "security.protocol")):
        with pytest.raises(AssertionError, match=cause):
            cluster_id(protocol, module)


def test_a_rolling_change_of_the_user_and_the_ca_loses_no_write(nodes):
    secure(nodes, "SASL_SSL", "SASL_SSL")
    directory, voters = nodes.directory, nodes.voters(3)
    keystore = certificate(directory, "next", "/O=node/CN=localhost", "next-ca")
    (directory / "both.crt").write_text((directory / "ca.crt").read_text() + (directory / "next-ca.crt").read_text())
    nodes.start()
    producer = Producer(nodes.client() | {"enable.idempotence": True, "reconnect.backoff.max.ms": 200})
    sides, errors, is_done = [], [], threading.Event()

    def write():
        while not is_done.wait(0.05):
            sides.append(str(len(sides)))
            for value in client.values(sides[-1]):
                producer.produce("t", value, on_delivery=lambda error, _: errors.append(error))
            producer.flush(60)

    def is_replicated():
        return re.search(r"Isr: \d,\d,\d", nodes.kafka("topics", "--describe", "--topic", "t"))

    nodes.kafka("topics", "--create", "--topic", "t")
    writer = threading.Thread(target=write)
    writer.start()
    try:
        for user, accepts, stores in (("node", ["node", "next"], {"ssl.truststore.location": directory / "both.crt"}),
                                      ("next", ["node", "next"], {"ssl.keystore.location": keystore}),
                                      ("next", ["next"], {"ssl.truststore.location": directory / "next-ca.crt"})):
            for node in voters:
                node.settings |= logins("PLAIN", jaas(user, accepts=accepts)) | stores
                node.restart()
                wait_for("all replicas are in sync", is_replicated)
    finally:
        is_done.set()
        writer.join()
    assert sides and errors == [None] * len(sides) * client.RECORDS
    client.read(nodes.client(), "t", "g", *sides)
