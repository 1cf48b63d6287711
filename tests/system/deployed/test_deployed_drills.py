"""`ottla drill … --bootstrap` on a deployment with a Kafka application, which must lose nothing."""

import json
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from deployed.deployment import BOOTSTRAP, BROKERS, RACKS, Deployment
from harness import run, wait_for
from plugin import kept_on_failure

# A drill stops when a node fails, as one does on a machine that is overloaded.
pytestmark = pytest.mark.alone
DEGRADING = ["slow-disk", "hung-disk", "slow-link"]
DRILLS = ["controller", "broker", "pause", "isolate", "rack", *DEGRADING]
CRASH = 75
FAST = ("--yes", "--rate", 600)


@pytest.fixture(scope="module")
def deployment(request, ottla):
    with kept_on_failure(request) as directory, Deployment() as it:
        it.start(ottla, directory)
        it.run("cluster", "alter", "--config", "degraded.node.probation.ms=1000")
        it.run("topic", "create", "orders", "--partitions", 6)
        it.run("acl", "add", "--allow", "User:app", "--operation", "all", "--topic", "orders", "--group", "billing")
        # As in docs/drills.md.
        it.run("user", "add", "ops", input="a long password\n")
        it.run("acl", "add", "--allow", "User:ops", "--operation", "alter", "--cluster")
        it.run("acl", "add", "--allow", "User:ops", "--operation", "all", "--topic-prefix", "ottla-drill-")
        it.run("acl", "add", "--allow", "User:ops", "--operation", "describe", "--topic", "*", "--group", "*")
        (it.certs / "ops/password").write_text("a long password\n")
        (it.certs / "ops/client.toml").write_text('user = "ops"\npassword_file = "password"\nauthorities = "ca.crt"\n')
        command = it.inside(it.clients, sys.executable, Path(__file__).with_name("application.py"), BOOTSTRAP,
                            it.certs / "app")
        application = it.spawn(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert application.stdout.readline() == "reading\n"
        yield it
        print(f"the application has read all {int(application.communicate(timeout=300)[0])} records")
        assert application.returncode == 0


@pytest.fixture
def cluster(deployment):
    deployment.ready_for_a_drill()
    for node in deployment.nodes.values():
        node.exit_codes.clear()
    return deployment


def crashes(cluster):
    return sorted(node for node, it in cluster.nodes.items() for code in it.exit_codes if code == CRASH)


def drill_topics(cluster):
    return [it["name"] for it in cluster.json("topic", "list") if it["name"].startswith("ottla-drill-")]


def check_drill(cluster, drill, times, *options):
    # A password and a certificate take turns.
    user = ("ops", "admin")[DRILLS.index(drill) % 2]
    html, file = cluster.directory / f"{drill}.html", cluster.directory / f"{drill}.json"
    print(run(*cluster.command("drill", drill, *FAST, "--times", times, "--report", html, "--report", file,
                               *options, user=user)))
    report = json.loads(file.read_text())
    audit, rounds = report["audit"], report["rounds"]
    assert audit["lost"] == 0 < audit["acknowledged"] <= audit["read"]
    assert (len(rounds), report["stopped"], report["user"]) == (times, None, f"User:{user}")
    victims = sorted(node for it in rounds for node in it["victims"])
    assert crashes(cluster) == ([] if drill in ("pause", "isolate", *DEGRADING) else victims)
    for it in rounds:
        assert it["detected_ms"] <= it["elected_ms"] <= it["healthy_ms"]
        assert (it["affected_partitions"] > 0) == (drill != "controller")
        assert [RACKS[node] for node in it["victims"]] == [RACKS[it["victims"][0]]] * (2 if drill == "rack" else 1)
        assert ("direct_writes" in it) == (drill in ("pause", "isolate", *DEGRADING))
    assert all(any(report["latency"][protocol]) for protocol in ("grpc", "kafka"))
    [shop] = [it for it in report["clients"] if it["client_id"] == "shop"]
    assert shop["disconnects"] > 0 or drill not in ("broker", "rack")
    assert [it["group"] for it in report["groups"] if it["lag_peak"] is not None] == ["billing"]
    assert 0 < report["achieved_rate"] <= 660
    logs = [line for node in cluster.nodes for line in cluster.log(node).read_text().splitlines()]
    assert not [line for line in logs if "denied" in line and "User:ops" in line and "describe-configs" in line]
    assert "Passed." in html.read_text() and not drill_topics(cluster)
    name = report["drill_id"]
    assert name in cluster.log(victims[0]).read_text(), "the victim's audit log names the drill"
    history = [it for it in cluster.run("metadata", "history", "--limit", 10_000).splitlines() if f"drill {name}" in it]
    assert len(history) == times + 2, history


@pytest.mark.parametrize("drill", DRILLS)
def test_drill(cluster, drill):
    check_drill(cluster, drill, 2 if drill == "broker" else 1, *["--duration", 10] * (drill in DEGRADING))


@pytest.mark.long("drills")
@pytest.mark.parametrize("drill", DRILLS)
def test_drill_ten_times(cluster, drill):
    check_drill(cluster, drill, 10, *["--slo-ms", 300] * (drill == "controller"))


def refusal(cluster, *arguments, user="admin"):
    done = cluster.attempt("drill", *arguments, user=user)
    assert done.returncode in (1, 2) and not crashes(cluster) and not drill_topics(cluster), done
    return done.stderr


def test_refusals_change_nothing(cluster):
    assert "User:app may not alter the cluster" in refusal(cluster, "broker", "--yes", user="app")
    unconfirmed = refusal(cluster, "broker")
    assert "plan for the cluster" in unconfirmed and "--yes" in unconfirmed
    assert "only on clusters of `ottla dev`" in refusal(cluster, "all-nodes", "--yes")
    assert "cannot write" in refusal(cluster, "broker", "--yes", "--report", cluster.directory / "no/report.html")
    cluster.run("topic", "create", "single", "--replication-factor", 1, "--partitions", 3)
    assert "would cost min.insync.replicas" in refusal(cluster, "broker", "--yes")
    cluster.run("topic", "delete", "single")

    node = BROKERS[0]
    cluster.nodes[node].kill(hold=True)
    assert "degraded" in refusal(cluster, "controller", "--yes")
    cluster.configure(node, allows_drills=False)
    cluster.nodes[node].is_held = False
    cluster.ready_for_a_drill()
    for options in (["pause", "--node", node], ["broker"], ["rack", "--rack", RACKS[node]]):
        assert f"node {node} does not allow drills" in refusal(cluster, *options, "--yes")
    cluster.configure(node)
    cluster.nodes[node].kill()


def begin_pause(cluster, node, *options, user="admin"):
    """A drill whose victim is silent."""
    count = cluster.log(node).read_text().count("a drill injects a fault")
    command = cluster.command("drill", "pause", *FAST, "--node", node, "-o", "json", *options, user=user)
    drill = cluster.spawn(*command, stdout=subprocess.PIPE)
    wait_for("the fault", lambda: cluster.log(node).read_text().count("a drill injects a fault") > count)
    return drill


def test_the_cluster_heals_after_the_command_is_killed(cluster):
    begin_pause(cluster, BROKERS[1]).kill()
    assert "another drill is running" in cluster.attempt("drill", "controller", "--yes").stderr
    cluster.ready_for_a_drill()
    wait_for("the drill's topic is deleted", lambda: not drill_topics(cluster))
    assert "its lease expired" in cluster.run("metadata", "history", "--limit", 10_000)
    assert not any(it.exit_codes for it in cluster.nodes.values())


def test_a_drill_stops_when_another_node_fails(cluster):
    drill = begin_pause(cluster, BROKERS[1], "--times", 3)
    bystander = next(it for it in (1, 2) if it != cluster.json("quorum", "status")["leader_id"])
    cluster.nodes[bystander].kill()
    report = json.loads(drill.communicate(timeout=180)[0])
    assert drill.returncode == 3 and f"node {bystander} has" in report["stopped"], report["stopped"]
    assert len(report["rounds"]) == 1 and report["audit"]["lost"] == 0


def test_a_victim_that_restarts_during_its_pause_stops_the_drill(cluster):
    drill = begin_pause(cluster, BROKERS[1], "--times", 1)
    cluster.nodes[BROKERS[1]].kill()
    report = json.loads(drill.communicate(timeout=180)[0])
    assert drill.returncode == 3 and f"node {BROKERS[1]} has restarted" in report["stopped"], report["stopped"]


def test_an_interrupted_drill_is_audited_and_leaves_nothing(cluster):
    drill = begin_pause(cluster, BROKERS[1])
    drill.send_signal(signal.SIGINT)
    report = json.loads(drill.communicate(timeout=180)[0])
    assert drill.returncode == 3 and "interrupted" in report["stopped"], report["stopped"]
    assert len(report["rounds"]) == 1 and report["audit"]["acknowledged"] > 0 and not drill_topics(cluster)
    assert f"drill {report['drill_id']} ended" in cluster.run("metadata", "history")


def test_a_drill_that_cannot_be_audited_keeps_its_topic(cluster):
    drill = begin_pause(cluster, BROKERS[1], "--times", 1, user="ops")
    [topic] = drill_topics(cluster)
    cluster.run("acl", "add", "--deny", "User:ops", "--operation", "read", "--topic", topic)
    assert drill.wait(timeout=180) == 1
    assert drill_topics(cluster) == [topic]
    assert "604800000" in cluster.run("topic", "describe", topic, "-o", "json")
    cluster.run("topic", "delete", topic)
