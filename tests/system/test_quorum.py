"""A cluster goes from three controllers to five and back while clients write. The active controller
is killed in the middle of a change, and so is a controller that was just added.

Afterwards every acknowledged record is there once and in order, all nodes have the same metadata, and
the controllers that were removed run on without starting an election."""

import base64
import json
import signal
import socket
import struct
import subprocess
import time
from pathlib import Path

import pytest
from harness import TOPIC, Writer, audit_topic, fail, wait_for
from harness.load import Producer, described, measured, prepare_load

BASE_PORT = 27000
WRITERS_MAX_PAUSE_MS = 2_000
# How long removed controllers run on, in seconds. They would start elections after 0.6.
LEFT_ALONE = 3


class Latency:
    """What a client feels that writes all the time."""

    def __init__(self, cluster, seconds):
        command = cluster.command("bench", "latency", "--rate", "500", "--consumers", "0",
                                  "--warmup", "1s", "--duration", f"{seconds}s", "-o", "json")
        self.bench = cluster.spawn(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def stop(self):
        """Ends it early. Gives the 99th percentile and the longest time, in milliseconds."""
        if self.bench.poll() is None:
            self.bench.send_signal(signal.SIGINT)
        return self.result()

    def result(self):
        said, errors = self.bench.communicate(timeout=120)
        if self.bench.returncode != 0:
            fail(f"ottla bench ended with {self.bench.returncode}: {errors}")
        acks = json.loads(said)["acknowledged"]["latency"]
        return acks["p99_ms"], acks["max_ms"]


def new_controller(cluster, node_id, port):
    """Starts a controller that the others do not know. Its file lists them and itself."""
    model = cluster.with_role("controller")[0]
    text = Path(model["config"]).read_text()
    text = text.replace(f"id = {model['id']}\n", f"id = {node_id}\n", 1)
    text = text.replace(f'internal = "{model["internal"]}"', f'internal = "127.0.0.1:{port}"', 1)
    entry = f'[[controllers]]\nid = {node_id}\naddress = "127.0.0.1:{port}"\n\n'
    text = text.replace("[controller]\n", entry + "[controller]\n", 1)
    directory = cluster.data_dir / f"added-{node_id}"
    directory.mkdir()
    config = directory / "ottla.toml"
    config.write_text(text)
    node = {"id": node_id, "roles": ["controller"], "internal": f"127.0.0.1:{port}",
            "config": str(config), "data_dir": str(directory / "data")}
    cluster.nodes.append(node)
    cluster.restart(node)
    wait_for(f"controller {node_id} waits to be added",
             lambda: f"controller {node_id} is not in the quorum" in log_of(cluster, node_id), 10, 0.05)
    return node


def quorum(cluster):
    """The quorum as the active controller sees it, or `None` while none is active."""
    done = subprocess.run(cluster.command("quorum", "status", "-o", "json"), capture_output=True,
                          text=True)
    return json.loads(done.stdout) if done.returncode == 0 else None


def wait_for_voters(cluster, expected):
    def voters():
        now = quorum(cluster)
        ids = sorted(voter["node_id"] for voter in now["voters"]) if now else None
        return ids == expected and not now["observers"] and now

    return wait_for(f"the voters are {expected}", voters, 20, 0.05)


def begin(cluster, *change):
    """Asks for a change without waiting for its end."""
    return subprocess.Popen(cluster.command("quorum", *change), stdout=subprocess.PIPE,
                            stderr=subprocess.STDOUT, text=True)


def end(changing):
    said, _ = changing.communicate(timeout=60)
    if changing.returncode != 0:
        fail(f"{changing.args} ended with {changing.returncode}: {said}")


def refused(cluster, why, *change):
    done = subprocess.run(cluster.command("quorum", *change), capture_output=True, text=True)
    if done.returncode == 0 or why not in done.stderr:
        fail(f"{change} ended with {done.returncode}: {done.stderr}")


def grow(cluster, first, second, free_port):
    """Three to five. The active controller dies while the first one joins, and the first one dies
    when it has joined."""
    refused(cluster, "no controller answers", "add", "99", f"127.0.0.1:{free_port}")
    refused(cluster, "not controller 99", "add", "99", first["internal"])
    dry = json.loads(cluster.run("quorum", "add", str(first["id"]), first["internal"], "--dry-run",
                                 "-o", "json"))
    if dry["changed"] or len(dry["voters"]) != 4:
        fail(f"a dry run: {dry}")
    active = cluster.active_controller()
    adding = begin(cluster, "add", str(first["id"]), first["internal"])
    wait_for("the change begins", lambda: "joins the quorum" in log_of(cluster, active), 10, 0.05)
    killed = cluster.kill(active)
    cluster.restart(killed)
    end(adding)
    cluster.kill(first["id"])
    cluster.run("quorum", "add", str(second["id"]), second["internal"])
    cluster.restart(first)
    cluster.takes_part(first)
    return wait_for_voters(cluster, sorted([1, 2, 3, first["id"], second["id"]]))


def shrink(cluster, first, second):
    """Five to three: one that was there from the start and is active, and one that was added."""
    active = cluster.active_controller()
    if active != 1:
        cluster.run("quorum", "step-down", "--to", "1")
    cluster.run("quorum", "remove", "1")
    cluster.run("quorum", "remove", str(first["id"]))
    refused(cluster, "use force", "remove", "2")
    # A repeat finds nothing left to do.
    cluster.run("quorum", "remove", "1")
    return wait_for_voters(cluster, sorted([2, 3, second["id"]]))


def kafka_error(cluster, api_key, body):
    """The error code of a request in version 0 with tagged fields and without a cluster id."""
    host, port = cluster.with_role("broker")[0]["client"].rsplit(":", 1)
    request = struct.pack(">hhihbb", api_key, 0, 1, 0, 0, 0) + body + b"\0"
    with socket.create_connection((host, int(port)), 60) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        return struct.unpack(">iibih", connection.makefile("rb").read(15))[-1]


def with_kafkas_protocol(cluster, node, voters):
    """AddRaftVoter and RemoveRaftVoter, and their refusals of a repeat and of another directory."""
    def expect(code, api_key, body):
        if (got := kafka_error(cluster, api_key, body)) != code:
            fail(f"API {api_key} answered {got}, not {code}")

    add, remove, duplicate_voter, voter_not_found = 80, 81, 126, 127
    listener = b"\x0bCONTROLLER\x0a127.0.0.1" + struct.pack(">Hb", int(node["internal"].split(":")[1]), 0)
    adding = struct.pack(">ii16sb", 30_000, node["id"], bytes(16), 2) + listener
    expect(0, add, adding)
    now = wait_for_voters(cluster, sorted([*voters, node["id"]]))
    expect(duplicate_voter, add, adding)
    directory = next(it["directory_id"] for it in now["voters"] if it["node_id"] == node["id"])
    expect(voter_not_found, remove, struct.pack(">i16s", node["id"], bytes(16)))
    expect(0, remove, struct.pack(">i16s", node["id"], base64.urlsafe_b64decode(directory + "==")))
    wait_for_voters(cluster, voters)


def log_of(cluster, node_id):
    node = cluster.node(node_id)
    logs = [node.get("log"), cluster.data_dir / f"restarted-{node_id}.log"]
    return "".join(Path(log).read_text() for log in logs if log and Path(log).exists())


def left_alone(cluster, removed):
    """The removed controllers run on, one of them after a restart, and nobody hears of them."""
    def told(node_id):
        return log_of(cluster, node_id).count(f"controller {node_id} was removed from the quorum")

    before = quorum(cluster)
    for node_id in removed:
        wait_for(f"controller {node_id} says that it was removed", lambda: told(node_id), 10, 0.05)
    known = told(removed[0])
    cluster.restart(cluster.kill(removed[0]))
    wait_for("it says so again after a restart", lambda: told(removed[0]) > known, 10, 0.05)
    time.sleep(LEFT_ALONE)
    after = quorum(cluster)
    if not after or (after["leader_id"], after["leader_epoch"]) != (
            before["leader_id"], before["leader_epoch"]):
        fail(f"the removed controllers disturbed the others: {before}, then {after}")


def same_metadata(cluster, expected):
    """All controllers have the same log, and all brokers know the same controllers."""
    def agree():
        now = quorum(cluster)
        return now and all(voter["lag_raft_entries"] == 0 for voter in now["voters"])

    wait_for("every controller has the whole log", agree, 10, 0.05)
    for broker in cluster.with_role("broker"):
        def known():
            done = subprocess.run([cluster.ottla, "cluster", "describe", "-o", "json",
                                   "--bootstrap", broker["client"]], capture_output=True, text=True)
            described = json.loads(done.stdout or "{}")
            return sorted(it["id"] for it in described.get("controllers", [])) == expected

        wait_for(f"broker {broker['id']} knows the controllers {expected}", known, 10, 0.05)


def loaded(cluster, port, load):
    """The same while producers write much more."""
    prepare_load(cluster)
    usual = measured(cluster, load)
    producer = Producer(cluster, load)
    story(cluster, port)
    print(f"producers: {described(producer.stop())}; before the changes: {described(usual)}")


def story(cluster, port):
    cluster.run("topic", "create", TOPIC, "--partitions", "6")
    usual, _ = Latency(cluster, 5).result()
    # 500 records a second: this is about pauses, not about throughput.
    writer, latency = Writer(cluster, burst=10), Latency(cluster, 85)
    writer.wait_for_more(500)
    first, second = new_controller(cluster, 7, port + 80), new_controller(cluster, 8, port + 82)
    began = time.monotonic()
    epoch = grow(cluster, first, second, port + 84)["leader_epoch"]
    grown = time.monotonic()
    shrink(cluster, first, second)
    shrunk = time.monotonic()
    left_alone(cluster, [1, first["id"]])
    same_metadata(cluster, [2, 3, second["id"]])
    # The new quorum decides.
    cluster.run("topic", "create", "afterwards")
    p99, longest = latency.stop()
    sent = writer.stop()
    audit_topic(cluster, sent)
    with_kafkas_protocol(cluster, new_controller(cluster, 9, port + 86), [2, 3, second["id"]])
    cluster.healthy(15)
    if longest > WRITERS_MAX_PAUSE_MS:
        fail(f"a write took {longest} ms")
    print(f"quorum: three to five controllers in {grown - began:.1f} s, back in "
          f"{shrunk - grown:.1f} s, from leader epoch {epoch}; {sent} records audited; longest "
          f"write {longest:.0f} ms, p99 {p99:.1f} ms (usually {usual:.1f} ms)")


@pytest.mark.shape("--controllers", "3", "--brokers", "3", "--base-port", str(BASE_PORT))
def test_controllers_come_and_go(cluster, pytestconfig):
    if load := pytestconfig.option.load:
        loaded(cluster, BASE_PORT, load)
    else:
        story(cluster, BASE_PORT)
