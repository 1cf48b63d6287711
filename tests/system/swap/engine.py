"""Runs the services of a Compose file without Docker: each in its own network, mount, PID and UTS
namespace, on an overlay of its image. The caller's network namespace is the host's."""

import contextlib
import functools
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import threading
from pathlib import Path

from harness import ROOT, fail, wait_for
from harness import run as run_command

IMAGE = ROOT / "deploy" / "image"
STAGES = {"ottla": "minimal", "ottla-kafka": "kafka"}
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
SUBNET = "172.30.0"
KEYS = {"image", "hostname", "user", "environment", "ports", "volumes", "entrypoint", "command",
        "healthcheck", "depends_on"}
DEADLINE = 60
ENTER = ('hostname "$1" && mount -t proc proc "$2/proc" && mount --rbind /dev "$2/dev" && shift 2 '
         '&& exec "$@"')


run = functools.partial(run_command, timeout=DEADLINE)


def overlay(lower, directory):
    """Mounts directory/root, whose changes go to directory/upper."""
    upper, work, root = (directory / it for it in ("upper", "work", "root"))
    for it in (upper, work, root):
        it.mkdir(parents=True)
    layers = f"lowerdir={':'.join(map(str, lower))},upperdir={upper},workdir={work}"
    run("mount", "-t", "overlay", "-o", layers, "overlay", root)
    return root


def build_images(ottla, store):
    """Does what the Dockerfile does, with its scripts. This machine stands in for debian-slim."""
    files = store / "files"
    run(IMAGE / "files.sh", ottla, files)
    data = files / "rootfs/var/lib/ottla"
    data.mkdir()
    os.chown(data, 65532, 65532)
    root = overlay(["/"], store / "kafka")
    shutil.copy(ottla, root / "usr/bin/ottla")
    shutil.copytree(files, root / "tmp/layout", ignore=shutil.ignore_patterns("rootfs"))
    run("unshare", "--mount", "--uts", "sh", "-c", ENTER, "sh", "build", root, "chroot", root,
        "/tmp/layout/kafka-layout.sh", env={"PATH": PATH, "OTTLA_IN_IMAGE": "true"})
    run("umount", root)


def instructions(stage):
    """The last argument of each instruction in a stage of the Dockerfile."""
    stages = re.split(r"(?m)^(?=FROM )", (IMAGE / "Dockerfile").read_text())
    text = next(it for it in stages if re.match(rf"FROM \S+ AS {stage}\n", it))
    return dict(re.findall(r"(?m)^([A-Z]+) (.*)$", text))


def words(command):
    """A command of a Compose file, in which $$ is a dollar sign."""
    return [it.replace("$$", "$") for it in (shlex.split(command) if isinstance(command, str) else command)]


def publish(port, address):
    """Forwards a port of the host's loopback, as docker-proxy does."""
    def copy(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def forward(client):
        with client, contextlib.suppress(OSError), socket.create_connection(address) as server:
            for it in (client, server):
                it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            back = threading.Thread(target=copy, args=(server, client), daemon=True)
            back.start()
            copy(client, server)
            back.join()

    def accept(listener):
        while True:
            threading.Thread(target=forward, args=(listener.accept()[0],), daemon=True).start()

    threading.Thread(target=accept, args=(socket.create_server(("127.0.0.1", port)),), daemon=True).start()


class Project:
    """The network and the containers of a Compose file, whose relative paths start at `directory`."""

    def __init__(self, services, store, directory):
        self.store, self.directory = store, directory
        self.hosts = directory / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        self.attached = 1
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "name", "compose", "up", "type", "bridge")
        run("ip", "address", "add", f"{SUBNET}.1/24", "dev", "compose")
        self.containers = {name: Container(self, name, it) for name, it in services.items()}
        self.application = self.attach("application")[0]

    def attach(self, *names):
        """A new network namespace on the bridge, and its address."""
        self.attached += 1
        address, link = f"{SUBNET}.{self.attached}", f"veth{self.attached}"
        namespace = self.directory / f"{link}.net"
        namespace.touch()
        run("unshare", f"--net={namespace}", "true")
        run("ip", "link", "add", "name", link, "up", "master", "compose", "type", "veth",
            "peer", "name", "eth0", "netns", namespace)
        run("nsenter", f"--net={namespace}", "ip", "-batch", "-",
            input=f"link set lo up\naddress add {address}/24 dev eth0\nlink set eth0 up\n")
        with self.hosts.open("a") as hosts:
            hosts.write(f"{address} {' '.join(names)}\n")
        return namespace, address

    def beside(self, *command):
        """A command of this machine, with the network and the host names of one more container."""
        return ["nsenter", f"--net={self.application}", "unshare", "--mount", "sh", "-c",
                'mount --bind "$0" /etc/hosts && exec "$@"', self.hosts, *command]

    def up(self):
        """Starts the services in the order of the file."""
        for container in self.containers.values():
            needs = container.service.get("depends_on", {})
            for name in needs if isinstance(needs, dict) else []:
                {"service_healthy": Container.await_health,
                 "service_completed_successfully": Container.await_success,
                 }[needs[name]["condition"]](self.containers[name])
            container.start()


