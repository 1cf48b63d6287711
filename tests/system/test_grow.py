"""A cluster changes its brokers under load: one is added and gets its share by itself, one is drained,
one is decommissioned. Meanwhile the source and the target of the moves and the active controller are
killed once each. No record may be lost, doubled or reordered."""

import json
import re
import subprocess
import threading
import time
from pathlib import Path

from harness import TOPIC, Writer, audit_topic, fail, wait_for
from harness.load import PARTITIONS, Producer, described, measured, prepare_load

# Records that are there before anything moves, so that moves take a while.
OLD = 300_000
OLD_BYTES = 1_000


def add_broker(cluster):
    """Starts one more broker, with the configuration of another one and a directory of its own."""
    model = cluster.with_role("broker")[-1]
    new = max(node["id"] for node in cluster.nodes) + 1
    folder = cluster.data_dir / f"node-{new}"
    folder.mkdir()
    text = Path(model["config"]).read_text()
    text = re.sub(rf"(?m)^id = {model['id']}$", f"id = {new}", text, count=1)
    ports = {}
    for door in ["client", "internal"]:
        host, port = re.search(rf'(?m)^{door} = "(.*):(\d+)"', text).groups()
        ports[door] = f"{host}:{int(port) + 20}"
        text = text.replace(f'{door} = "{host}:{port}"', f'{door} = "{ports[door]}"')
    text = re.sub(r"(?ms)^\[console\].*?(?=^\[|\Z)", "", text)
    config = folder / "ottla.toml"
    config.write_text(text)
    node = {**model, "id": new, "config": str(config), "data_dir": str(folder / "data"),
            "client": ports["client"], "internal": ports["internal"]}
    cluster.nodes.append(node)
    cluster.restart(node)
    return node


def brokers(cluster):
    return {it["id"]: it for it in json.loads(cluster.run("broker", "list", "-o", "json"))}


def load_share(cluster, broker):
    """A broker's part of the load that the balancer evens: half the replicas, half their bytes."""
    held = {it: json.loads(cluster.run("broker", "describe", str(it), "-o", "json"))["replicas"]
            for it in brokers(cluster)}
    sizes = {it: sum(replica["size_bytes"] or 0 for replica in held[it]) for it in held}
    if not all(sizes.values()):
        # A broker does not answer, or has nothing yet.
        return 0
    return (len(held[broker]) / sum(map(len, held.values())) + sizes[broker] / sum(sizes.values())) / 2


def wait_for_moves(cluster):
    command = ("partition", "reassign", "status", "-o", "json")
    wait_for("partitions move", lambda: json.loads(cluster.run(*command)), 180)


def killed_soon(cluster, node_id, after):
    """Kills a node in a moment, and starts it again two seconds later."""
    def kill():
        time.sleep(after)
        node = cluster.kill(node_id)
        time.sleep(2)
        cluster.restart(node)
    thread = threading.Thread(target=kill)
    thread.start()
    return thread


def change(cluster, name, victim, work):
    """Makes one change of the cluster while a node is killed."""
    began = time.monotonic()
    killing = killed_soon(cluster, victim, 1)
    work()
    killing.join()
    cluster.healthy(120)
    print(f"{name}, with node {victim} killed: {time.monotonic() - began:.1f} s", flush=True)


def test_brokers_come_and_go(cluster, pytestconfig):
    load = pytestconfig.option.load or "2MB"
    prepare_load(cluster)
    cluster.run("cluster", "alter", "--config", "balancer.delay.ms=1000")
    for topic in [TOPIC, "old"]:
        cluster.run("topic", "create", topic, "--partitions", str(PARTITIONS))
    cluster.run("bench", "produce", "old", "--records", str(OLD), "--record-size",
                str(OLD_BYTES))
    writer = Writer(cluster)
    writer.wait_for_more(3_000)
    usual = measured(cluster, load)
    producer = Producer(cluster, load)

    def spread():
        new = cluster.nodes[-1]["id"]
        wait_for(f"broker {new} has its share", lambda: load_share(cluster, new) >= 0.85 / 4, 180,
                 detail=lambda: f"{load_share(cluster, new):.3f} of the load\n" + cluster.run("broker", "list")
                 + cluster.run("partition", "reassign", "status"))

    source = cluster.leading_broker("old")
    new = add_broker(cluster)
    wait_for_moves(cluster)
    change(cluster, "a broker was added", source, spread)
    change(cluster, "a broker was drained", new["id"],
           lambda: cluster.run("broker", "drain", str(source)))
    if brokers(cluster)[source]["replicas"]:
        fail(f"broker {source} still has replicas")
    cluster.run("broker", "undrain", str(source))

    def decommission():
        command = cluster.command("broker", "decommission", str(new["id"]))
        leaving = cluster.spawn(command, stderr=subprocess.PIPE, text=True)
        for line in leaving.stderr:
            if "Stop its process" in line:
                cluster.stop_node(new["id"])
        if leaving.wait(timeout=60) != 0:
            fail(f"ottla broker decommission ended with {leaving.returncode}")

    change(cluster, "a broker was decommissioned", cluster.active_controller(), decommission)
    if new["id"] in brokers(cluster):
        fail(f"broker {new['id']} is still registered")
    felt = producer.stop()
    sent = writer.stop()
    audit_topic(cluster, sent)
    command = cluster.command("consume", "old", "--from-beginning", "--until-end", "-f", "%p\\n")
    count = subprocess.run(command, capture_output=True, text=True).stdout.count("\n")
    if count != OLD:
        fail(f"{count} of {OLD} old records are left")
    print(f"{sent} records audited, {count} old ones are there")
    print(f"producers: {described(felt)}; before the changes: {described(usual)}")
