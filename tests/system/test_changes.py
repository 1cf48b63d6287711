"""What commands that change a running cluster say, and with which exit code: what is not there is
not found, what is done already is not done again, and what was changed for a while is changed back."""

import json
import subprocess

import pytest
from harness import fail, wait_for

pytestmark = pytest.mark.shape("--nodes", "4")

NOT_FOUND = 4
PARTLY = 7
LIMIT = "leader.replication.throttled.rate"


def expect(cluster, code, part, *arguments):
    """Runs a command that must end with this code and say this. Gives its standard output."""
    done = subprocess.run(cluster.command(*arguments), capture_output=True, text=True, timeout=60)
    if done.returncode != code or part not in done.stderr + done.stdout:
        fail(f"ottla {' '.join(arguments)} ended with {done.returncode} instead of {code}, or did "
             f"not say '{part}': {done.stderr}{done.stdout}")
    return done.stdout


def test_refusals(cluster):
    one, two = cluster.nodes[:2]
    add = ("quorum", "add")
    expect(cluster, 1, f"the client port of broker {one['id']}", *add, "9", one["client"])
    expect(cluster, 1, f"the internal port of node {two['id']} is {two['internal']}", *add,
           str(two["id"]), two["client"])
    for command in (["quorum", "remove", "77"], ["quorum", "step-down", "--to", "77"],
                    ["cluster", "can-stop", "77"], ["broker", "drain", "77"],
                    ["partition", "reassign", "plan", "--without", "77"],
                    ["partition", "reassign", "cancel", "ghost-0"]):
        expect(cluster, NOT_FOUND, "77" if "77" in command else "ghost", *command)
    print("what is not there is not found", flush=True)


def limit(cluster):
    described = json.loads(cluster.run("cluster", "describe", "-o", "json"))
    limits = [it["value"] for it in described["configs"] if it["name"] == LIMIT and it["is_set"]]
    return limits[0] if limits else None


@pytest.mark.smoke
def test_moves(cluster):
    cluster.run("cluster", "alter", "--config", "balancer.enable=false")
    cluster.run("topic", "create", "everywhere", "--replication-factor", "4")
    plan = ("partition", "reassign", "plan", "--without", "4")
    stuck = expect(cluster, 0, "everywhere-0 must stay", *plan)
    if stuck:
        fail(f"a plan for what cannot move says: {stuck}")
    cluster.run("topic", "create", "orders", "--replica-assignment", "1:2,2:3")
    plan = cluster.data_dir / "plan.json"

    def apply(code, said, *options, to=(3, 2), topics=("orders",)):
        partitions = [{"topic": topic, "partition": 0, "replicas": list(to)} for topic in topics]
        plan.write_text(json.dumps({"version": 1, "partitions": partitions}))
        expect(cluster, code, said, "partition", "reassign", "apply", str(plan), *options)

    apply(0, "moving 1 partition", "--wait", "--bandwidth", "50MB")
    apply(0, "nothing has to move", "--bandwidth", "50MB")
    if limit(cluster):
        fail(f"{LIMIT} is still {limit(cluster)}")
    cluster.run("cluster", "alter", "--config", f"{LIMIT}=90000000")
    apply(PARTLY, "moving 1 partition", "--wait", "--bandwidth", "50MB", to=(1, 2),
          topics=("orders", "ghost"))
    if limit(cluster) != "90000000":
        fail(f"{LIMIT} was 90000000 before, and is {limit(cluster)}")
    status = ("partition", "reassign", "status", "--wait")
    expect(cluster, 0, "a limit is still set", *status)
    expect(cluster, 0, "the limit is removed", *status, "--remove-limit")
    if limit(cluster):
        fail(f"{LIMIT} was removed, and is {limit(cluster)}")
    print("partitions that are there do not move, and a limit ends with the moves", flush=True)


def test_reset_is_audited(cluster):
    """Who sets a group's offsets from outside is in the audit log of its coordinator."""
    cluster.run("topic", "create", "orders", "--replica-assignment", "1:2,2:3")
    read = ("consume", "orders", "--group", "billing", "--from-beginning", "--max-messages", "1")
    cluster.produce("orders", ["1"])
    cluster.run(*read)
    cluster.run("group", "reset", "billing", "--to", "start", "--execute")
    logs = [cluster.data_dir / f"node-{node['id']}" / "node.log" for node in cluster.nodes]
    wait_for("an audit log names the reset of a group",
             lambda: any("group billing: offsets were set" in log.read_text() for log in logs), 10)
