"""A cluster with ACLs gets further listeners, one broker at a time: each has its own addresses and its own
security on all three protocols. Also the limits of connections and fetches."""

import base64
import functools
import json
import re
import socket
import struct
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource
from harness import fail, free_ports, wait_for

PROTOCOLS = {"open": 'protocol = "PLAINTEXT"',
             "mtls": 'protocol = "SSL"\nclient_auth = "required"',
             "scram": 'protocol = "SASL_PLAINTEXT"\nsasl_mechanisms = ["SCRAM-SHA-512"]'}
PASSWORD = "secret-of-ann"
SCRAM = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "ann",
         "sasl.password": PASSWORD}


def expect(what, found, wanted):
    if found != wanted:
        fail(f"{what}: {found}, not {wanted}")


until = functools.partial(wait_for, within=60, interval=0.05)


class Setup:
    def __init__(self, cluster):
        self.cluster, ports = cluster, iter(free_ports(9))
        self.ports = {name: {node["id"]: next(ports) for node in cluster.nodes} for name in PROTOCOLS}
        certs = Path(cluster.client_config).parent
        self.tls = {"security.protocol": "SSL", "ssl.ca.location": str(certs / "ca.crt")}
        self.admin = self.tls | {"ssl.certificate.location": str(certs / "client.crt"),
                                 "ssl.key.location": str(certs / "client.key")}

    def add_listeners(self, node):
        with open(node["config"], "a") as file:
            file.writelines(f'\n[[listeners]]\nname = "{name}"\n'
                            f'listen = "127.0.0.1:{self.ports[name][node["id"]]}"\n{lines}\n'
                            for name, lines in PROTOCOLS.items())
            file.write("\n[cluster]\nfetch.max.bytes = 50000000\n")
        self.cluster.stop_node(node["id"])
        self.cluster.restart_broker(node)
        self.cluster.healthy()

    def address(self, name):
        return f"127.0.0.1:{self.ports[name][1]}"

    def client(self, name, settings):
        return {"bootstrap.servers": self.address(name), "log_level": 0, **settings}

    def brokers(self, name, settings):
        found = AdminClient(self.client(name, settings)).list_topics(timeout=30).brokers
        return {it.id: it.port for it in found.values()}

    def write(self, name, settings, topic):
        """The errors of one record for each partition."""
        errors = set()
        producer = Producer(self.client(name, settings))
        for partition in range(3):
            producer.produce(topic, name, partition=partition,
                             on_delivery=lambda error, _: errors.add(error and error.name()))
        producer.flush(60)
        return errors

    def is_refused(self, name, settings):
        errors = []
        producer = Producer(self.client(name, settings | {"error_cb": lambda it: errors.append(it.name())}))
        until(f"a refusal at {name}", lambda: producer.poll(0.05) >= 0 and errors)
        try:
            producer.list_topics(timeout=1)
        except KafkaException:
            return True
        return False

    def topics_over_http(self, name, password=None):
        headers = {"Authorization": f"Basic {base64.b64encode(f'ann:{password}'.encode()).decode()}"}
        request = urllib.request.Request(f"http://{self.address(name)}/api/v1/topics",
                                         headers=headers if password else {})
        try:
            body = urllib.request.urlopen(request, timeout=30).read().decode()
        except urllib.error.HTTPError as error:
            return error.code
        return [it for it in ("public", "private") if f'"{it}"' in body]


@pytest.fixture(scope="module")
def setup(start_module_cluster):
    cluster = start_module_cluster("--nodes", "3", "--secure")
    subprocess.run(cluster.command("user", "add", "ann"), input=PASSWORD.encode(), check=True)
    for topic, user in (("public", "ANONYMOUS"), ("private", "ann")):
        cluster.run("topic", "create", topic, "--partitions", "3")
        cluster.run("acl", "add", "--allow", f"User:{user}", "--operation", "all", "--topic-prefix", topic,
                    "--group", "g")
    setup = Setup(cluster)
    first, *others = setup.cluster.nodes
    setup.add_listeners(first)
    expect("brokers while only one has the listener", setup.brokers("open", {}), {1: setup.ports["open"][1]})
    for node in others:
        setup.add_listeners(node)
    return setup


