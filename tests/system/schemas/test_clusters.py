"""The registry under ACLs and TLS, without its coordinator, and on its way to other clusters."""

import base64
import http.server
import json
import shutil
import threading
from pathlib import Path

import pytest
from confluent_kafka import KafkaError
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from harness import free_ports, tiers, wait_for
from harness.registry import Registry, numbered, replicas_of_registry
from mirror.source import Mirror, Side
from schemas.peers import FILES

ONE = ("--nodes", "1")


def everything(registry):
    versions = registry.get("/schemas?deleted=true")
    return versions, [registry.get(f"/config/{it['subject']}?defaultToGlobal=true") for it in versions]


def fill(cluster):
    cluster.run("schema", "register", "address", FILES / "address.proto")
    cluster.run("schema", "register", "t-value", FILES / "order.proto", "--reference", "address.proto=address")
    for name in "address.avsc", "address.json":
        cluster.run("schema", "register", "mixed", FILES / name)
        cluster.run("schema", "config", "mixed", "--compatibility", "none")
    cluster.run("schema", "delete", "mixed", "--version", "1")


def secured(cluster, user, directory):
    """Adds a user, and returns its connection."""
    (directory / "password").write_text("a long password")
    cluster.run("user", "add", user, "--password-file", directory / "password")
    credentials = base64.b64encode(f"{user}:a long password".encode()).decode()
    return Registry(cluster.bootstrap, authority(cluster), Authorization=f"Basic {credentials}")


def authority(cluster):
    return Path(cluster.client_config).with_name("ca.crt")


@pytest.mark.shape(*ONE, "--secure")
def test_acls_on_subjects(cluster, directory):
    fill(cluster)
    ann = secured(cluster, "ann", directory)
    assert Registry(cluster.bootstrap, authority(cluster)).refusal("GET", "/subjects") == 40101
    assert ann.get("/subjects") == ann.get("/schemas") == []
    cluster.run("acl", "add", "--allow", "ann", "--operation", "read,write", "--subject-prefix", "ann-")
    cluster.run("acl", "add", "--allow", "ann", "--operation", "read", "--subject", "address")
    own = ann.register("ann-1", numbered(1))
    assert ann.get("/subjects") == ["address", "ann-1"] and ann.get(f"/schemas/ids/{own}") and ann.get("/schemas/ids/1")
    reference = {"references": [{"name": "x", "subject": "mixed", "version": 1}]}
    for request in [("GET", "/schemas/ids/2"), ("GET", "/subjects/t-value/versions/1"), ("GET", "/subjects/none/versions/1"),
                    ("POST", "/subjects/address/versions", {"schema": '"int"'}), ("DELETE", "/subjects/ann-1"),
                    ("POST", "/subjects/ann-2/versions", {"schema": '"int"', **reference}),
                    ("POST", "/subjects/ann-2/versions", {"schema": '"int"', "id": 99}), ("POST", "/v1/import", {}),
                    ("PUT", "/config/ann-1", {"compatibility": "NONE"}), ("PUT", "/mode", {"mode": "READONLY"})]:
        assert ann.refusal(*request) == 40301, request
    assert "ann-" in cluster.run("acl", "list")
    home = authority(cluster).parent
    settings = {"security.protocol": "SSL", "ssl.ca.location": str(home / "ca.crt"),
                "ssl.certificate.location": str(home / "client.crt"), "ssl.key.location": str(home / "client.key")}
    anything = AclBindingFilter(ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY)
    admin = AdminClient(settings | {"bootstrap.servers": cluster.bootstrap})
    assert admin.describe_acls(anything).result(30) == admin.delete_acls([anything])[anything].result(30) == []
    assert ann.get("/schemas/ids/1")


