"""Three controllers and three brokers in three racks, secured. Each node has a network namespace and a
supervisor. Clients run in a seventh namespace, which has the bridge between all. Needs root."""

import contextlib
import json
import subprocess
import threading
from pathlib import Path

from harness import run, wait_for

CONTROLLERS, BROKERS = (1, 2, 3), (4, 5, 6)
RACKS = dict(zip(CONTROLLERS + BROKERS, "abcabc", strict=True))
# As in the systemd unit.
RESTART_SECONDS = 1


def address(node):
    return f"192.0.2.{node}"


BOOTSTRAP = ",".join(f"{address(node)}:9092" for node in BROKERS)


class Supervisor(threading.Thread):
    """Starts a node whenever it does not run, unless it is held."""

    def __init__(self, command, log):
        super().__init__(daemon=True)
        self.command, self.log = command, log
        self.exit_codes, self.process = [], None
        self.is_held, self.ends, self.lock = False, threading.Event(), threading.Lock()

    def run(self):
        while not self.ends.is_set():
            with self.lock, self.log.open("ab") as log:
                if not self.is_held:
                    self.process = subprocess.Popen(self.command, stdout=log, stderr=log)
            if self.process and self.process.returncode is None:
                self.exit_codes.append(self.process.wait())
            self.ends.wait(RESTART_SECONDS)

    def kill(self, hold=False):
        with self.lock:
            self.is_held = hold
            if self.process:
                self.process.kill()
                self.process.wait()

    def stop(self):
        self.kill(hold=True)
        self.ends.set()
        self.join()


class Deployment(contextlib.ExitStack):
    def start(self, ottla, directory):
        self.ottla, self.directory, self.certs = ottla, directory, directory / "certs"
        self.clients = self.namespace()
        self.ip(self.clients, "link add name lan up type bridge", f"address add {address(100)}/24 dev lan")
        run(ottla, "certs", "init", self.certs)
        for user in ("admin", "app", "ops"):
            run(ottla, "certs", "user", self.certs, user, "--bootstrap", BOOTSTRAP)
        self.nodes = {node: self.start_node(node) for node in RACKS}
        self.healthy()
        return self

    def spawn(self, *command, **options):
        process = subprocess.Popen([str(it) for it in command], **options)
        self.enter_context(process)
        self.callback(process.kill)
        return process

    def namespace(self):
        """The id of a process that holds a new namespace."""
        holder = self.spawn("unshare", "--net", "sh", "-ec", "ip link set lo up; echo up; exec cat",
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert holder.stdout.readline(), "no network namespace can be made"
        return holder.pid

    def inside(self, namespace, *command):
        return ["nsenter", f"--net=/proc/{namespace}/ns/net", *map(str, command)]

    def ip(self, namespace, *commands):
        run(*self.inside(namespace, "ip", "-batch", "-"), input="\n".join(commands))

    def start_node(self, node):
        namespace = self.namespace()
        self.ip(self.clients, f"link add name to{node} up master lan type veth peer name eth0 netns {namespace}")
        self.ip(namespace, f"address add {address(node)}/24 dev eth0", "link set eth0 up")
        run(self.ottla, "certs", "node", self.certs, "--id", node, "--host", address(node))
        command = self.inside(namespace, "setpriv", "--pdeathsig", "KILL", self.ottla, "server", "--config",
                              self.configure(node))
        supervisor = Supervisor(command, self.log(node))
        supervisor.start()
        self.callback(supervisor.stop)
        return supervisor

    def log(self, node) -> Path:
        return self.directory / f"node-{node}.log"

    def configure(self, node, allows_drills=True):
        controllers = ", ".join(f'{{ id = {it}, address = "{address(it)}:9093" }}' for it in CONTROLLERS)
        path = self.directory / f"node-{node}.toml"
        path.write_text(f"""controllers = [{controllers}]
            [node]
            id = {node}
            roles = ["{"controller" if node in CONTROLLERS else "broker"}"]
            data_dir = "data-{node}"
            rack = "{RACKS[node]}"
            [listen]
            client = "{address(node)}:9092"
            internal = "{address(node)}:9093"
            [log]
            journal_file_bytes = 16777216
            disk_reserve_bytes = 67108864
            [security]
            certificate = "certs/node-{node}/node.crt"
            key = "certs/node-{node}/node.key"
            authorities = "certs/node-{node}/ca.crt"
            [drills]
            enabled = {json.dumps(allows_drills)}
            """)
        return path

    def command(self, *arguments, user="admin"):
        return self.inside(self.clients, self.ottla, *arguments, "--bootstrap", BOOTSTRAP, "--client-config",
                           self.certs / user / "client.toml")

    def run(self, *arguments, **options):
        return run(*self.command(*arguments), **options)

    def json(self, *arguments):
        return json.loads(self.run(*arguments, "-o", "json"))

    def attempt(self, *arguments, user="admin"):
        return subprocess.run(self.command(*arguments, user=user), capture_output=True, text=True, check=False,
                              stdin=subprocess.DEVNULL)

    def healthy(self):
        self.run("cluster", "health", "-w", "-e", "--brokers", 3, "--timeout", "90s")

    def ready_for_a_drill(self, drill="controller"):
        def check():
            return self.attempt("drill", drill, "--dry-run")

        wait_for("a drill is accepted", lambda: check().returncode == 0, 90, 0.5, lambda: check().stderr)
