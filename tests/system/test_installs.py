"""Ottla as users install it, outside the checkout: `ottla dev` serves a Kafka client.

    wheel   pip install into a new environment; also the pytest fixture
    deb     dpkg --install on an overlay of this machine; needs root
    git     cargo install from this repository's HEAD; compiles, so it is a long test"""

import contextlib
import functools
import json
import os
import select
import shutil
import subprocess
import sys
import time
import venv

import pytest
from harness import ROOT, fail, is_running
from harness import run as run_command

pytestmark = pytest.mark.online

CLIENT = ROOT / "tests/system/swap/client.py"
REQUIREMENTS = ROOT / "tests/system/clients/python/requirements.txt"
DEADLINE = 60

SUITE = """
import os
import socket
import threading
import time

import ottla
import pytest
from client import exchange
from confluent_kafka import Producer


@pytest.fixture(scope="session")
def ottla_settings():
    return {"num.partitions": 3}


def connect(server):
    host, port = server.bootstrap.split(":")
    socket.create_connection((host, port)).close()


def test_records_come_back_from_a_topic_with_the_settings(kafka_bootstrap):
    settings = {"bootstrap.servers": kafka_bootstrap}
    exchange(settings, "orders", "test", "test")
    assert len(Producer(settings).list_topics(timeout=30).topics["orders"].partitions) == 3


def test_a_transaction_commits(kafka_bootstrap):
    producer = Producer({"bootstrap.servers": kafka_bootstrap, "transactional.id": "t"})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce("payments", b"one")
    producer.commit_transaction(30)


def test_a_server_outlives_the_thread_that_made_it_and_leaves_nothing():
    before, servers = os.listdir(os.environ["TMPDIR"]), []
    thread = threading.Thread(target=lambda: servers.append(ottla.Server()))
    began = time.monotonic()
    thread.start()
    thread.join()
    print(f"\\na broker starts in {time.monotonic() - began:.2f} s")
    with servers[0] as server:
        exchange({"bootstrap.servers": server.bootstrap}, "orders", "test", "test")
    with pytest.raises(ConnectionRefusedError):
        connect(server)
    assert os.listdir(os.environ["TMPDIR"]) == before


def test_a_wrong_setting_is_named():
    with pytest.raises(ottla.StartError, match="(?s)status 2.*KAFKA_NUM_PARTITIONS"):
        ottla.Server({"num.partitions": "many"})


def test_mistakes_do_not_pass_silently():
    with pytest.raises(ValueError, match="listeners"):
        ottla.Server({"listeners": "PLAINTEXT://127.0.0.1:9092"})
    with pytest.warns(UserWarning, match="num.partitions"):
        server = ottla.Server({"num.partitons": 3, "log.cleanup.policy": ["compact", "delete"]})
    server.stop()
    with pytest.raises(ottla.StartError, match="stopped"), server:
        pass


def test_a_broker_that_never_serves_times_out():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        voters = f"2@127.0.0.1:{silent.getsockname()[1]}"
        with pytest.raises(ottla.StartError, match="did not serve within 1 s"):
            ottla.Server({"process.roles": "broker", "controller.quorum.voters": voters}, timeout=1)
"""
KILLED = """import os, ottla
print(ottla.Server()._process.pid, flush=True)
os.kill(os.getpid(), 9)"""

# The package goes into an overlay, which ends with its mount namespace. Triggers do not run:
# man-db's trigger scans all manual pages of the machine, which takes a minute on a busy machine.
INSTALL_DEB = """mount -t tmpfs overlay "$0" && cd "$0" && mkdir upper work root
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work overlay root
mount --rbind /dev root/dev && mount --rbind /proc root/proc && cp "$1" root/ottla.deb
exec chroot root sh -ec '
    dpkg --install --no-triggers /ottla.deb >&2
    ottla server check-config --config /etc/ottla/ottla.toml >/dev/null
    exec setpriv --reuid ottla --regid ottla --clear-groups ottla dev --output json'"""


run = functools.partial(run_command, timeout=300)


