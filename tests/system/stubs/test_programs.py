"""The programs of docs/grpc.md, in all languages at once, while brokers are killed."""

import contextlib
import random
import re
import select
import socket
import socketserver
import subprocess
import threading

import pytest
from harness import free_ports, wait_for
from mirror.source import Side
from stubs.build import BUILT, LANGUAGES, PAGE, PROGRAMS, shell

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
        with contextlib.suppress(OSError):
            for it in peers:
                it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := (source := select.select(list(peers), [], [])[0][0]).recv(1 << 16):
                peers[source].sendall(data)


def load_balancer(cluster):
    server = cluster.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forwarder))
    server.brokers = cluster.bootstrap.split(",")
    threading.Thread(target=server.serve_forever).start()
    cluster.callback(server.shutdown)
    return f"127.0.0.1:{server.server_address[1]}"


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


@pytest.mark.parametrize("kills", [3, pytest.param(30, marks=pytest.mark.long("grpc"))])
def test_each_record_is_stored_once_and_none_is_missed(start_cluster, directory, kills):
    """Each broker is killed in turn: all lead partitions, coordinate, and have connections."""
    commands = {name: build() for name, build in LANGUAGES.items()}
    cluster = start_cluster("--nodes", "3", "--base-port", str(free_ports(6)[0]))
    for topic in "orders", "invoices":
        cluster.run("topic", "create", topic, "--partitions", "6")
    address, side, sent = load_balancer(cluster), Side(cluster.bootstrap), []

    def start(language, program, *arguments, **options):
        return cluster.spawn([*commands[language](program), address, *arguments], cwd=BUILT, text=True, **options)

    def consumed(language):
        return re.findall(r"[a-z]+=\d+", (directory / language).read_text())

    def has_consumed(language, values):
        assert all(it.poll() is None for it in [*producers.values(), *consumers, *copiers])
        return set(values) <= set(consumed(language))

    producers = {it: start(it, "producer", stdin=subprocess.PIPE) for it in LANGUAGES}
    consumers = [start(it, "consumer", it, stdout=cluster.enter_context((directory / it).open("w"))) for it in LANGUAGES]
    copiers = [start("python", "copier", f"copier-{it}") for it in range(2)]

    def send(count):
        numbers = range(len(sent), len(sent) + count)
        for language, producer in producers.items():
            print(*(f"{language}{it % KEYS} {language}={it}" for it in numbers), sep="\n", file=producer.stdin, flush=True)
            sent.extend(f"{language}={it}" for it in numbers)

    def catch_up():
        wait_for("the consumers", lambda: all(has_consumed(it, sent) for it in LANGUAGES))

    send(1)
    for kill in range(kills):
        catch_up()
        before = len(consumed("go"))
        send(RECORDS_PER_KILL)
        wait_for("records in flight", lambda before=before: len(consumed("go")) > before + 20, interval=0.01)
        node = cluster.nodes[kill % 3]
        cluster.kill(node["id"])
        if kill % 2:
            copiers[0].kill()
            copiers[0] = start("python", "copier", "copier-0")
        cluster.restart_broker(node)
        cluster.healthy()
    catch_up()
    for language, producer in producers.items():
        producer.communicate(timeout=60)
        assert producer.returncode == 0
        assert by_key(dict.fromkeys(consumed(language))) == by_key(sent)
    assert by_key(side.values("orders")) == by_key(sent)
    wait_for("the copy", lambda: len(set(side.values("invoices", True))) == len(sent))
    assert by_key(side.values("invoices", True)) == by_key(sent)
    print(f"{len(sent)} records; read twice:", {it: len(consumed(it)) - len(sent) for it in LANGUAGES})
