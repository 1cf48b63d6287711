"""A Docker engine of its own, in a network namespace, from Debian's `docker.io`, with both images.
Says so and ends the run with 77 where no engine can run."""

import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import pytest
from harness import ROOT, fail, run

# Compose files publish ports up to 49092. An outgoing connection must not take such a port.
PREPARE_NETWORK = 'ip link set lo up && echo 50000 60999 >/proc/sys/net/ipv4/ip_local_port_range && exec "$@"'


class Engine:
    """A Docker engine with an empty store."""

    def __init__(self, directory):
        self.directory = directory
        self.socket = directory / "docker.sock"
        self.log = directory / "engine.log"
        # A killed test leaves nothing: the engine and its containers end with it.
        command = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--mount-proc",
                   "--fork", "--kill-child", "sh", "-c", PREPARE_NETWORK, "engine",
                   "dockerd", "--data-root", directory / "data", "--exec-root", directory / "exec",
                   "--pidfile", directory / "pid",
                   "--host", f"unix://{self.socket}"]
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        self.environment = {**os.environ, "DOCKER_HOST": f"unix://{self.socket}",
                            "DOCKER_BUILDKIT": "0", "PYTHONPATH": str(Path(__file__).parents[1]),
                            "PATH": f"{os.environ['PATH']}:{compose_program().parent}"}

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
                              capture_output=True, timeout=300, check=False, **options)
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


def base_image():
    """No image can be pulled here, so debootstrap makes the base of ottla-kafka, once."""
    folder = Path.home() / ".cache/ottla/trixie"
    if not (folder / ".complete").exists():
        shutil.rmtree(folder, ignore_errors=True)
        run("debootstrap", "--variant=minbase", "--include=ca-certificates,netcat-openbsd", "trixie", folder)
        (folder / ".complete").touch()
    # It has the image's packages already.
    (folder / "etc/apt/sources.list").write_text("")
    return folder


def build_images(engine, ottla):
    engine.call("sh", "-c", 'tar -C "$0" --exclude=./var/cache/apt -c . | docker import - debian:trixie-slim',
                base_image())
    engine.call(ROOT / "deploy/image/build.sh", "ottla:latest", ottla)
    engine.call(ROOT / "deploy/image/build.sh", "--kafka", "ottla-kafka:latest", ottla)
    engine.call("docker", "tag", "ottla-kafka", "ottla-kafka:8.0.0")


@pytest.fixture(scope="session")
def running_engine(ottla):
    if not shutil.which("dockerd"):
        fail("there is no dockerd: install Debian's package docker.io")
    # The path of a socket must be short.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
        engine = Engine(Path(directory))
        try:
            if not engine.starts():
                pytest.exit(f"no Docker engine can run here\n{engine.log.read_text()[-500:]}", returncode=77)
            build_images(engine, ottla)
            yield engine
        finally:
            engine.stop()


@pytest.fixture
def engine(running_engine):
    """The engine, without the containers and the variables of earlier tests."""
    environment = dict(running_engine.environment)
    yield running_engine
    running_engine.environment = environment
    running_engine.call("sh", "-c", "docker ps -aq | xargs -r docker rm -fv && docker network prune -f "
                        "&& docker volume ls -q | xargs -r docker volume rm")
