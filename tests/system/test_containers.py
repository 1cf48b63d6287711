"""The images and the Compose cluster on a Docker engine: every node becomes healthy, clients on this
machine reach the brokers, and records survive a killed broker and a cluster that is made anew.

Starts an engine of its own, in a network namespace, from Debian's `docker.io`. Says so and ends the
run with 77 where no engine can run."""

import os
import shutil
import subprocess
import time
from pathlib import Path

import pytest
from harness import ROOT, fail

pytestmark = pytest.mark.long("containers")

RECORDS = 1_000


class Engine:
    """A Docker engine with an empty store."""

    def __init__(self, directory):
        self.directory = directory
        self.socket = directory / "docker.sock"
        self.log = directory / "engine.log"
        # A killed test leaves nothing: the engine and its containers end with it.
        command = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--mount-proc",
                   "--fork", "--kill-child", "sh", "-c", 'ip link set lo up && exec "$@"', "engine",
                   "dockerd", "--data-root", directory / "data", "--exec-root", directory / "exec",
                   "--pidfile", directory / "pid", "--storage-driver", "vfs",
                   "--host", f"unix://{self.socket}"]
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        self.environment = {**os.environ, "DOCKER_HOST": f"unix://{self.socket}",
                            "DOCKER_BUILDKIT": "0"}

    def starts(self, within=30):
        """Whether it runs. An engine needs rights that not every machine gives."""
        deadline = time.monotonic() + within
        while self.process.poll() is None and time.monotonic() < deadline:
            if self.call("docker", "info", check=False).returncode == 0:
                return True
            time.sleep(0.2)
        return False

    def call(self, *command, check=True, **options):
        done = subprocess.run([str(part) for part in command], env=self.environment, text=True,
                              capture_output=True, timeout=180, **options)
        if check and done.returncode != 0:
            fail(f"{' '.join(map(str, command))} ended with {done.returncode}: "
                 f"{(done.stdout + done.stderr)[-3000:]}")
        return done

    def inside(self, *command, **options):
        """Runs a command where the ports of the containers are."""
        network = ["nsenter", f"--net=/proc/{self.process.pid}/ns/net"]
        return self.call(*network, *command, **options).stdout

    def stop(self):
        self.process.kill()
        self.process.wait(timeout=60)


def compose_program():
    """Docker Compose, which is installed once."""
    folder = Path.home() / ".cache/ottla/compose"
    if not (folder / "complete").exists():
        shutil.rmtree(folder, ignore_errors=True)
        subprocess.run(["micromamba", "create", "-y", "-q", "-p", folder, "-c", "conda-forge",
                        "docker-compose"], check=True, stdout=subprocess.DEVNULL)
        (folder / "complete").touch()
    return folder / "bin/docker-compose"


@pytest.fixture
def engine(directory):
    if not shutil.which("dockerd"):
        fail("there is no dockerd: install Debian's package docker.io")
    engine = Engine(directory)
    try:
        if engine.starts():
            yield engine
            return
    finally:
        engine.stop()
    pytest.exit(f"no Docker engine can run here\n{engine.log.read_text()[-500:]}", returncode=77)


def operator(engine, program):
    engine.call(ROOT / "deploy/operator/build.sh", "ottla-operator:latest", program)
    engine.call("docker", "run", "--rm", "ottla-operator:latest", "--version")


def story(engine, directory, ottla):
    engine.call(ROOT / "deploy/image/build.sh", "ottla:latest", ottla)
    files = directory / "compose"
    shutil.copytree(ROOT / "deploy/compose", files)
    engine.environment["OTTLA"] = str(ottla)
    engine.call(files / "certs.sh")
    engine.environment["OTTLA_CLIENT_CONFIG"] = str(files / "certs/admin/client.toml")
    program = compose_program()

    def compose(*arguments):
        engine.call(program, "-f", files / "compose.yaml", *arguments)

    def count():
        read = engine.inside(ottla, "consume", "t", "--from-beginning", "--until-end").split()
        return len(read)

    began = time.monotonic()
    compose("up", "--detach", "--wait")
    print(f"six containers are healthy after {time.monotonic() - began:.1f} s")
    # Object stores and token issuers are verified against the public CAs.
    compose("cp", "broker-4:/etc/ssl/certs/ca-certificates.crt", directory / "bundle")
    engine.inside(ottla, "topic", "create", "t", "--partitions", "3", "--config=remote.storage.enable=true")
    engine.inside(ottla, "produce", "t", input="".join(f"{n}\n" for n in range(RECORDS)))
    compose("kill", "broker-5")
    if count() != RECORDS:
        fail("records are missing while a broker is down")
    compose("down")
    compose("up", "--detach", "--wait")
    if count() != RECORDS:
        fail("records are missing after the containers were made anew")
    print("the records are there while a broker is down, and in new containers")
    engine.inside(ottla, "cluster", "backup", "--now")
    compose("down")
    engine.call("docker", "volume", "rm", *(f"compose_{it.stem}" for it in files.glob("*.toml")))
    compose("up", "--detach", "--wait")
    engine.inside(ottla, "cluster", "restore")
    if count() != RECORDS:
        fail("records are missing after a restore")
    compose("down", "--volumes")


def test_containers(engine, directory, ottla, pytestconfig):
    operator(engine, pytestconfig.option.operator)
    story(engine, directory, ottla)
