#!/usr/bin/env python3
"""The active controller loses its links to two of three brokers, but not to the other controllers:
writes go on, no broker is fenced, and a controller that hears all brokers takes over.

The brokers reach the controllers through relays in this process, which can be cut. A cut link
swallows every byte, as a network does that drops packets, or closes with --close.

    controller/tests/cut_links.py [--ottla target/debug/ottla] [--port 32000] [--close]

With --brokers, the brokers run another version, as during an upgrade. They may be fenced then, and
writes may stop for a few seconds."""

import argparse
import json
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

# How long the links stay cut.
CUT = 20
# How long a write may take meanwhile.
WRITE_MAX = 5
# How long it may take with brokers of a version that does not report to other controllers.
WRITE_MAX_MIXED = 12


def fail(message):
    print(f"FAILED: {message}", file=sys.stderr)
    sys.exit(1)


class Relay:
    """One broker's way to one controller."""

    def __init__(self, port, target, closes):
        self.target, self.closes = target, closes
        self.is_cut = False
        self.connections = []
        self.listener = socket.create_server(("127.0.0.1", port), backlog=64)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near, _ = self.listener.accept()
            if self.is_cut and self.closes:
                near.close()
                continue
            try:
                far = socket.create_connection(self.target)
            except OSError:
                near.close()
                continue
            self.connections += [near, far]
            for source, sink in ((near, far), (far, near)):
                threading.Thread(target=self.copy, args=(source, sink), daemon=True).start()

    def copy(self, source, sink):
        was_cut = False
        try:
            while data := source.recv(65536):
                # What was swallowed once leaves a stream that cannot go on.
                was_cut = was_cut or self.is_cut
                if not was_cut:
                    sink.sendall(data)
        except OSError:
            pass
        for end in (source, sink):
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass

    def cut(self):
        self.is_cut = True
        if self.closes:
            for connection in self.connections:
                try:
                    connection.shutdown(socket.SHUT_RDWR)
                except OSError:
                    pass


class Cluster:
    def __init__(self, ottla, directory, port, closes, version_of):
        self.ottla, self.directory = ottla, directory
        nodes = self.make(port)
        self.controllers = [n for n in nodes if "controller" in n["roles"]]
        self.brokers = [n for n in nodes if "broker" in n["roles"]]
        self.bootstrap = ",".join(n["client"] for n in self.brokers)
        self.relays = {}
        for broker in self.brokers:
            config = Path(broker["config"])
            text = config.read_text()
            for controller in self.controllers:
                relay_port = port + 100 + 10 * broker["id"] + controller["id"]
                host, _, target = controller["internal"].rpartition(":")
                relay = Relay(relay_port, (host, int(target)), closes)
                self.relays[broker["id"], controller["id"]] = relay
                text = text.replace(controller["internal"], f"127.0.0.1:{relay_port}")
            config.write_text(text)
        self.version_of = version_of
        self.processes = {}
        for node in nodes:
            self.start(node)

    def make(self, port):
        """Has `ottla dev` write the nodes' configuration, and returns the nodes."""
        command = [self.ottla, "dev", "--processes", "--controllers", "3", "--brokers", "3",
                   "--data-dir", str(self.directory), "--base-port", str(port)]
        dev = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        if not dev.stdout.readline():
            fail(f"ottla dev ended with {dev.wait()}")
        nodes = json.loads((self.directory / "cluster.json").read_text())["nodes"]
        dev.send_signal(signal.SIGTERM)
        dev.wait(timeout=60)
        return nodes

    def start(self, node):
        log = open(self.directory / f"node-{node['id']}.log", "a")
        command = [self.version_of(node), "server", "--config", node["config"]]
        self.processes[node["id"]] = subprocess.Popen(command, stderr=log, stdout=log)

    def wait_healthy(self):
        health = self.run("cluster", "health", "-w", "-e", "--timeout", "60s")
        if health.returncode != 0:
            fail(f"the cluster does not get healthy: {health.stdout}{health.stderr}")

    def run(self, *arguments, **options):
        command = [self.ottla, *arguments, "--bootstrap", self.bootstrap]
        return subprocess.run(command, capture_output=True, text=True, **options)

    def active(self):
        status = json.loads(self.run("quorum", "status", "-o", "json").stdout or "{}")
        return status.get("leader_id")

    def write(self):
        """Writes one record; how long that took."""
        began = time.monotonic()
        done = self.run("produce", "t", "--timeout", "30s", input="x\n")
        if done.returncode != 0:
            fail(f"a write failed after {time.monotonic() - began:.1f} s: {done.stderr}")
        return time.monotonic() - began

    def logs(self):
        return "".join(log.read_text() for log in self.directory.glob("node-*.log"))

    def stop(self):
        for process in self.processes.values():
            process.send_signal(signal.SIGTERM)
        for process in self.processes.values():
            try:
                process.wait(timeout=30)
            except subprocess.TimeoutExpired:
                process.kill()


def story(cluster, write_max, may_fence):
    cluster.wait_healthy()
    created = cluster.run("topic", "create", "t", "--partitions", "6", "--replication-factor", "3",
                          "--config", "min.insync.replicas=2")
    if created.returncode != 0:
        fail(created.stderr)
    # A new active controller does not hand over at once.
    time.sleep(7)
    before = cluster.active()
    lost = [broker["id"] for broker in cluster.brokers[1:]]
    print(f"cutting controller {before} from brokers {lost}", flush=True)
    for broker in lost:
        cluster.relays[broker, before].cut()
    began, longest = time.monotonic(), 0
    taken_over = None
    while time.monotonic() - began < CUT:
        longest = max(longest, cluster.write())
        if taken_over is None and cluster.active() not in (None, before):
            taken_over = time.monotonic() - began
    print(f"longest write {longest:.2f} s; another controller active after {taken_over} s")
    fenced = re.findall(r"broker \d+ is fenced: the broker sent no heartbeat", cluster.logs())
    if longest > write_max or taken_over is None or (fenced and not may_fence):
        fail(f"writes stopped, nobody took over, or brokers were fenced: {fenced}")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--ottla", default="target/debug/ottla")
    parser.add_argument("--port", type=int, default=32000)
    parser.add_argument("--close", action="store_true")
    parser.add_argument("--brokers", help="the program that the brokers run")
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="ottla-cut-"))
    ottla = str(Path(options.ottla).resolve())
    brokers = str(Path(options.brokers).resolve()) if options.brokers else ottla

    def version_of(node):
        return brokers if "broker" in node["roles"] else ottla

    cluster = Cluster(ottla, directory, options.port, options.close, version_of)
    try:
        is_mixed = options.brokers is not None
        story(cluster, WRITE_MAX_MIXED if is_mixed else WRITE_MAX, is_mixed)
    except BaseException:
        print(f"the cluster's directory is kept: {directory}")
        raise
    finally:
        cluster.stop()
    shutil.rmtree(directory)
    print("ok")


if __name__ == "__main__":
    main()
