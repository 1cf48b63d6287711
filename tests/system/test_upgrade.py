"""A running cluster of the latest release is upgraded node by node, goes back, is upgraded again, and
then raised to the newest feature level, all under load. If that is above the old version's, an old node
is refused afterwards. No record may be lost or doubled, and committed offsets and transactions survive.

A cluster that runs below feature level 4 is not upgraded node by node, and the attempt changes nothing."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from harness import TOPIC, Writer, audit_topic, fail, is_running, releases, stored, wait_for

RELEASE_0_3 = "da5b107"


class Coordinated:
    """Committed offsets, and committed, aborted and open transactions, carried from step to step."""

    def __init__(self, cluster):
        self.cluster, self.committed = cluster, []
        self.step, self.open = 0, None
        cluster.run("topic", "create", "ledger", "--partitions", "1")

    def read(self, *options):
        return self.cluster.run("consume", "ledger", "--from-beginning", *options).split()

    def begin(self, transactional_id):
        """A producer with one record in a transaction, which it commits at the end of its input."""
        value = f"{transactional_id}-{self.step}"
        command = self.cluster.command("produce", "ledger", "--transactional-id", transactional_id,
                                       "--transaction-timeout", "10m")
        producer = self.cluster.spawn(command, stdin=subprocess.PIPE, text=True)
        print(value, file=producer.stdin, flush=True)
        wait_for(f"{value} is written", lambda: value in self.read("--until-end"))
        return producer, value

    def commit(self, producer, value):
        producer.stdin.close()
        if producer.wait(timeout=90) != 0:
            fail(f"the commit of {value} ended with {producer.returncode}")
        self.committed.append(value)

    def expect_committed(self):
        if (read := self.read("--until-end", "--read-committed")) != self.committed:
            fail(f"committed {self.committed}, but read {read}")

    def check(self):
        """Checks what earlier steps left, and leaves the same for the next."""
        if self.open:
            self.expect_committed()
            self.commit(*self.open)
        self.begin("aborted")[0].kill()
        self.cluster.run("txn", "abort", "aborted")
        self.commit(*self.begin("committed"))
        self.cluster.transactions_end()
        self.expect_committed()
        read = self.read("--group", "reader", "--read-committed", "--max-messages", "1",
                         "--timeout", "30s")
        if read != [self.committed[self.step]]:
            fail(f"the group continues with {read}, not with {self.committed[self.step]}")
        self.open = self.begin("open")
        self.step += 1


def roll(cluster, program):
    """Restarts each node with this program, once the others can do without it."""
    for node in cluster.nodes:
        cluster.stop_node(node["id"])
        cluster.restart(node, program)
        cluster.healthy()


def refusal(cluster, node, program):
    """Starts a stopped node with the old program. Returns why it cannot take part any more."""
    log = cluster.data_dir / f"restarted-{node['id']}.log"
    before = log.stat().st_size
    process = cluster.restart(node, program)

    def said():
        return log.read_text()[before:]

    reason = re.compile("written by a newer version|feature level")
    wait_for("the old node is refused with a clear error", lambda: reason.search(said()), 30,
             detail=lambda: said()[-1500:])
    if is_running(process.pid):
        cluster.kill(node["id"])
    return reason.search(said())[0]


def check_refusals(cluster, node, program):
    """The old program changes nothing. If no newer checkpoint stops it, the controllers do."""
    cluster.stop_node(node["id"])
    refusal(cluster, node, program)
    data_dir = Path(node["data_dir"])
    own = data_dir.rename(data_dir.with_name("set-aside"))
    assert refusal(cluster, node, program) == "feature level"
    shutil.rmtree(data_dir)
    own.rename(data_dir)


def upgrade(cluster, option):
    return json.loads(cluster.run("cluster", "upgrade", option, "-o", "json"))


def feature_level(start_cluster, program):
    """The level at which a new cluster of this program begins."""
    cluster = start_cluster("--nodes", "1", program=program)
    level = releases.feature_level(cluster)
    cluster.stop()
    return level


def test_upgrade(start_cluster, ottla, pytestconfig):
    new, old = str(ottla), releases.program(pytestconfig)
    level, newest = feature_level(start_cluster, old), feature_level(start_cluster, new)
    cluster = start_cluster("--nodes", "3", program=old)
    cluster.ottla = new
    cluster.run("topic", "create", TOPIC, "--partitions", "12", "--replication-factor", "3")
    writer = Writer(cluster)
    coordinated = Coordinated(cluster)

    def check(state):
        writer.wait_for_more(1_000)
        coordinated.check()
        print(state, flush=True)

    check(f"the old version runs at feature level {level}")
    for program, name in [(new, "new"), (old, "old"), (new, "new")]:
        roll(cluster, program)
        check(f"every node runs the {name} version")
    planned, done = upgrade(cluster, "--dry-run"), upgrade(cluster, "--yes")
    if planned["upgraded"] or done["upgraded"] != (level < newest) \
            or (done["level_before"], done["level"]) != (level, newest):
        fail(f"from feature level {level} to {newest}: planned {planned}, done {done}")
    check(f"the feature level is {newest}")
    if level < newest:
        node = cluster.nodes[0]
        check_refusals(cluster, node, old)
        cluster.restart(node)
        cluster.healthy()
    # The coordinators load what both versions wrote. At the same level, the way back stays open.
    roll(cluster, new if level < newest else old)
    check("every node has restarted")
    sent = writer.stop()
    audit_topic(cluster, sent)
    print(f"{sent} records audited")


@pytest.fixture
def at_level_3(start_cluster, directory, pytestconfig):
    """Three nodes of the latest release, whose upgrade from 0.3 was never finished."""
    archive = stored.folder_of_all(pytestconfig, start_cluster) / RELEASE_0_3 / "clean.tar.zst"
    cluster = start_cluster("--nodes", "3", program=releases.program(pytestconfig),
                            data_dir=stored.unpack(archive, directory))
    assert releases.feature_level(cluster) == 3
    return cluster


def restart_as(cluster, node, program, *roles):
    """Starts a stopped node with these roles. Its file names it as a controller only if it is one."""
    config = Path(node["config"])
    text = node.setdefault("first_config", config.read_text())
    text = text.replace('roles = ["controller", "broker"]', f"roles = {json.dumps(roles)}")
    if "controller" not in roles:
        text = text.replace(f'[[controllers]]\nid = {node["id"]}\naddress = "{node["internal"]}"\n', "")
    config.write_text(text)
    return cluster.restart(node, program)


def assert_refused_for_level_3(cluster, node, process):
    assert process.wait(60) == 1
    log = (cluster.data_dir / f"restarted-{node['id']}.log").read_text()
    assert "runs at feature level 3" in log.splitlines()[-1], log


@pytest.mark.parametrize("role", ["broker", "controller"])
def test_a_cluster_that_runs_at_level_3_is_refused_at_the_first_node(at_level_3, ottla, role):
    cluster, node = at_level_3, at_level_3.nodes[0]
    before = stored.read(cluster, "settings")
    cluster.stop_node(node["id"])
    assert_refused_for_level_3(cluster, node, restart_as(cluster, node, ottla, role))
    restart_as(cluster, node, None, "controller", "broker")
    cluster.healthy()
    assert upgrade(cluster, "--yes")["level_before"] == 3
    roll(cluster, ottla)
    assert stored.read(cluster, "settings") == before


def test_new_controllers_do_not_raise_the_level_under_a_broker_that_still_runs(at_level_3, ottla):
    cluster, (*controllers, broker) = at_level_3, at_level_3.nodes
    cluster.stop_node(broker["id"])
    # The stored data may bring the log of an earlier start.
    log = cluster.data_dir / "restarted-3.log"
    log.unlink(missing_ok=True)
    old_broker = restart_as(cluster, broker, None, "broker")
    wait_for("the broker registers", lambda: "registered" in log.read_text())
    for node in controllers:
        cluster.kill(node["id"])
    processes = [restart_as(cluster, node, ottla, "controller") for node in controllers]
    ended = wait_for("a controller ends", lambda: [pair for pair in zip(controllers, processes) if pair[1].poll()])
    assert_refused_for_level_3(cluster, *ended[0])
    for process in [*processes, old_broker]:
        process.kill()
        process.wait()
    for node in [*controllers, broker]:
        restart_as(cluster, node, None, "controller", "broker")
    cluster.healthy()
    assert releases.feature_level(cluster) == 3
