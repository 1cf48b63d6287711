"""Ottla's images stand in for Kafka's: Compose files, in which only the image differs,
serve Kafka clients on the host and in a container.

test_swap.py runs this in new namespaces: `case.py OTTLA STORE` builds the images, and with a name as
a third argument it checks that case. The cases are the files in this folder.

Needs root, ip, nc, openssl and keytool, but no Docker engine. With `docker` as a fourth argument, the case
runs on the engine of DOCKER_HOST instead.
`x-test` in a file says what to check:

    host, container   the brokers' addresses on that side: the bootstrap, and what metadata must list
    topics            topics that must exist, with words of `kafka-topics --describe`
    restart           a broker that is made anew, and must find its records in its volume
    security          sasl, ssl or sasl_ssl

Services whose names begin with `init` must end with 0."""

import json
import re
import shutil
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml
from harness import fail
from swap.docker import ComposeProject
from swap.engine import DEADLINE, Project, build_images, run

CASES = Path(__file__).resolve().parent
CLIENT = [sys.executable, CASES / "client.py"]
PASSWORD = "store-secret"


def expect(what, found, expected):
    if found != expected:
        fail(f"{what}: expected {expected!r}, found {found!r}")


def make_stores(directory):
    """A CA, PEM files for the client, and the JKS files that Kafka's images look for."""
    directory.mkdir()

    def tool(line):
        run(*line.split(), cwd=directory)

    new = "openssl req -x509 -newkey rsa:2048 -nodes -days 2"
    tool(f"{new} -subj /CN=ca -keyout ca.key -out ca.crt")
    for name in ("broker", "client"):
        tool(f"{new} -subj /CN={name} -keyout {name}.key -out {name}.crt -CA ca.crt -CAkey ca.key "
             f"-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost,DNS:{name},"
             "DNS:kafka-1,DNS:kafka-2,DNS:kafka-3")
    tool(f"openssl pkcs12 -export -in broker.crt -inkey broker.key -certfile ca.crt -out broker.p12 "
         f"-passout pass:{PASSWORD}")
    tool(f"keytool -importkeystore -srckeystore broker.p12 -srcstorepass {PASSWORD} "
         f"-destkeystore broker.keystore.jks -deststoretype JKS -deststorepass {PASSWORD}")
    tool(f"keytool -importcert -noprompt -file ca.crt -keystore broker.truststore.jks -storetype JKS "
         f"-storepass {PASSWORD}")
    (directory / "password").write_text(f"{PASSWORD}\n")


