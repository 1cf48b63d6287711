"""Other people's clients log in to a secured cluster with every mechanism, and are refused where they
must be."""

import json
import sys
import time
from pathlib import Path

import pytest
from clients.logins import HERE, PASSWORD, TOPIC, Logins
from harness import run

ISSUER = "https://id.example.com"
CLIENTS = ["librdkafka", "kafka-python", "kafkajs", "sarama", "java"]
TOKEN_OF = [sys.executable, HERE / "python" / "token_of.py"]


def accept_tokens(cluster, keys):
    section = (f'\n[security.tokens]\nkeys = "{keys}"\nissuer = "{ISSUER}"\n'
               'audiences = ["ottla"]\n')
    for node in cluster.nodes:
        config = Path(node["config"])
        config.write_text(config.read_text() + section)
        cluster.stop_node(node["id"])
        cluster.restart(node)
        cluster.healthy()


@pytest.fixture(scope="module")
def cluster(start_module_cluster):
    cluster = start_module_cluster("--nodes", "3", "--secure")
    keys, password, certs, foreign = (cluster.data_dir / it for it in ("keys.json", "password", "certs", "foreign"))
    run(*TOKEN_OF, "keys", keys)
    accept_tokens(cluster, keys)
    password.write_text(PASSWORD)
    cluster.run("user", "add", "ann", "--password-file", password)
    cluster.run("topic", "create", TOPIC)
    for operation in ("read", "write"):
        cluster.run("acl", "add", "--allow", "User:ann", "--operation", operation, "--topic", TOPIC)
    # librdkafka looks for a coordinator, although it assigns partitions itself.
    cluster.run("acl", "add", "--allow", "User:ann", "--operation", "read", "--group", "unused")
    cluster.local("certs", "user", certs, "ann")
    cluster.local("certs", "user", certs, "eve")
    cluster.local("certs", "init", foreign)
    cluster.local("certs", "user", foreign, "ann")
    return cluster


@pytest.fixture(scope="module")
def logins(cluster):
    return Logins(cluster)


def anonymous(cluster):
    return {"ca": str(cluster.data_dir / "certs/ca.crt")}


def sasl(cluster, mechanism, **claims):
    """Ann's password and token."""
    claims = {"iss": ISSUER, "aud": "ottla", "sub": "ann"} | claims
    token = run(*TOKEN_OF, "token", cluster.data_dir / "keys.json", json.dumps(claims)).strip()
    return anonymous(cluster) | {"mechanism": mechanism, "user": "ann", "password": PASSWORD, "token": token}


def certificate(cluster, user):
    folder = cluster.data_dir / user
    return anonymous(cluster) | {"certificate": str(folder / "client.crt"), "key": str(folder / "client.key")}


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "mTLS"])
@pytest.mark.parametrize("client", CLIENTS)
def test_login(cluster, logins, client, mechanism):
    logins.serves(client, certificate(cluster, "certs/ann") if mechanism == "mTLS" else sasl(cluster, mechanism))


@pytest.mark.parametrize("client", CLIENTS)
def test_wrong_password_is_refused(cluster, logins, client):
    logins.refuses(client, sasl(cluster, "SCRAM-SHA-256") | {"password": "wrong"}, "a wrong password")


REFUSED = {
    "a wrong password in plain text": lambda it: sasl(it, "PLAIN") | {"password": "wrong"},
    "an unknown user": lambda it: sasl(it, "PLAIN") | {"user": "nobody"},
    "the certificate of a user without rights": lambda it: certificate(it, "certs/eve"),
    "a foreign certificate": lambda it: certificate(it, "foreign/ann"),
    "no proof at all": anonymous,
    "a token without signature": lambda it: sasl(it, "OAUTHBEARER", alg="none"),
    "a token for another audience": lambda it: sasl(it, "OAUTHBEARER", aud="other"),
    "a token of another issuer": lambda it: sasl(it, "OAUTHBEARER", iss="https://evil.example.com"),
    "an expired token": lambda it: sasl(it, "OAUTHBEARER", exp=int(time.time()) - 60),
}


@pytest.mark.parametrize("why", REFUSED)
def test_refused(cluster, logins, why):
    logins.refuses("librdkafka", REFUSED[why](cluster), why)
