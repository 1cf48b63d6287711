"""Tiered topics, and where their records are."""

import re
import urllib.request

from .base import run, wait_for


def options(settings):
    return [f"--config={name}={value}" for name, value in settings.items()]


def create(cluster, topic, partitions=1, *more, **settings):
    """A topic that keeps nothing on the disks, unless settings say so. Those have `_` for `.`."""
    settings = {"remote_storage_enable": "true", "local_retention_ms": 0} | settings
    cluster.run("topic", "create", topic, "--partitions", str(partitions), *more,
                *options({name.replace("_", "."): it for name, it in settings.items()}))


def offsets(cluster, topic, position):
    lines = run(cluster.ottla, "kafka-get-offsets", "--bootstrap-server", cluster.bootstrap,
                "--topic", topic, "--time", position).split()
    return [int(it.rpartition(":")[2]) for it in lines]


def await_remote(cluster, topic, within=90):
    """Waits until only the store has the records."""
    def both():
        return [offsets(cluster, topic, it) for it in ("earliest-local", "latest")]

    wait_for(f"{topic} to leave the disks", lambda: (it := both())[0] and it[0] == it[1], within, 0.2, both)


def metric(cluster, name):
    """Each broker's value of `ottla_tiered_NAME`."""
    def of(node):
        with urllib.request.urlopen(f"http://{node['client']}/metrics", timeout=30) as response:
            return float(re.search(rf"(?m)^ottla_tiered_{name} (.*)$", response.read().decode())[1])

    return [of(it) for it in cluster.with_role("broker")]
