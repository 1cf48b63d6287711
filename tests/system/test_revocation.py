"""Access ends when it is revoked, and one user's groups have a limit."""

import base64
import json
import os
import signal
import ssl
import struct
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from harness import run, wait_for
from harness.registry import Registry

PASSWORD = "a long password"


def as_user(cluster, user):
    """A connection with the user's certificate."""
    certs = cluster.data_dir / "certs"
    context = ssl.create_default_context(cafile=certs / "ca.crt")
    context.load_cert_chain(certs / user / "client.crt", certs / user / "client.key")
    registry = Registry(cluster.bootstrap, certs / "ca.crt")
    registry.connection = type(registry.connection)(cluster.bootstrap, timeout=30, context=context)
    return registry


def with_password(cluster, user):
    credentials = base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()
    return Registry(cluster.bootstrap, Path(cluster.client_config).with_name("ca.crt"), Authorization=f"Basic {credentials}")


def is_served(registry):
    try:
        return registry.attempt("GET", "/subjects")[0] == 200
    except OSError:
        return False


@pytest.mark.shape("--nodes", "1", "--secure")
def test_a_revoked_certificate_loses_open_and_new_connections(cluster):
    certs, node = cluster.data_dir / "certs", cluster.nodes[0]
    (certs / "index.txt").touch()
    (certs / "ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index.txt\ndefault_md=sha256\nunique_subject=no\n")

    def openssl_ca(*arguments):
        run("openssl", "ca", "-config", "ca.cnf", "-cert", "ca.crt", "-keyfile", "ca.key", *arguments, cwd=certs)

    with open(node["config"], "a") as config:
        config.write(f'\n[tls]\ncrl = "{certs}/crl.pem"\n')
    with pytest.raises(AssertionError, match="tls.crl: cannot read"):
        cluster.local("server", "check-config", "--config", node["config"])
    openssl_ca("-gencrl", "-crldays", "1", "-out", "crl.pem")
    cluster.stop_node(node["id"])
    cluster.restart_broker(node)
    for user in "ann", "bob":
        cluster.local("certs", "user", certs, user)
    ann, bob = as_user(cluster, "ann"), as_user(cluster, "bob")
    assert is_served(ann) and is_served(bob)
    openssl_ca("-revoke", "ann/client.crt")
    openssl_ca("-gencrl", "-crldays", "1", "-out", "crl.pem")
    wait_for("the end of the open connection", lambda: not is_served(ann), within=30)
    (certs / "crl.pem").write_text("")
    log = cluster.data_dir / f"restarted-{node['id']}.log"
    wait_for("a warning about the empty file", lambda: "tls.crl: " in log.read_text())
    assert not is_served(as_user(cluster, "ann")) and is_served(bob)
    openssl_ca("-revoke", "node-1/node.crt")
    openssl_ca("-gencrl", "-crldays", "1", "-out", "crl.pem")
    with pytest.raises(AssertionError, match="own certificate"):
        cluster.local("server", "check-config", "--config", node["config"])


@pytest.mark.shape("--controllers", "1", "--brokers", "1", "--secure")
def test_a_broker_without_controllers_stops_serving_all_but_certified_super_users(cluster):
    cluster.run("user", "add", "ann", input=PASSWORD)
    cluster.run("cluster", "alter", "--config", "metadata.max.staleness.ms=5000")
    ann = with_password(cluster, "ann")
    wait_for("the registry", lambda: is_served(ann))
    controller = cluster.with_role("controller")[0]["pid"]
    os.kill(controller, signal.SIGSTOP)
    try:
        wait_for("a refusal", lambda: "metadata.max.staleness.ms" in json.dumps(ann.attempt("GET", "/subjects")), within=30)
        assert ann.attempt("GET", "/readyz")[0] == 503 and is_served(as_user(cluster, "admin"))
    finally:
        os.kill(controller, signal.SIGCONT)
    wait_for("service", lambda: is_served(ann))


@pytest.mark.shape("--nodes", "1")
def test_a_user_can_create_only_so_many_groups(cluster):
    cluster.run("topic", "create", "t")
    cluster.run("cluster", "alter", "--config", "group.max.groups.per.user=2")

    def refusal(group):
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": group})
        try:
            consumer.commit(offsets=[TopicPartition("t", 0, 0)], asynchronous=False)
        except KafkaException as error:
            return error.args[0].code()
        finally:
            consumer.close()

    assert [refusal(it) for it in "abca"] == [None, None, KafkaError.POLICY_VIOLATION, None]
    cluster.run("group", "delete", "a")
    wait_for("room for a group", lambda: refusal("c") is None)


@pytest.mark.shape("--nodes", "1", "--secure")
def test_a_streams_group_hides_missing_topics_from_who_may_not_describe_them(cluster):
    for user in "ann", "bob":
        cluster.run("user", "add", user, input=PASSWORD)
        cluster.run("acl", "add", "--allow", user, "--operation", "read", "--group", "g")
    cluster.run("acl", "add", "--allow", "ann", "--operation", "read", "--topic", "payroll")
    topology = b"\x01\0\0\0\0\x02" + b"\x020\x02\x08payroll" + b"\x01" * 5 + b"\0\0"
    join = b"\x02g\x02m" + struct.pack(">iibbi", 0, 0, 0, 0, 30_000) + topology + b"\x01\x01\x01\x02p\xff\x01\0\0\0\0"
    cluster.local("certs", "user", cluster.data_dir / "certs", "ann")
    connection = as_user(cluster, "ann").connection
    connection.connect()
    responses = connection.sock.makefile("rb")

    def call(api_key, body):
        request = struct.pack(">hhih", api_key, 0, 1, 0) + body
        connection.sock.sendall(struct.pack(">i", len(request)) + request)
        return responses.read(int.from_bytes(responses.read(4)))

    find_coordinator, streams_group_heartbeat = 10, 88
    call(find_coordinator, b"\0\x01g")
    wait_for("the status of the group", lambda: b"payroll" in call(streams_group_heartbeat, b"\0" + join))
    for user, may_see in ("ann", True), ("bob", False):
        assert ("payroll" in json.dumps(with_password(cluster, user).get("/api/v1/groups/g"))) == may_see