@pytest.mark.shape(*ONE, "--secure")
def test_the_history_names_no_user_as_the_creator_of_an_internal_topic(cluster, directory):
    assert secured(cluster, "ann", directory).get("/subjects") == []
    cluster.run("topic", "create", "orders")
    cluster.produce("orders", ["one"])
    cluster.run("consume", "orders", "--group", "billing", "--from-beginning", "-n", "1")
    history = cluster.run("metadata", "history", "--limit", "1000").splitlines()
    for topic, has_author in ("orders", True), ("__schema_registry", False), ("__consumer_offsets", False):
        assert {"by User:" in it for it in history if topic in it} == {has_author}, history


@pytest.mark.shape(*ONE)
def test_a_listener_is_a_port_of_its_own(cluster):
    node, (port,) = cluster.nodes[0], free_ports(1)
    with Path(node["config"]).open("a") as config:
        print(f'\n[[listeners]]\nname = "REGISTRY"\nlisten = "127.0.0.1:{port}"\nprotocol = "PLAINTEXT"', file=config)
    cluster.restart(cluster.kill(node["id"]))
    cluster.healthy()
    assert Registry(f"127.0.0.1:{port}").register("s", numbered(1)) == 1


@pytest.mark.shape("--controllers", "1", "--brokers", "4")
def test_without_the_registry_producers_wait_and_known_schemas_pass(cluster):
    registry = Registry(cluster.with_role("broker")[0]["client"])
    values = [b"\0" + registry.register("t-value", numbered(it)).to_bytes(4, "big") + b"\2" for it in range(2)]
    replicas = replicas_of_registry(cluster)
    survivor = next(it for it in cluster.with_role("broker") if it["id"] not in replicas)
    side = Side(survivor["client"])
    side.call("create_topics", [NewTopic("t", 1, replica_assignment=[[survivor["id"]]],
                                         config={"value.schema.validation": "id"})])
    errors, producer = [], side.producer()

    def send(value):
        producer.produce("t", value, on_delivery=lambda error, _: errors.append(error and error.code()))

    send(values[0])
    assert producer.flush(30) == 0
    killed = [cluster.kill(it) for it in replicas]
    send(values[0])
    assert producer.flush(30) == 0
    send(values[1])
    send(values[1])
    assert Registry(survivor["client"]).refusal("GET", "/subjects") == 50002
    assert producer.flush(0) == 2
    for node in killed:
        cluster.restart(node)
    assert producer.flush(60) == 0 and errors == [None] * 4
    send(b"\0\0\0\0\x63\2")
    assert producer.flush(30) == 0 and errors[-1] == KafkaError.INVALID_RECORD


def test_an_import_keeps_ids_and_names_conflicts(start_cluster, directory):
    source, target = start_cluster(*ONE, "--secure"), start_cluster(*ONE)
    fill(source)
    reader = secured(source, "reader", directory)
    source.run("acl", "add", "--allow", "reader", "--operation", "read", "--subject", "*")
    command = ["schema", "import", f"https://{source.bootstrap}", "--source-ca", authority(source),
               "--source-credentials", "reader:a long password"]
    here = Registry(target.bootstrap)
    assert target.run(*command, "--dry-run").startswith("would import 4 versions") and not here.get("/subjects")
    assert target.run(*command) == "imported 4 versions of 3 subjects; 0 present already\n"
    assert everything(here) == everything(reader)
    target.run("schema", "config", "mixed", "--compatibility", "full")
    target.run("schema", "config", "--compatibility", "full")
    assert "mixed keeps its own" in target.attempt(*command).stderr
    assert target.run("schema", "config") == target.run("schema", "config", "mixed") == "FULL\n"
    target.run("schema", "config", "mixed", "--compatibility", "none")
    assert here.register("mixed", numbered(1)) > 100_000
    source.run("schema", "register", "mixed", FILES / "address.proto")
    conflict = target.attempt(*command)
    assert conflict.returncode == 7 and "mixed version 3" in conflict.stderr
    assert target.attempt(*command[:-1], "reader:wrong").returncode == 1


