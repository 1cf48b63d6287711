"""The programs of docs/grpc.md, in all languages at once, while brokers are killed."""

import contextlib
import os
import random
import re
import select
import signal
import socket
import socketserver
import subprocess
import threading

import pytest
from harness import ROOT, free_ports, run, wait_for
from mirror.source import Side
from stubs.build import BUILT, LANGUAGES, PAGE, PROGRAMS, shell
from stubs.calls import Log, records

KEYS, RECORDS_PER_KILL = 7, 60
pytestmark = pytest.mark.online


def prepare(_):
    for build in LANGUAGES.values():
        build()


class Forwarder(socketserver.BaseRequestHandler):
    """A TCP load balancer: each connection goes to a random broker that accepts it."""

    def handle(self):
        for address in random.sample(self.server.brokers, len(self.server.brokers)):
            with contextlib.suppress(ConnectionError), socket.create_connection(tuple(address.split(":"))) as broker:
                return self.forward({self.request: broker, broker: self.request})

    def forward(self, peers):
        """After a power loss, the earlier connections carry nothing."""
        power_losses = self.server.power_losses
        with contextlib.suppress(OSError):
            for it in peers:
                it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := (source := select.select(list(peers), [], [])[0][0]).recv(1 << 16):
                if power_losses == self.server.power_losses:
                    peers[source].sendall(data)


def load_balancer(cluster):
    server = cluster.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forwarder))
    server.brokers, server.power_losses = cluster.bootstrap.split(","), 0
    server.address = f"127.0.0.1:{server.server_address[1]}"
    threading.Thread(target=server.serve_forever).start()
    cluster.callback(server.shutdown)
    return server


def start_proxy(cluster, directory, name):
    """Runs the shipped configuration with the cluster's addresses. Returns the proxy's address."""
    [shipped], address = (ROOT / "deploy/proxy").glob(f"{name}.*"), f"127.0.0.1:{free_ports(1)[0]}"
    text = re.sub(r"10\.0\.0\.(\d):9092", lambda it: cluster.node(int(it[1]))["client"], shipped.read_text())
    text, config = text.replace("0.0.0.0:9090", address), directory / shipped.name
    if name == "nginx":
        text = f"daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {text} }}"
    config.write_text(text)
    proxy = cluster.spawn([name, *(["-p", directory, "-e", "stderr", "-c"] if name == "nginx" else ["-db", "-f"]), config])
    wait_for(name, lambda: proxy.poll() is not None or run("ss", "-Hltn", "src", address))
    assert proxy.poll() is None
    return address


def by_key(values):
    """A stable sort, which keeps the order within each key."""
    return sorted(values, key=lambda it: (it.split("=")[0], int(it.split("=")[1]) % KEYS))


def test_the_page_shows_the_programs_and_no_producer_or_consumer_has_more_than_15_lines():
    programs = [it for it in PROGRAMS.iterdir() if it.stem.lower() in ("producer", "consumer", "copier")]
    assert len(programs) == 9
    for program in programs:
        body = re.sub(r"(?m)^import \([^)]*\)|^(import|from|package) .*", "", program.read_text()).strip()
        assert body in PAGE, program
        assert program.stem == "copier" or len([it for it in body.splitlines() if it]) <= 15, program


def test_csharp_has_a_namespace():
    assert "namespace Ottla.V1" in shell("protoc -I proto --csharp_out=. proto/ottla/v1/*.proto && cat Log.cs")