class Container:
    def __init__(self, project, name, service):
        if unknown := set(service) - KEYS:
            fail(f"{name}: this test does not know {unknown}")
        self.project, self.name, self.service = project, name, service
        self.stage = STAGES[service["image"]]
        self.image = instructions(self.stage)
        self.hostname = service.get("hostname", os.urandom(6).hex())
        self.network, address = project.attach(self.hostname, name)
        for ports in service.get("ports", []):
            outer, inner = map(int, ports.split(":"))
            publish(outer, (address, inner))
        variables = service.get("environment", {})
        if isinstance(variables, dict):
            variables = [f"{key}={value}" for key, value in variables.items()]
        self.environment = dict(it.split("=", 1) for it in
                                [f"PATH={PATH}", *self.image["ENV"].split(), *words(variables)])
        self.starts = 0

    def start(self):
        """Makes the container anew. Only its volumes stay."""
        self.starts += 1
        directory = self.project.directory / f"{self.name}.{self.starts}"
        store = self.project.store
        layers = [store / "kafka/upper", "/"] if self.stage == "kafka" else [store / "files/rootfs"]
        self.root = overlay(layers, directory)
        for it in ("proc", "dev"):
            (self.root / it).mkdir(exist_ok=True)
        for name, text in {"hosts": self.project.hosts.read_text(), "resolv.conf": ""}.items():
            (self.root / "etc" / name).unlink(missing_ok=True)
            (self.root / "etc" / name).write_text(text)
        for volume in self.service.get("volumes", []):
            self.mount(*volume.split(":")[:2])
        if "entrypoint" in self.service:
            entrypoint, command = words(self.service["entrypoint"]), []
        else:
            entrypoint, command = (json.loads(self.image.get(it, "[]")) for it in ("ENTRYPOINT", "CMD"))
        self.log = directory / "log"
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                self.inside(*entrypoint, *words(self.service.get("command", command))),
                env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def mount(self, source, target):
        is_named = not source.startswith("./")
        source, target = self.project.directory / source, self.root / target.lstrip("/")
        if source.is_file():
            target.parent.mkdir(parents=True, exist_ok=True)
            target.touch()
        else:
            target.mkdir(parents=True, exist_ok=True)
        if is_named and not source.exists():
            # A new volume is a copy of the image's directory, with its owner and mode.
            run("cp", "-a", target, source)
        run("mount", "--bind", source, target)

    def inside(self, *command):
        # As in Docker, a user without a group is in group 0 unless /etc/passwd says otherwise.
        user, _, group = str(self.service.get("user", self.image["USER"])).partition(":")
        return ["nsenter", f"--net={self.network}", "unshare", "--mount", "--uts", "--pid", "--fork",
                "sh", "-c", ENTER, "sh", self.hostname, self.root,
                "unshare", f"--root={self.root}", f"--wd={self.image.get('WORKDIR', '/')}",
                f"--setgid={group or 0}", f"--setuid={user}", *command]

    def execute(self, *command, **options):
        """`docker exec`, which must succeed."""
        return run(*self.inside(*command), env=self.environment, **options)

    def status(self, *command):
        return subprocess.run(self.inside(*command), env=self.environment, capture_output=True,
                              timeout=DEADLINE, check=False).returncode

    def wait_until(self, what, condition):
        def check_alive():
            if self.process.poll() is not None:
                fail(f"{self.name} ended with {self.process.returncode} before {what}")

        wait_for(f"{self.name}: {what}", lambda: condition() or check_alive(), DEADLINE)

    def exit_status(self):
        return self.process.poll()

    def await_log(self, line):
        self.wait_until(f"it logs {line}", lambda: re.search(line, self.log.read_text()))

    def await_health(self):
        """Waits for the health check of the service, or else that of the image, if there is one."""
        if "healthcheck" in self.service:
            test = self.service["healthcheck"]["test"]
            kind, *test = words(["CMD-SHELL", test] if isinstance(test, str) else test)
            test = test if kind == "CMD" else ["/bin/sh", "-c", *test]
        elif "HEALTHCHECK" in self.image:
            test = json.loads(self.image["HEALTHCHECK"].partition(" CMD ")[2])
        else:
            return
        self.wait_until(f"{test} succeeds", lambda: self.status(*test) == 0)

    def await_success(self):
        if self.process.wait(DEADLINE) != 0:
            fail(f"{self.name} ended with {self.process.returncode}")

    def stop(self):
        """`docker stop`: SIGTERM to the container's first process alone."""
        pid = self.process.pid
        os.kill(int(Path(f"/proc/{pid}/task/{pid}/children").read_text()), signal.SIGTERM)
        self.await_success()