def test_an_import_warns_of_a_schema_that_does_not_parse(start_cluster):
    source, target = Registry(start_cluster(*ONE).bootstrap), start_cluster(*ONE)
    source.register("odd", {"type": "array", "items": "double"})

    class LenientRegistry(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            status, body = source.attempt("GET", self.path)
            self.send_response(status)
            self.send_header("connection", "close")
            self.end_headers()
            self.wfile.write(json.dumps(body).replace("double", "unheard").encode())

    server = target.enter_context(http.server.HTTPServer(("127.0.0.1", 0), LenientRegistry))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    target.callback(server.shutdown)
    done = target.attempt("schema", "import", f"http://127.0.0.1:{server.server_port}")
    assert done.returncode == 0 and "version 1 of odd is served as it is" in done.stderr, done


def test_a_mirror_refuses_credentials_in_any_url_and_warns_of_wildcard_acls(start_cluster):
    source, target = start_cluster(*ONE), start_cluster(*ONE)
    create = ["mirror", "create", "old", "--config", f"bootstrap.servers={source.bootstrap}", "--config", "topics.include=t"]
    urls = f"http://{source.bootstrap},http://ann:hidden@{source.bootstrap}"
    refused = target.attempt(*create, "--config", f"schema.registry.url={urls}")
    assert refused.returncode and "must not have credentials" in refused.stderr and "hidden" not in refused.stderr
    created = target.attempt(*create)
    assert created.returncode == 0 and "sync.acls.enabled=false" in created.stderr


def test_a_mirror_copies_schemas_up_to_its_promotion(start_cluster):
    source, target = start_cluster(*ONE), start_cluster(*ONE)
    fill(source)
    source.run("topic", "create", "t", "--partitions", "1", "--config", "value.schema.validation=id")
    order = json.dumps({"number": 1, "items": [], "address": {"city": "Oslo"}})
    source.produce("t", [order], "--subject", "t-value", "--message", "Order")
    there, here, mirror = Registry(source.bootstrap), Registry(target.bootstrap), Mirror(target, "old")
    mirror.create("--config", f"bootstrap.servers={source.bootstrap}", "--config", "sync.schemas.interval.ms=3600000")
    mirror.catch_up(Side(source.bootstrap), "t")
    wait_for("the schemas", lambda: everything(here) == everything(there))
    there.register("late", numbered(1))
    there.register("both", numbered(2))
    here.register("both", numbered(3))
    refused = target.attempt("mirror", "promote", "old", "--all")
    assert refused.returncode == 1 and "both version 1" in refused.stderr, refused
    for query in "", "?permanent=true":
        here.call("DELETE", f"/subjects/both{query}")
    target.run("mirror", "promote", "old", "--all")
    assert everything(here) == everything(there)
    assert json.loads(target.run("consume", "t", "--decode", "--offset", "0:end")) == json.loads(order)
    assert "schema id" in target.attempt("produce", "t", input="plain\n").stderr


@pytest.mark.shape(*ONE)
def test_a_restore_brings_the_schemas_back(cluster, directory):
    cluster.set_object_store(url=f"file://{directory}")
    tiers.create(cluster, "t")
    fill(cluster)
    cluster.produce("t", ["{}"], "--subject", "t-value")
    cluster.run("cluster", "backup", "--now")
    copies = list(directory.glob("schemas/*/*"))
    cluster.run("cluster", "backup", "--now")
    assert list(directory.glob("schemas/*/*")) == copies
    before, point = everything(Registry(cluster.bootstrap)), copies[0].parent.name
    node = cluster.kill(cluster.nodes[0]["id"])
    shutil.rmtree(node["data_dir"])
    cluster.restart(node)
    cluster.healthy()
    cluster.run("cluster", "restore", "--from", point)
    registry = Registry(cluster.bootstrap)
    assert everything(registry) == before and registry.register("new", numbered(1)) > 100_000
    assert json.loads(cluster.run("consume", "t", "--decode", "--offset", "0:end")) == {"reasons": {}}
