"""Passwords and certificates, mostly on a cluster with TLS."""

import pytest
from harness import run
from harness.nodes import certificate, jaas, write_properties
from harness.web import metric

from regressions import kafka
from regressions.kafka import (
    CONSUMER_PROTOCOL,
    Clients,
    connect,
    poll_until,
    results,
)
from regressions.users import add_user, mutual_tls, password, sasl, tls_context

prepare = kafka.prepare


@pytest.fixture(scope="module")
def certs(secured):
    return secured.data_dir / "certs"


@pytest.fixture(scope="module")
def user(secured):
    """One with a password, and without ACLs."""
    add_user(secured, "bob")
    return "bob"


def test_sasl_handshake_version_0_logs_in(secured, certs, user):
    """kafka-python 2.0 knows no other version. The token then follows as a bare frame."""
    with connect(secured.bootstrap, tls_context(certs)) as connection:
        assert connection.call("SaslHandshake", 0, Mechanism="PLAIN")["ErrorCode"] == "NONE"
        token = f"\0{user}\0{password(user)}".encode()
        connection.socket.sendall(len(token).to_bytes(4) + token)
        with connection.socket.makefile("rb") as stream:
            assert stream.read(4) == bytes(4)
        assert "Brokers" in connection.call("Metadata", 1, Topics=[])


def test_scram_accepts_tokenauth_false(secured, certs, user):
    """A client that says that it has no delegation token is an ordinary user."""
    with connect(secured.bootstrap, tls_context(certs)) as connection:
        connection.call("SaslHandshake", 1, Mechanism="SCRAM-SHA-256")
        first_message = f"n,,n={user},r=abcdefghijklmnop,tokenauth=false"
        assert connection.call("SaslAuthenticate", 0, AuthBytes=first_message)["ErrorCode"] == "NONE"


def test_kafka_tools_read_a_jaas_line_as_java_does(secured, certs, user, directory):
    """Java takes single quotes and blanks around = in sasl.jaas.config, and blanks at the end of a value."""
    usual = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "sasl.jaas.config": jaas(user),
             "ssl.truststore.type": "PEM", "ssl.truststore.location": certs / "ca.crt"}
    for variant in ({"sasl.jaas.config": jaas(user).replace('"', "'")},
                    {"sasl.jaas.config": jaas(user).replace("=", " = ")},
                    {"security.protocol": "SASL_SSL "}):
        config = write_properties(directory / "client.properties", usual | variant)
        secured.local("kafka-topics", "--bootstrap-server", secured.bootstrap, "--command-config", config, "--list")


def test_a_user_with_a_colon_can_use_the_command_line(secured):
    """A name that `user add` takes must be able to log in, although HTTP's `Basic` ends a name at its first colon."""
    add_user(secured, "team:app").run("topic", "list")


def test_a_pattern_leaves_out_topics_that_the_user_may_not_see(secured, certs, name):
    """Java's consumer reads nothing at all once it is assigned a topic whose name it cannot learn."""
    super_user = Clients(secured.bootstrap, mutual_tls(certs))
    visible = super_user.create_topic(f"{name}-visible")
    super_user.create_topic(f"{name}-hidden")
    super_user.write(visible, ["record"])
    add_user(secured, "dora", f"--operation read --topic {visible} --group {name}")
    with Clients(secured.bootstrap, sasl("dora", protocol="SASL_SSL") | {"ssl.ca.location": certs / "ca.crt"}) as dora:
        consumer = dora.consumer(name, CONSUMER_PROTOCOL)
        consumer.subscribe([f"^{name}-.*"])
        poll_until("the record", lambda records: records, consumer)
        (group,) = results(super_user.admin.describe_consumer_groups([name]))
    assert [partition.topic for partition in group.members[0].assignment.topic_partitions] == [visible]


def test_a_rule_for_a_distinguished_name_holds_or_is_questioned(secured, name):
    """Kafka's rules name a certificate as User:CN=app. By default its user is User:app here."""
    added = secured.attempt("acl", "add", "--allow", "User:CN=app", "--operation", "read", "--topic", name)
    assert added.returncode == 0
    assert "common name" in added.stderr


def test_certificates_with_two_common_names_are_different_users(secured, certs, name, directory):
    """Directories issue subjects such as CN=alice,CN=Users,DC=example."""
    def visible_topics(common_name):
        pem = certificate(directory, common_name, f"/DC=example/CN=Users/CN={common_name}", ca=certs / "ca")
        return list(Clients(secured.bootstrap, mutual_tls(certs, pem)).metadata().topics)

    super_user = Clients(secured.bootstrap, mutual_tls(certs))
    for owner, principals in {"Users": ["Users"], "alice": ["alice", "CN=alice,CN=Users,DC=example"]}.items():
        for principal in principals:
            secured.run("acl", "add", "--allow", f"User:{principal}", "--operation", "read",
                        "--topic", f"{name}-{owner}")
        # A broker that knows the topic knows the earlier rules, too.
        super_user.create_topic(f"{name}-{owner}")
    assert visible_topics("alice") == [f"{name}-alice"]
    assert visible_topics("carol") == []


def test_check_config_says_what_is_wrong_with_a_certificate(toml_cluster, directory):
    def openssl(line):
        run("openssl", *line.split(), cwd=directory)

    def issue(name, issuer, *extensions):
        (directory / "extensions").write_text("\n".join(extensions))
        openssl(f"req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key -out csr -subj /CN={name}")
        openssl(f"x509 -req -in csr -CA {issuer}.crt -CAkey {issuer}.key -days 90 -extfile extensions -out {name}.crt")

    def check(name, key=None):
        node["sections"]["security"] = {"certificate": f"{name}.crt", "key": f"{key or name}.key",
                                        "authorities": "certs/ca.crt"}
        return toml_cluster.check_config(node)

    node = toml_cluster.add("controller", "broker")
    toml_cluster.local("certs", "init", directory / "certs")
    names = "subjectAltName=URI:ottla:node:1,IP:127.0.0.1"
    issue("good", "certs/ca", names)
    issue("only-for-servers", "certs/ca", names, "extendedKeyUsage=serverAuth")
    issue("intermediate", "certs/ca", "basicConstraints=critical,CA:true")
    issue("without-its-intermediate", "intermediate", names)
    openssl("pkcs8 -topk8 -in good.key -out locked.key -passout pass:example")
    assert check("good").returncode == 0
    assert check("only-for-servers").returncode != 0
    assert check("without-its-intermediate").returncode != 0
    assert "encrypted" in check("good", "locked").stderr


def test_health_and_metrics_show_a_certificate_that_is_about_to_expire(toml_cluster, directory):
    """`ottla certs` gives all nodes the same last day, so the whole cluster would become unreachable at once."""
    certs = directory / "certs"
    toml_cluster.local("certs", "init", certs)
    toml_cluster.local("certs", "node", certs, "--id", 1, "--host", "127.0.0.1", "--days", 1)
    toml_cluster.local("certs", "user", certs, "admin")
    toml_cluster.client_config = certs / "admin/client.toml"
    toml_cluster.add("controller", "broker", security={
        "certificate": certs / "node-1/node.crt", "key": certs / "node-1/node.key", "authorities": certs / "ca.crt"})
    health = toml_cluster.launch_all().attempt("cluster", "health")
    assert "certificate" in health.stdout + health.stderr
    assert metric(toml_cluster.bootstrap, "ottla_certificate_expiry_timestamp_seconds", tls=tls_context(certs, "admin"))