class Case:
    def __init__(self, name, ottla, store, engine=Project):
        compose = yaml.safe_load((CASES / f"{name}.yaml").read_text())
        self.ottla, self.test, self.directory = ottla, compose["x-test"], store / name
        if unknown := set(self.test) - {"host", "container", "topics", "restart", "security"}:
            fail(f"x-test has the unknown keys {unknown}")
        shutil.copytree(CASES / "files", self.directory)
        self.login, self.tool_login = {}, []
        if self.test.get("security") == "sasl":
            self.login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN",
                          "sasl.username": "admin", "sasl.password": "admin-secret"}
        elif self.test.get("security") == "ssl":
            secrets = self.directory / "secrets"
            make_stores(secrets)
            self.login = {"security.protocol": "SSL", "ssl.ca.location": f"{secrets}/ca.crt",
                          "ssl.certificate.location": f"{secrets}/client.crt",
                          "ssl.key.location": f"{secrets}/client.key"}
        elif self.test.get("security") == "sasl_ssl":
            make_stores(self.directory / "secrets")
            self.login = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN",
                          "sasl.username": "admin", "sasl.password": "admin-secret",
                          "ssl.ca.location": f"{self.directory}/secrets/ca.crt"}
            (self.directory / "secrets/admin.properties").write_text(
                (self.directory / "admin.properties").read_text().replace("SASL_PLAINTEXT", "SASL_SSL")
                + f"ssl.truststore.location={self.login['ssl.ca.location']}\n")
            self.tool_login = ["--command-config", self.directory / "secrets/admin.properties"]
        self.project = engine(compose["services"], store, self.directory)
        self.jobs = [it for name, it in self.project.containers.items() if name.startswith("init")]
        self.nodes = [it for it in self.project.containers.values() if it not in self.jobs]

    def client(self, side, action, *arguments, login=None):
        settings = {"bootstrap.servers": self.test[side], "broker.address.family": "v4",
                    **(self.login if login is None else login)}
        command = [*CLIENT, action, json.dumps(settings), *arguments]
        return run(*(command if side == "host" else self.project.beside(*command))).strip()

    def topics(self, *arguments):
        return run(*self.project.beside(self.ottla, "kafka-topics", "--bootstrap-server",
                                        self.test["container"], *self.tool_login, *arguments))

    def await_serving(self, node):
        node.await_log("Kafka Server started")
        node.await_health()

    def start(self):
        self.project.up()
        for node in self.nodes:
            self.await_serving(node)
        for job in self.jobs:
            job.await_success()

    def both_sides_exchange_records(self):
        sides = [it for it in ("host", "container") if it in self.test]
        with ThreadPoolExecutor() as pool:
            found = pool.map(lambda it: self.client(it, "exchange", "exchanged", it, *sides), sides)
            for side, brokers in zip(sides, found):
                expect(f"the brokers in the {side}'s metadata", brokers, self.test[side])

    def configured_topics_exist(self):
        for topic, words in self.test.get("topics", {}).items():
            described = self.topics("--describe", "--topic", topic)
            if missing := [it for it in words if it not in described]:
                fail(f"{topic} lacks {missing}: {described}")

    def own_tools_use_the_host_listener(self):
        listed = run(self.ottla, "topic", "list", "--bootstrap", self.test["host"], "-o", "json")
        if "exchanged" not in [it["name"] for it in json.loads(listed)]:
            fail(f"ottla topic list lacks the topic: {listed}")
        dynamic = run(self.ottla, "kafka-configs", "--bootstrap-server", self.test["host"], "--describe",
                      "--entity-type", "brokers", "--entity-default")
        expect("dynamic settings", dynamic.splitlines()[1:], [])
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.test['host'].split(',')[0]}/", timeout=DEADLINE) as page:
            if not re.search(r"<title>[^<]*Ottla", text := page.read().decode()):
                fail(f"GET / is not the console: {text[:300]}")

    def records_survive_a_new_container(self):
        node = self.project.containers[self.test["restart"]]
        is_cluster = len(self.nodes) > 1
        # No other replica can bring back the records of this topic.
        node_id = next((it for name, it in node.environment.items() if name.endswith("_NODE_ID")), "1")
        run(self.ottla, "kafka-topics", "--bootstrap-server", self.test["host"], "--create", "--topic",
            "alone", "--replica-assignment", node_id, *self.tool_login)
        self.client("host", "write", "alone", "before")
        if is_cluster:
            self.topics("--create", "--topic", "replicated", "--partitions", "3",
                        "--replication-factor", "3", "--config", "min.insync.replicas=2")
            self.client("host", "write", "replicated", "before")
        node.stop()
        if is_cluster:
            self.client("container", "write", "replicated", "meanwhile")
        node.start()
        self.await_serving(node)
        self.client("host", "read", "alone", "after", "before")
        if is_cluster:
            node.wait_until("all three replicas are in sync", lambda: len(re.findall(
                r"Isr: \d+,\d+,\d+", self.topics("--describe", "--topic", "replicated"))) == 3)
            self.client("container", "read", "replicated", "after-all", "before", "meanwhile")

    def passwords_count(self):
        for side in ("host", "container"):
            self.client(side, "refused", "exchanged", "_AUTHENTICATION",
                        login={**self.login, "sasl.password": "wrong"})

    def passwords_and_acls_count(self):
        self.passwords_count()
        alice = {**self.login, "sasl.username": "alice", "sasl.password": "alice-secret"}
        for side in ("host", "container"):
            self.client(side, "refused", "exchanged", "TOPIC_AUTHORIZATION_FAILED", login=alice)
        # The file's init service has allowed her this topic.
        self.client("host", "exchange", "of-alice", "host", "host", login=alice)

    def certificates_count(self):
        anonymous = {name: self.login[name] for name in ("security.protocol", "ssl.ca.location")}
        for side in ("host", "container"):
            self.client(side, "refused", "exchanged", "certificate required", login=anonymous)

    def check(self):
        self.start()
        self.both_sides_exchange_records()
        self.configured_topics_exist()
        {"sasl": self.passwords_and_acls_count, "ssl": self.certificates_count,
         "sasl_ssl": self.passwords_count, None: self.own_tools_use_the_host_listener}[self.test.get("security")]()
        if "restart" in self.test:
            self.records_survive_a_new_container()
        for node in self.nodes:
            expect(f"the exit status of {node.name}, which should run", node.exit_status(), None)


if __name__ == "__main__":
    program, images = map(Path, sys.argv[1:3])
    if len(sys.argv) > 3:
        Case(sys.argv[3], program, images, ComposeProject if sys.argv[4:] == ["docker"] else Project).check()
    else:
        build_images(program, images)
