"""The pages for developers of applications, word for word."""

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka import Producer
from harness import ROOT, free_ports, wait_for
from manual.outputs import DURATION, is_shown
from manual.pages import follows

pytestmark = pytest.mark.long("manual")

# The tests' virtual environment has the packages that the pages install.
ACTIVATE = f"PATH={Path(sys.executable).parent}:$PATH"
# Where a step relies on a setting from the step before, the test has one node: others learn of a change a moment later.
REPLICAS = r"replication factor \d"


@pytest.fixture
def start(start_cluster):
    def start(*options, nodes=3):
        cluster = start_cluster("--nodes", str(nodes), "--base-port", str(free_ports(2 * nodes)[0]), *options)
        cluster.healthy()
        return cluster

    return start


def group(cluster, name):
    return json.loads(cluster.run("group", "describe", name, "-o", "json"))


def leave_running(manual, heading, cluster):
    """Starts the next example as in a terminal of its own, and waits for its output. Returns a function that stops it."""
    example = manual.left[heading].pop(0)
    script = example.script.replace("127.0.0.1:9092", cluster.nodes[0]["client"])
    log = manual.directory / f"{heading}-{len(manual.left[heading])}.log"
    environment = os.environ | {"PATH": f"{manual.programs}:{os.environ['PATH']}", "OTTLA_BOOTSTRAP": cluster.bootstrap}
    with log.open("w") as output:
        shell = cluster.spawn(["bash", "-ec", f"{ACTIVATE}\n{script}"], cwd=manual.directory, env=environment,
                              stdout=output, stderr=subprocess.STDOUT, start_new_session=True)

    def stop():
        if shell.poll() is None:
            os.killpg(shell.pid, signal.SIGTERM)
            shell.wait()

    cluster.callback(stop)
    if example.output:
        wait_for(example.output, lambda: is_shown(log.read_text(), example.output), detail=log.read_text)
    return stop


@follows("applications.md", "A cluster for development", "Kafka clients", "gRPC")
def test_first_programs(manual, start):
    cluster = start()
    shutil.copytree(ROOT / "proto", manual.directory / "proto")
    for folder in "target/py", "tests/system/examples":
        (manual.directory / folder).mkdir(parents=True)
    for program in ROOT.glob("tests/system/examples/hello*.py"):
        text = program.read_text().replace("127.0.0.1:9092", cluster.nodes[0]["client"])
        (manual.directory / program.relative_to(ROOT)).write_text(text)
    manual.run_sections(cluster, "A cluster for development", "Kafka clients", before=ACTIVATE)
    # Partitions arrive in any order.
    manual.run("gRPC", cluster, before=f'{ACTIVATE}; set -o pipefail; python() {{ command python "$@" | sort -n; }}')


@follows("grpc.md", "Set up the examples", "Generate the stubs", "Produce records", "Run a consumer group",
         "Exactly-once processing")
def test_a_consumer_group_over_grpc(manual, start):
    cluster = start()

    def shares():
        return sorted(len(it["partitions"].get("orders", [])) for it in group(cluster, "billing")["members"])

    (manual.directory / ".venv").symlink_to(sys.prefix)
    manual.run("Set up the examples", cluster, {"CLONE": ROOT})
    manual.run_sections(cluster, "Generate the stubs", "Produce records", before=ACTIVATE)
    stop_first = leave_running(manual, "Run a consumer group", cluster)
    leave_running(manual, "Run a consumer group", cluster)
    wait_for("the commit", lambda: any(it["committed"] for it in group(cluster, "billing")["partitions"]))
    wait_for("the rebalance", lambda: shares() == [1, 2], detail=shares)
    manual.run("Run a consumer group", cluster, varies=[r"ottla-subscriber\S+", r"grpc-python/\S+", r"(?m)(?<=127.0.0.1  )[12]$"])
    stop_first()
    wait_for("one member with all partitions", lambda: shares() == [3], detail=shares)
    leave_running(manual, "Exactly-once processing", cluster)
    wait_for("the copier", lambda: "copier" in cluster.run("group", "list"))
    manual.run("Exactly-once processing", cluster)


@follows("delivery.md")
def test_transactions(manual, start):
    cluster = start()
    manual.run_sections(cluster, "Write a transaction from a shell", "Read only committed records")
    cluster.transactions_end()
    hanging = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "import-2"})
    hanging.init_transactions(60)
    hanging.begin_transaction()
    hanging.produce("payments", "4")
    assert hanging.flush(60) == 0
    producer_and_coordinator = r"(?m)(?<=  )\d+(?= |$)"
    manual.run_sections(cluster, varies=[DURATION, producer_and_coordinator])


@follows("groups.md")
def test_consumer_groups(manual, start):
    manual.run_sections(start(), varies=[r"ottla/\S+", DURATION])


@follows("share-groups.md")
def test_workers_dead_letters_and_redrive(manual, start):
    cluster = start(nodes=1)
    manual.run_sections(cluster, "Run a worker", "Set up a dead-letter topic", "Read dead letters", "Redrive dead letters",
                        varies=[REPLICAS])
    manual.run_sections(cluster, "Workers over gRPC", varies=[r"\d{13}", REPLICAS])
    wait_for("no lag", lambda: group(cluster, "workers")["partitions"][0]["lag"] == 0)
    manual.run_sections(cluster, varies=[r"epoch \d+"])
    assert "Total: 0 dead letters" in cluster.run("group", "redrive", "workers")


@follows("topics.md")
def test_topics(manual, start):
    leader_epoch_and_replicas = r"\d +\d+ +\d,\d,\d +\d,\d,\d"
    manual.run_sections(start(), varies=[leader_epoch_and_replicas])


@follows("schema-registry.md")
def test_schemas(manual, start):
    cluster = start(nodes=1)
    manual.run_sections(cluster, "Register a schema", "List schemas", "Produce and consume records as JSON", varies=[REPLICAS])
    manual.run("Change a schema", cluster, status=3)
    manual.run_sections(cluster, "Change a schema", "Compatibility")
    for status in 0, 0, 0, 1:
        manual.run("Validate records", cluster, status=status, varies=[r"ottla/\S+"])
    manual.run("Delete a schema", cluster)

    secured = start("--secure", nodes=1)
    manual.run("ACLs on subjects", secured)
    manual.run_sections(secured, placeholders={"registry:8081": cluster.nodes[0]["client"]})