class Programs:
    """A producer and a consumer in each language, and two copiers."""

    def __init__(self, cluster, directory, address):
        self.cluster, self.directory, self.address, self.sent = cluster, directory, address, []
        self.producers = {it: self.start(it, "producer", stdin=subprocess.PIPE) for it in LANGUAGES}
        self.consumers = [self.start(it, "consumer", it, stdout=cluster.enter_context((directory / it).open("w")))
                          for it in LANGUAGES]
        self.copiers = [self.start("python", "copier", f"copier-{it}") for it in range(2)]
        self.send(1)

    def start(self, language, program, *arguments, **options):
        return self.cluster.spawn([*LANGUAGES[language]()(program), self.address, *arguments], cwd=BUILT, text=True, **options)

    def consumed(self, language):
        return re.findall(r"[a-z]+=\d+", (self.directory / language).read_text())

    def send(self, count):
        numbers = range(len(self.sent), len(self.sent) + count)
        for language, producer in self.producers.items():
            print(*(f"{language}{it % KEYS} {language}={it}" for it in numbers), sep="\n", file=producer.stdin, flush=True)
            self.sent.extend(f"{language}={it}" for it in numbers)

    def catch_up(self):
        def late():
            assert all(it.poll() is None for it in [*self.producers.values(), *self.consumers, *self.copiers])
            return [it for it in LANGUAGES if not set(self.sent) <= set(self.consumed(it))]

        wait_for("the consumers", lambda: not late(), detail=late)

    def get_busy(self):
        self.catch_up()
        before = len(self.consumed("go"))
        self.send(RECORDS_PER_KILL)
        wait_for("records in flight", lambda: len(self.consumed("go")) > before + 20, interval=0.01)

    def audit(self):
        self.catch_up()
        side, sent = Side(self.cluster.bootstrap), self.sent
        for language, producer in self.producers.items():
            producer.communicate(timeout=60)
            assert producer.returncode == 0
            assert by_key(dict.fromkeys(self.consumed(language))) == by_key(sent)
        assert by_key(side.values("orders")) == by_key(sent)
        wait_for("the copy", lambda: len(set(side.values("invoices", True))) == len(sent))
        assert by_key(side.values("invoices", True)) == by_key(sent)
        print(f"{len(sent)} records; read twice:", {it: len(self.consumed(it)) - len(sent) for it in LANGUAGES})


@pytest.fixture
def cluster(start_cluster):
    prepare(None)
    cluster = start_cluster("--nodes", "3", "--base-port", str(free_ports(6)[0]))
    for topic in "orders", "invoices":
        cluster.run("topic", "create", topic, "--partitions", "6")
    return cluster


@pytest.mark.parametrize("kills", [3, pytest.param(30, marks=pytest.mark.long("grpc"))])
def test_each_record_is_stored_once_and_none_is_missed(cluster, directory, kills):
    """Each broker is killed in turn: all lead partitions, coordinate, and have connections."""
    programs = Programs(cluster, directory, load_balancer(cluster).address)
    for kill in range(kills):
        programs.get_busy()
        node = cluster.nodes[kill % 3]
        cluster.kill(node["id"])
        if kill % 2:
            programs.copiers[0].kill()
            programs.copiers[0] = programs.start("python", "copier", "copier-0")
        cluster.restart_broker(node)
        cluster.healthy()
    programs.audit()


def test_the_programs_leave_a_host_that_has_lost_power(cluster, directory):
    balancer = load_balancer(cluster)
    programs = Programs(cluster, directory, balancer.address)
    programs.get_busy()
    balancer.power_losses += 1
    programs.send(RECORDS_PER_KILL)
    programs.audit()


@pytest.mark.long("grpc")
@pytest.mark.parametrize("proxy", ["haproxy", "nginx"])
def test_the_programs_work_through_a_proxy_while_a_broker_is_silent(cluster, directory, proxy):
    address = start_proxy(cluster, directory, proxy)
    cluster.run("topic", "create", "large")
    assert len(Log(address).Publish(topic="large", records=records(*["x" * 900_000] * 4, keyed=False)).records) == 4
    programs = Programs(cluster, directory, address)
    programs.get_busy()
    silent = cluster.nodes[0]["pid"]
    os.kill(silent, signal.SIGSTOP)
    try:
        programs.send(RECORDS_PER_KILL)
        programs.catch_up()
    finally:
        os.kill(silent, signal.SIGCONT)
    cluster.healthy()
    programs.audit()
