"""A cluster on this machine whose nodes can be killed."""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from .base import fail, is_running, run, wait_for


@contextlib.contextmanager
def running_cluster(ottla, prefix, *shape):
    """A cluster for a benchmark, in a directory of its own. That is kept after a failure: the nodes'
    logs tell what happened."""
    directory = Path(tempfile.mkdtemp(prefix=prefix))
    cluster = Cluster(Path(ottla).resolve(), directory)
    try:
        yield cluster.start(*shape)
    except BaseException:
        print(f"the cluster's directory is kept: {directory}")
        raise
    finally:
        cluster.stop()
    shutil.rmtree(directory)


class Cluster(contextlib.ExitStack):
    """Nodes, and the commands that talk to them. What is pushed on its stack ends before the nodes."""

    def __init__(self, ottla, data_dir):
        super().__init__()
        self.ottla = str(ottla)
        self.data_dir = data_dir
        self.dev = self.client_config = self.bootstrap = None
        self.nodes, self.restarted = [], []
        # The nodes that `ottla dev` stops, also after a restart, and the processes of all others.
        self.known_to_dev, self.unknown_to_dev = set(), []

    def start(self, *shape, processes=True):
        """Three controllers and three brokers, each a process of its own. Options of `ottla dev` give
        the cluster another shape."""
        shape = shape or ("--controllers", "3", "--brokers", "3")
        command = [self.ottla, "dev", *["--processes"] * processes, *shape,
                   "--data-dir", str(self.data_dir)]
        self.dev = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        # The table of nodes is printed once the cluster is healthy.
        if not self.dev.stdout.readline():
            fail(f"ottla dev ended with {self.dev.wait()}")
        manifest = json.loads((self.data_dir / "cluster.json").read_text())
        self.nodes = manifest["nodes"]
        self.known_to_dev = {node["id"] for node in self.nodes}
        # Only a closed cluster has one.
        self.client_config = manifest.get("client_config")
        self.bootstrap = ",".join(n["client"] for n in self.with_role("broker"))
        return self

    def spawn(self, command, **options):
        """Starts a process that ends with the cluster at the latest."""
        process = subprocess.Popen(command, **options)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def command(self, *arguments):
        known = ["--client-config", self.client_config] if self.client_config else []
        return [self.ottla, *arguments, "--bootstrap", self.bootstrap, *known]

    def run(self, *arguments, **options):
        """The output of a command that must succeed. Takes the options of `subprocess.run`."""
        return run(*self.command(*arguments), **options)

    def attempt(self, *arguments, **options):
        """Runs a command that may fail."""
        return subprocess.run(self.command(*arguments), capture_output=True, text=True, **options)

    def local(self, *arguments):
        """Runs a command that needs no cluster."""
        return run(self.ottla, *arguments)

    def produce(self, topic, lines, *arguments, timeout=120):
        self.run("produce", topic, *arguments, input="".join(f"{line}\n" for line in lines),
                 timeout=timeout)

    def healthy(self, within=60):
        """Waits until the cluster is healthy; how long that took, in seconds."""
        began = time.monotonic()
        command = self.command("cluster", "health", "-w", "-e", "--timeout", f"{within}s")
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode != 0:
            names = self.topics()
            topics = self.run("topic", "describe", *names) if names else "no topics"
            fail(f"after {within} s: {done.stderr.strip()}\n{done.stdout[-2000:]}\n{topics}")
        return time.monotonic() - began

    def takes_part(self, node, within=60):
        """Waits until a controller that was just started votes, with the directory that it has, and
        has answered the active one since."""
        began = time.monotonic()
        identity = Path(node["data_dir"]) / "controller" / "meta.json"
        while True:
            # It ends with 3 while nobody leads, and says what is known all the same.
            status = subprocess.run(self.command("quorum", "status", "-o", "json"),
                                    capture_output=True, text=True)
            quorum = json.loads(status.stdout or '{"voters": []}')
            try:
                directory = json.loads(identity.read_text())["directory_id"]
            except (OSError, ValueError, KeyError):
                directory = None
            since = (time.monotonic() - began) * 1000
            for voter in quorum["voters"]:
                silence = voter["last_contact_ms"]
                if voter["directory_id"] == directory and silence is not None and silence < since:
                    return
            if since > within * 1000:
                fail(f"controller {node['id']} with {directory} does not vote: {quorum}")
            time.sleep(0.1)

    def reconfigure_brokers(self, settings):
        """Restarts the brokers with other values of settings that their files have."""
        for node in self.with_role("broker"):
            path = Path(node["config"])
            text = path.read_text()
            for name, value in settings.items():
                text = re.sub(rf"(?m)^{name} = .*$", f"{name} = {value}", text)
            path.write_text(text)
            self.kill(node["id"])
            self.restart(node)
        self.healthy()

    def set_log_dirs(self, node, names):
        """Restarts a broker with log directories of these names. Returns their paths by name."""
        config, paths = Path(node["config"]), {it: Path(node["data_dir"]).parent / it for it in names}
        lines = [it for it in config.read_text().splitlines() if not it.startswith("dirs = ")]
        lines.insert(lines.index("[log]") + 1, f"dirs = {json.dumps([str(it) for it in paths.values()])}")
        config.write_text("\n".join(lines) + "\n")
        self.kill(node["id"])
        self.restart_broker(node)
        return paths

    def set_object_store(self, **section):
        """Restarts the brokers with these keys of `[tiered_storage]`, or without a store."""
        keys = "".join(f"{name} = {json.dumps(str(value))}\n" for name, value in section.items())
        for node in self.with_role("broker"):
            config = Path(node["config"])
            config.write_text(without_object_store(config.read_text()) + (keys and f"\n[tiered_storage]\n{keys}"))
            self.kill(node["id"])
            self.restart_broker(node)
        self.healthy()

    def restart_broker(self, node, within=60):
        """Starts a broker that has ended, and waits until it serves under a new epoch."""
        identity = Path(node["data_dir"]) / "broker" / "identity.json"

        def epoch():
            return json.loads(identity.read_text())["last_broker_epoch"]

        before = epoch()
        process = self.restart(node)
        deadline = time.monotonic() + within
        while True:
            listed = subprocess.run(self.command("broker", "list", "-o", "json"),
                                    capture_output=True, text=True)
            known = next((b for b in json.loads(listed.stdout or "[]") if b["id"] == node["id"]), None)
            if known and known["state"] == "active" and before != epoch() == known["epoch"]:
                return
            if process.poll() is not None or time.monotonic() > deadline:
                fail(f"broker {node['id']} does not serve under a new epoch: {known}")
            time.sleep(0.1)

    def transactions_end(self, within=60):
        """Waits until every transaction has its markers, which follow the response to a commit."""
        def unfinished():
            return [it for it in json.loads(self.run("txn", "list", "-o", "json"))
                    if not it["state"].startswith(("Complete", "Empty"))]

        wait_for("transactions end", lambda: not unfinished(), within, detail=unfinished)

    def topics(self):
        return [topic["name"] for topic in json.loads(self.run("topic", "list", "-o", "json"))]

    def set_config(self, node, key, value):
        """Changes a setting of a node, for its next start."""
        config = Path(node["config"])
        text, count = re.subn(rf"(?m)^{key} = .*$", f"{key} = {value}", config.read_text())
        if count != 1:
            fail(f"{config} has {key} {count} times")
        config.write_text(text)

    def leading_broker(self, topic):
        """The broker that leads most partitions of a topic."""
        described = json.loads(self.run("topic", "describe", topic, "--output", "json"))
        text = json.dumps(described)
        leaders = [p.get("leader", p.get("leader_id")) for p in find_partitions(described)]
        leaders = [leader for leader in leaders if leader is not None]
        if not leaders:
            fail(f"no partition of the topic has a leader: {text[:300]}")
        return max(set(leaders), key=leaders.count)

    def active_controller(self):
        quorum = json.loads(self.run("quorum", "status", "-o", "json"))
        return quorum["leader_id"]

    def node(self, node_id):
        return next(n for n in self.nodes if n["id"] == node_id)

    def with_role(self, role):
        return [n for n in self.nodes if role in n["roles"]]

    def kill(self, node_id):
        """kill -9, and wait until the process is gone."""
        node = self.node(node_id)
        os.kill(node["pid"], signal.SIGKILL)
        own = next((p for p in self.restarted if p.pid == node["pid"]), None)
        if own:
            own.wait(timeout=10)
        deadline = time.monotonic() + 10
        while is_running(node["pid"]) and time.monotonic() < deadline:
            time.sleep(0.01)
        return node

    def stop_node(self, node_id):
        """Stops a node cleanly, and waits until its process is gone."""
        pid = self.node(node_id)["pid"]
        os.kill(pid, signal.SIGTERM)
        own = next((p for p in self.restarted if p.pid == pid), None)
        if own:
            own.wait(timeout=30)
        wait_for(f"node {node_id} stops", lambda: not is_running(pid), 30, 0.01)

    def restart(self, node, program=None):
        """Starts a node that does not run; gives its process."""
        command = [program or self.ottla, "server", "--config", node["config"]]
        with open(self.data_dir / f"restarted-{node['id']}.log", "a") as log:
            process = subprocess.Popen(command, stderr=log)
        node["pid"] = process.pid
        self.restarted.append(process)
        if node["id"] not in self.known_to_dev:
            self.unknown_to_dev.append(process)
        return process

    def stop(self):
        """Stops everything cleanly. Each node gets one signal: a second would cut its way down short.
        Nodes can be restarted afterwards."""
        self.close()
        dev = [self.dev] if self.dev else []
        for process in [*dev, *self.unknown_to_dev]:
            process.terminate()
        for process in [*dev, *self.restarted]:
            try:
                process.wait(timeout=30)
            except subprocess.TimeoutExpired:
                process.kill()
        self.known_to_dev.clear()


def without_object_store(config):
    return re.sub(r"\[tiered_storage\]\n(.+\n)*", "", config)


def find_partitions(described):
    """The list of partitions, wherever the description has it."""
    if isinstance(described, dict):
        if isinstance(described.get("partitions"), list):
            return described["partitions"]
        for value in described.values():
            found = find_partitions(value)
            if found:
                return found
    if isinstance(described, list):
        for value in described:
            found = find_partitions(value)
            if found:
                return found
    return []
