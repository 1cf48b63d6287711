"""Closes a running cluster node by node, and then renews its certificates, while clients write: nothing
fails, and nothing is lost or doubled."""

import os
import socket
import ssl
import subprocess
from pathlib import Path

import pytest
from harness import Writer, audit, fail, wait_for

TOPIC = "orders"
# The pause between two records, in seconds.
PACE = 0.002


def write(cluster, name):
    return Writer(cluster, command=cluster.command("produce", TOPIC), line=f"{name}-{{}}".format,
                  burst=1, interval=PACE)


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
    wait_for("every node uses its new certificate",
             lambda: all(certificate(addresses[node]) != old for node, old in before.items()), 60, 0.2)


def refused(command, environment):
    done = subprocess.run(command, capture_output=True, text=True, env=environment, timeout=60)
    if done.returncode == 0:
        fail(f"{' '.join(command)} was served: {done.stdout}")


@pytest.mark.shape("--nodes", "3")
def test_running_cluster_is_closed(cluster):
    open_to_all = dict(os.environ)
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
    plain = write(cluster, "plain")
    roll(cluster, transition)
    print("every node accepts encrypted connections", flush=True)

    cluster.local("certs", "user", certs, "admin")
    os.environ["OTTLA_CLIENT_CONFIG"] = str(certs / "admin" / "client.toml")
    known = write(cluster, "known")
    written = [f"plain-{number}" for number in range(plain.stop(60))]
    roll(cluster, lambda _, config: config.replace('mode = "transition"\n', ""))
    print("every node is closed", flush=True)
    refused(cluster.command("topic", "list"), open_to_all)
    renew(cluster, make)
    # Every connection is new, and made with the new certificates.
    roll(cluster, lambda _, config: config)
    written += [f"known-{number}" for number in range(known.stop(60))]
    print("every node uses a new certificate", flush=True)

    audit(TOPIC, written, cluster.run("consume", TOPIC, "--from-beginning", "--until-end").split())
    assert len(written) >= 1_000
