#!/usr/bin/env python3
"""Closes a running cluster node by node, and then renews its certificates, while clients write: nothing
fails, and nothing is lost or doubled.

    tests/close.py [--ottla target/release/ottla]"""

import argparse
import os
import socket
import ssl
import subprocess
import threading
import time
from collections import Counter
from pathlib import Path

from harness import fail, running_cluster

ROOT = Path(__file__).resolve().parent.parent
TOPIC = "orders"
# The pause between two records, in seconds.
PACE = 0.002


class Writer:
    """A producer that writes numbers until it is told to finish. It fails if a write does."""

    numbers = iter(range(10**9))

    def __init__(self, cluster):
        self.process = subprocess.Popen(cluster.command("produce", TOPIC), text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.DEVNULL,
                                        stderr=subprocess.PIPE)
        self.written = []
        self.finishing = False
        self.thread = threading.Thread(target=self.write)
        self.thread.start()

    def write(self):
        while not self.finishing and self.process.poll() is None:
            number = str(next(Writer.numbers))
            self.process.stdin.write(f"{number}\n")
            self.process.stdin.flush()
            self.written.append(number)
            time.sleep(PACE)

    def finish(self):
        self.finishing = True
        self.thread.join()
        _, errors = self.process.communicate(timeout=60)
        if self.process.returncode != 0:
            fail(f"a producer ended with {self.process.returncode}: {errors}")
        return self.written


def roll(cluster, change):
    """Changes the configuration of each node, and restarts it. The active controller comes last."""
    last = cluster.active_controller()
    for node in sorted(cluster.nodes, key=lambda node: node["id"] == last):
        config = Path(node["config"])
        config.write_text(change(node, config.read_text()))
        cluster.stop_node(node["id"])
        cluster.restart(node)
        cluster.healthy()


def certificate(address):
    host, port = address.rsplit(":", 1)
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with (socket.create_connection((host, int(port)), timeout=10) as plain,
          context.wrap_socket(plain) as encrypted):
        return encrypted.getpeercert(binary_form=True)


def renew(cluster, make):
    """Replaces the certificate of every node, and waits until each uses the new one."""
    addresses = {node["id"]: node["client"] for node in cluster.with_role("broker")}
    before = {node: certificate(address) for node, address in addresses.items()}
    for node in cluster.nodes:
        make(node, "--force")
    deadline = time.monotonic() + 60
    while any(certificate(addresses[node]) == old for node, old in before.items()):
        if time.monotonic() > deadline:
            fail("a node still uses its old certificate")
        time.sleep(0.2)


def refused(command, environment):
    done = subprocess.run(command, capture_output=True, text=True, env=environment, timeout=60)
    if done.returncode == 0:
        fail(f"{' '.join(command)} was served: {done.stdout}")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--ottla", default=ROOT / "target" / "release" / "ottla")
    options = parser.parse_args()
    open_to_all = dict(os.environ)
    with running_cluster(options.ottla, "ottla-close-", "--nodes", "3") as cluster:
        certs = cluster.data_dir / "certs"

        def make(node, *more):
            cluster.local("certs", "node", certs, "--id", str(node["id"]), "--host", "127.0.0.1",
                          *more)

        def transition(node, config):
            files = certs / f"node-{node['id']}"
            return (f'{config}\n[security]\nmode = "transition"\n'
                    f'certificate = "{files}/node.crt"\nkey = "{files}/node.key"\n'
                    f'authorities = "{files}/ca.crt"\n')

        cluster.local("certs", "init", certs)
        for node in cluster.nodes:
            make(node)
        cluster.run("topic", "create", TOPIC, "--partitions", "6")
        plain = Writer(cluster)
        roll(cluster, transition)
        print("every node accepts encrypted connections", flush=True)

        cluster.local("certs", "user", certs, "admin")
        os.environ["OTTLA_CLIENT_CONFIG"] = str(certs / "admin" / "client.toml")
        known = Writer(cluster)
        written = plain.finish()
        roll(cluster, lambda _, config: config.replace('mode = "transition"\n', ""))
        print("every node is closed", flush=True)
        refused(cluster.command("topic", "list"), open_to_all)
        renew(cluster, make)
        # Every connection is new, and made with the new certificates.
        roll(cluster, lambda _, config: config)
        written += known.finish()
        print("every node uses a new certificate", flush=True)

        read = Counter(cluster.run("consume", TOPIC, "--from-beginning", "--until-end").split())
        lost = [number for number in written if number not in read]
        twice = [number for number, count in read.items() if count > 1]
        if len(written) < 1_000 or lost or twice:
            fail(f"{len(written)} written, lost {lost[:5]}, twice {twice[:5]}")
        print(f"close: ok, {len(written)} records written, each there once")


if __name__ == "__main__":
    main()