def test_addresses(setup):
    for name, settings in (("open", {}), ("mtls", setup.admin), ("scram", SCRAM)):
        expect(f"brokers at {name}", setup.brokers(name, settings), setup.ports[name])
    listed = json.loads(setup.cluster.local("broker", "list", "-o", "json", "--bootstrap", setup.address("open")))
    expect("brokers over gRPC", [it["client"] for it in listed],
           [f"127.0.0.1:{it}" for it in setup.ports["open"].values()])


@pytest.mark.smoke
def test_security(setup):
    expect("anonymous writes", setup.write("open", {}, "public"), {None})
    expect("anonymous writes", setup.write("open", {}, "private"), {"TOPIC_AUTHORIZATION_FAILED"})
    expect("writes of a user", setup.write("scram", SCRAM, "private"), {None})
    expect("writes of a user", setup.write("scram", SCRAM, "public"), {"TOPIC_AUTHORIZATION_FAILED"})
    expect("writes with a certificate", setup.write("mtls", setup.admin, "private"), {None})
    for name, settings in (("mtls", setup.tls), ("mtls", {}), ("scram", {}), ("open", SCRAM),
                           ("scram", SCRAM | {"sasl.password": "wrong"}),
                           ("scram", SCRAM | {"sasl.mechanism": "PLAIN"})):
        expect(f"refused at {name} with {settings}", setup.is_refused(name, settings), True)
    consumer = Consumer(setup.client("scram", SCRAM | {"group.id": "g", "auto.offset.reset": "earliest"}))
    consumer.subscribe(["private"])
    expect("records of a group", sorted(it.value() for it in consumer.consume(6, 60)), [b"mtls"] * 3 + [b"scram"] * 3)
    consumer.close()
    expect("the console without a login", setup.topics_over_http("open"), ["public"])
    expect("the console with a login", setup.topics_over_http("scram", PASSWORD), ["private"])
    expect("the console without a login", setup.topics_over_http("scram"), 401)
    command = [setup.cluster.ottla, "topic", "list", "--bootstrap", setup.address("scram")]
    expect("gRPC without a login", subprocess.call(command, stderr=subprocess.DEVNULL) != 0, True)


def test_large_fetches(setup):
    setup.cluster.run("topic", "create", "public-large", "--partitions", "1", "--replication-factor", "1")
    producer = Producer(setup.client("open", {}))
    for _ in range(120):
        producer.produce("public-large", bytes(900_000))
    expect("unsent records", producer.flush(120), 0)
    sizes = []

    class Log:
        def log(self, _level, form, *parts):
            sizes.extend(map(int, re.findall(r"Received FetchResponse \(v\d+, (\d+) bytes", form % parts)))

    consumer = Consumer(setup.client("open", {"group.id": "g", "debug": "protocol", "log_level": 7,
                                              "fetch.message.max.bytes": 50_000_000,
                                              "queued.max.messages.kbytes": 1_000_000}), logger=Log())
    consumer.assign([TopicPartition("public-large", 0, 0)])
    expect("records", len(consumer.consume(120, 60)), 120)
    consumer.poll(0)
    consumer.close()
    if not 16 << 20 < max(sizes) < 50_100_000:
        fail(f"with fetch.max.bytes=50000000, responses have {sizes} bytes")


def test_description(setup):
    admin = AdminClient(setup.client("mtls", setup.admin))
    [described] = (it.result(60) for it in admin.describe_configs([ConfigResource("broker", "1")]).values())
    expect("the source of a setting in the file", described["fetch.max.bytes"].source, 4)
    expect("listeners", f"OPEN://{setup.address('open')}" in described["advertised.listeners"].value, True)


def test_connections(setup):
    setup.cluster.run("cluster", "alter", "--config", "max.connections.per.ip.overrides=127.0.0.9:2")
    opened = []

    def is_served(name):
        connection = socket.create_connection(("127.0.0.1", setup.ports[name][1]), 30, ("127.0.0.9", 0))
        opened.append(connection)
        try:
            connection.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))
            return bool(connection.recv(4))
        except ConnectionError:
            return False

    until("the limit", lambda: not is_served("open"))
    while opened:
        opened.pop().close()
    until("a free connection", lambda: is_served("open"))
    until("a second one at another listener", lambda: is_served("scram"))
    expect("a third connection", is_served("open"), False)
