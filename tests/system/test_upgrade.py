"""A running cluster of a released version is upgraded node by node, goes back, is upgraded again, and
then raised to the newest feature level, all under load. If that is above the old version's, an old node
is refused afterwards. No record may be lost or doubled, and committed offsets and transactions survive."""

import json
import subprocess

from harness import TOPIC, Writer, audit_topic, fail, is_running, releases, wait_for
from stubs.calls import Log, refusal

# The feature level that brought groups, transactions and quotas.
LEVEL_0_2 = 2
# The feature level that brought producers and groups for generated stubs.
LEVEL_0_4 = 4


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


def refused(cluster, node, program):
    """The old program must say why it cannot take part any more, and change nothing."""
    cluster.stop_node(node["id"])
    log = cluster.data_dir / f"restarted-{node['id']}.log"
    before = log.stat().st_size
    process = cluster.restart(node, program)

    def said():
        return log.read_text()[before:]

    wait_for("the old node is refused with a clear error",
             lambda: "version" in said() and "feature level" in said(), 30, detail=lambda: said()[-1500:])
    if is_running(process.pid):
        cluster.kill(node["id"])
    return next(line for line in said().splitlines() if "feature level" in line)


def upgrade(cluster, option):
    return json.loads(cluster.run("cluster", "upgrade", option, "-o", "json"))


def feature_level(start_cluster, program):
    """The level at which a new cluster of this program begins."""
    cluster = start_cluster("--nodes", "1", program=program)
    level = releases.feature_level(cluster)
    cluster.stop()
    return level


def pytest_generate_tests(metafunc):
    metafunc.parametrize("release", releases.names(metafunc.config))


def test_upgrade(start_cluster, ottla, release, pytestconfig):
    new, old = str(ottla), releases.program(pytestconfig, release)
    level, newest = feature_level(start_cluster, old), feature_level(start_cluster, new)
    cluster = start_cluster("--nodes", "3", program=old)
    cluster.ottla = new
    cluster.run("topic", "create", TOPIC, "--partitions", "12", "--replication-factor", "3")
    writer = Writer(cluster)
    coordinated = Coordinated(cluster) if level >= LEVEL_0_2 else None

    def check(state):
        writer.wait_for_more(1_000)
        if coordinated:
            coordinated.check()
        print(state, flush=True)

    check(f"the old version runs at feature level {level}")
    for program, name in [(new, "new"), (old, "old"), (new, "new")]:
        roll(cluster, program)
        check(f"every node runs the {name} version")
    if level < LEVEL_0_2:
        command = cluster.command("quota", "set", "--user", "bob", "--producer-byte-rate", "1MB")
        early = subprocess.run(command, capture_output=True, text=True)
        if early.returncode == 0 or "upgrade" not in early.stderr:
            fail(f"a quota does not wait for the upgrade: {early.stderr}")
    if level < LEVEL_0_4:
        log = Log(cluster.with_role("broker")[0]["client"])
        for call, fields in (log.CreateProducer, {}), (log.Subscribe, {"topic": TOPIC, "group": "early"}):
            assert "feature level 4" in refusal(call, **fields)
    planned, done = upgrade(cluster, "--dry-run"), upgrade(cluster, "--yes")
    if planned["upgraded"] or done["upgraded"] != (level < newest) \
            or (done["level_before"], done["level"]) != (level, newest):
        fail(f"from feature level {level} to {newest}: planned {planned}, done {done}")
    coordinated = coordinated or Coordinated(cluster)
    check(f"the feature level is {newest}")
    if level < newest:
        node = cluster.nodes[0]
        print(refused(cluster, node, old))
        cluster.restart(node)
        cluster.healthy()
    # The coordinators load what both versions wrote. At the same level, the way back stays open.
    roll(cluster, new if level < newest else old)
    check("every node has restarted")
    sent = writer.stop()
    audit_topic(cluster, sent)
    print(f"{sent} records audited")