def only(directory, pattern):
    (found,) = directory.glob(pattern)
    return found


def serves(directory, command, path="/usr/sbin:/usr/bin:/sbin:/bin"):
    """The command ends in `ottla dev --output json`, which prints the nodes once they serve."""
    with subprocess.Popen(command, cwd=directory, env={"PATH": str(path)}, stdout=subprocess.PIPE) as dev:
        try:
            printed, cluster = b"", None
            while cluster is None:
                is_readable = select.select([dev.stdout], [], [], DEADLINE)[0]
                if not (more := is_readable and dev.stdout.read1()):
                    fail(f"ottla dev did not start: {printed}")
                printed += more
                with contextlib.suppress(ValueError):
                    cluster = json.loads(printed)
            brokers = ",".join(sorted(node["client"] for node in cluster["nodes"]))
            found = run(sys.executable, CLIENT, "exchange", json.dumps({"bootstrap.servers": brokers}),
                        "orders", "user", "user")
            if found.strip() != brokers:
                fail(f"the client found the brokers {found}, not {brokers}")
            dev.terminate()
            if dev.wait(DEADLINE) != 0:
                fail(f"ottla dev ended with {dev.returncode}")
        finally:
            dev.kill()


def test_wheel(directory, ottla):
    run(ROOT / "deploy/wheel/build.sh", ottla, directory)
    venv.create(directory / "venv", with_pip=True)
    programs = directory / "venv/bin"
    run(programs / "pip", "install", "--constraint", REQUIREMENTS, f"{only(directory, '*.whl')}[grpc]",
        "pytest==9.2.0", "confluent-kafka")
    serves(directory, ["ottla", "dev", "--output", "json"], path=programs)

    run(programs / "python", "-c", "import grpc, ottla; from ottla.v1 import log_pb2 as pb, log_pb2_grpc as rpc\n"
        "with ottla.Server() as it: rpc.LogServiceStub(grpc.insecure_channel(it.bootstrap)).CreateProducer(pb.CreateProducerRequest())")

    (directory / "test_kafka.py").write_text(SUITE)
    shutil.copy(CLIENT, directory)
    (directory / "tmp").mkdir()
    # The environment is not on PATH, and the application's variables must not reach the broker.
    environment = {"TMPDIR": directory / "tmp", "KAFKA_ADVERTISED_LISTENERS": "wrong", "OTTLA_CONFIG": "wrong"}
    said = run(programs / "pytest", "-qs", "test_kafka.py", cwd=directory, env=environment)
    print(*(line for line in said.splitlines() if "starts in" in line or "passed" in line), sep="\n")
    if left := list((directory / "tmp").iterdir()):
        fail(f"pytest left {left}")

    killed = subprocess.run([programs / "python", "-c", KILLED], env=environment, stdout=subprocess.PIPE,
                            timeout=DEADLINE, check=False)
    pid, deadline = int(killed.stdout), time.monotonic() + 10
    while is_running(pid):
        if time.monotonic() > deadline:
            os.kill(pid, 9)
            fail("the broker outlives a killed Python")
        time.sleep(0.05)


@pytest.mark.smoke
def test_deb(directory, ottla):
    # xz would take longer than the rest of this test.
    run(ROOT / "deploy/deb/build.sh", ottla, directory, env={**os.environ, "DPKG_DEB_COMPRESSOR_TYPE": "none"})
    (directory / "overlay").mkdir()
    serves(directory, ["unshare", "--mount", "sh", "-ec", INSTALL_DEB, directory / "overlay",
                       only(directory, "*.deb")])


@pytest.mark.long("installs")
def test_git(directory):
    revision = run("git", "-C", ROOT, "rev-parse", "HEAD").strip()
    # In a used target directory, cargo would take the binary of the checkout without compiling.
    run("cargo", "install", "--locked", "--git", ROOT.as_uri(), "--rev", revision, "--root", directory,
        "--target-dir", directory / "target", "ottla-cli", cwd=directory, timeout=3600)
    serves(directory, ["ottla", "dev", "--output", "json"], path=directory / "bin")
