"""A beginner's tutorial, typed with Apache Kafka's own tools and with those of Ottla, against the same
cluster: both print the same and end with the same codes."""

import functools
import itertools
import json
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import peers
import pytest
from harness import TARGET, fail, wait_for

pytestmark = pytest.mark.long("kafka-tools")

SECONDS_MAX = 60

CLASSES = {
    "kafka-topics": "org.apache.kafka.tools.TopicCommand",
    "kafka-console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "kafka-console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "kafka-console-share-consumer": "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
    "kafka-share-groups": "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
    "kafka-configs": "org.apache.kafka.tools.ConfigCommand",
    "kafka-acls": "org.apache.kafka.tools.AclCommand",
    "kafka-get-offsets": "org.apache.kafka.tools.GetOffsetShell",
    "kafka-consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-metadata-quorum": "org.apache.kafka.tools.MetadataQuorumCommand",
    "kafka-reassign-partitions": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    "kafka-leader-election": "org.apache.kafka.tools.LeaderElectionCommand",
}
# Settings for short runs.
JAVA = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
# As in Kafka's scripts, logs go to standard error.
LOGGING = """<Configuration><Appenders><Console name="err" target="SYSTEM_ERR"><PatternLayout/></Console>
</Appenders><Loggers><Root level="WARN"><AppenderRef ref="err"/></Root></Loggers></Configuration>"""

ALL_PARTS = " ".join(f"--formatter-property print.{part}=true"
                     for part in ("timestamp", "partition", "offset", "headers", "key"))

ALLOW_ME = "--allow-principal User:ANONYMOUS"

# The files that flags name.
FILES = {
    "topics.json": {"topics": [{"topic": "test_2"}]},
    "plan.json": {"partitions": [{"topic": "test_2", "partition": 0, "replicas": [2, 1]},
                                 {"topic": "test_2", "partition": 1, "replicas": [3]}]},
    "unknown.json": {"partitions": [{"topic": "test_2", "partition": 9, "replicas": [1]}]},
    "elections.json": {"partitions": [{"topic": "test-topic", "partition": 0}]},
}
PLAN = "--reassignment-json-file plan.json"

# The tutorial: a tool, its flags and what is typed. `LOOK` changes nothing.
LOOK, CHANGE = "look", "change"
TUTORIAL = [
    (CHANGE, "kafka-topics", "--create --topic test-topic", ""),
    (CHANGE, "kafka-topics", "--create --topic test_2 --partitions 3 --replication-factor 3 "
                             "--config retention.ms=86400000", ""),
    (LOOK, "kafka-topics", "--list", ""),
    (LOOK, "kafka-topics", "--describe --topic test.*", ""),
    (CHANGE, "kafka-topics", "--create --topic test-topic", ""),
    (CHANGE, "kafka-topics", "--create --topic wrong/name", ""),
    (CHANGE, "kafka-topics", "--create --topic large --replication-factor 7", ""),
    (LOOK, "kafka-topics", "--describe --topic unknown", ""),
    (CHANGE, "kafka-console-producer", "--topic test-topic", "one\ntwo\nthree\nfour\n"),
    (CHANGE, "kafka-console-producer",
     "--topic test-topic --reader-property parse.key=true --reader-property key.separator=:",
     "k1:five\nk2:six\n"),
    (LOOK, "kafka-console-consumer",
     "--topic test-topic --partition 0 --from-beginning --max-messages 6", ""),
    (LOOK, "kafka-console-consumer",
     "--topic test-topic --partition 0 --offset 4 --max-messages 2", ""),
    (LOOK, "kafka-console-consumer",
     f"--topic test-topic --partition 0 --offset 3 --max-messages 3 {ALL_PARTS}", ""),
    (LOOK, "kafka-get-offsets", "--topic test-topic", ""),
    (LOOK, "kafka-get-offsets", "--time earliest", ""),
    (LOOK, "kafka-consumer-groups", "--list", ""),
    (LOOK, "kafka-consumer-groups", "--describe --group readers", ""),
    (CHANGE, "kafka-consumer-groups",
     "--reset-offsets --group readers --topic test-topic --to-offset 2 --execute", ""),
    (LOOK, "kafka-consumer-groups", "--list", ""),
    (LOOK, "kafka-consumer-groups", "--list --state --type classic", ""),
    (LOOK, "kafka-consumer-groups", "--list --state stable", ""),
    (LOOK, "kafka-consumer-groups", "--list --state busy", ""),
    (LOOK, "kafka-consumer-groups", "--describe --group readers", ""),
    (LOOK, "kafka-consumer-groups", "--describe --all-groups --offsets --verbose", ""),
    (LOOK, "kafka-consumer-groups", "--describe --group readers --members", ""),
    (LOOK, "kafka-consumer-groups", "--describe --group readers --state", ""),
    (LOOK, "kafka-consumer-groups", "--describe --group readers --state --verbose", ""),
    (LOOK, "kafka-consumer-groups", "--reset-offsets --group readers --all-topics --to-latest", ""),
    (LOOK, "kafka-consumer-groups",
     "--reset-offsets --group readers --topic test-topic:0 --shift-by -9 --export --dry-run", ""),
    (LOOK, "kafka-consumer-groups",
     "--reset-offsets --all-groups --topic test-topic --by-duration PT0S --export --dry-run", ""),
    (LOOK, "kafka-consumer-groups",
     "--reset-offsets --group readers --topic test-topic --to-datetime 2020-01-31T12:00:00.000", ""),
    (LOOK, "kafka-consumer-groups",
     "--reset-offsets --group readers --topic unknown --to-earliest --execute", ""),
    (LOOK, "kafka-consumer-groups",
     "--reset-offsets --group readers --topic test-topic:7 --to-earliest --execute", ""),
    (LOOK, "kafka-consumer-groups",
     "--reset-offsets --group new --topic test-topic --shift-by 1 --execute", ""),
    (LOOK, "kafka-consumer-groups", "--reset-offsets --group readers --to-earliest", ""),
    (CHANGE, "kafka-consumer-groups",
     "--delete-offsets --group readers --topic test-topic --topic unknown", ""),
    (CHANGE, "kafka-consumer-groups", "--delete-offsets --group readers --topic test-topic:0", ""),
    (CHANGE, "kafka-consumer-groups",
     "--reset-offsets --group readers --topic test-topic --to-current --execute", ""),
    (CHANGE, "kafka-consumer-groups", "--delete --group readers --group unknown", ""),
    (CHANGE, "kafka-consumer-groups", "--delete --group readers", ""),
    (CHANGE, "kafka-configs",
     "--alter --entity-type topics --entity-name test-topic "
     "--add-config retention.ms=3600000,cleanup.policy=[compact,delete]", ""),
    (LOOK, "kafka-configs", "--describe --entity-type topics --entity-name test-topic", ""),
    (CHANGE, "kafka-configs", "--alter --topic test-topic --delete-config retention.ms", ""),
    (LOOK, "kafka-configs", "--describe --topic test-topic --all", ""),
    (LOOK, "kafka-configs", "--describe --topic unknown", ""),
    (CHANGE, "kafka-configs", "--alter --broker-defaults --add-config log.retention.ms=999999999", ""),
    (LOOK, "kafka-configs", "--describe --broker-defaults", ""),
    (CHANGE, "kafka-configs", "--alter --group g --add-config consumer.session.timeout.ms=50000", ""),
    (LOOK, "kafka-configs", "--describe --group g", ""),
    (CHANGE, "kafka-topics", "--alter --topic test-topic --partitions 2", ""),
    (CHANGE, "kafka-topics", "--alter --topic test-topic --partitions 1", ""),
    (CHANGE, "kafka-configs", "--alter --entity-type users --entity-name bob "
                              "--add-config producer_byte_rate=1024", ""),
    (CHANGE, "kafka-configs", "--alter --entity-type users --entity-name bob --entity-type clients "
                              "--entity-default --add-config consumer_byte_rate=20000000", ""),
    (CHANGE, "kafka-configs", "--alter --user bob --add-config "
                              "SCRAM-SHA-256=[iterations=8192,password=secret]", ""),
    (CHANGE, "kafka-configs", "--alter --ip-defaults --add-config connection_creation_rate=9", ""),
    (LOOK, "kafka-configs", "--describe --entity-type users", ""),
    (LOOK, "kafka-configs", "--describe --user bob", ""),
    (LOOK, "kafka-configs", "--describe --user bob --client-defaults", ""),
    (LOOK, "kafka-configs", "--describe --entity-type users --entity-type clients", ""),
    (LOOK, "kafka-configs", "--describe --entity-type ips", ""),
    (CHANGE, "kafka-configs", "--alter --user bob --delete-config producer_byte_rate", ""),
    (CHANGE, "kafka-configs", "--alter --user bob --delete-config producer_byte_rate", ""),
    (CHANGE, "kafka-configs", "--alter --user bob --client-defaults "
                              "--delete-config consumer_byte_rate", ""),
    (CHANGE, "kafka-configs", "--alter --user bob --delete-config SCRAM-SHA-256", ""),
    (CHANGE, "kafka-configs", "--alter --ip-defaults --delete-config connection_creation_rate", ""),
    (LOOK, "kafka-reassign-partitions",
     "--generate --topics-to-move-json-file topics.json --broker-list 1,2,3", ""),
    (LOOK, "kafka-reassign-partitions",
     "--generate --topics-to-move-json-file topics.json --broker-list 1,2,1", ""),
    (CHANGE, "kafka-reassign-partitions", f"--execute {PLAN} --throttle 50000000", ""),
    (CHANGE, "kafka-reassign-partitions", "--list", ""),
    (CHANGE, "kafka-reassign-partitions", f"--verify {PLAN} --preserve-throttles", ""),
    (CHANGE, "kafka-reassign-partitions", f"--verify {PLAN}", ""),
    (CHANGE, "kafka-reassign-partitions", f"--cancel {PLAN}", ""),
    (LOOK, "kafka-reassign-partitions", f"--execute {PLAN} --disallow-replication-factor-change", ""),
    (LOOK, "kafka-reassign-partitions", "--execute --reassignment-json-file unknown.json", ""),
    (LOOK, "kafka-reassign-partitions", "--execute --reassignment-json-file topics.json", ""),
    (LOOK, "kafka-leader-election", "--election-type preferred --path-to-json-file elections.json", ""),
    (LOOK, "kafka-leader-election", "--election-type unclean --topic test-topic --partition 0", ""),
    (LOOK, "kafka-leader-election", "--election-type unclean --all-topic-partitions", ""),
    (LOOK, "kafka-leader-election", "--election-type preferred --topic unknown --partition 0", ""),
    # The first rule must leave the cluster to whoever makes it.
    (CHANGE, "kafka-acls", f"--add {ALLOW_ME} --cluster", ""),
    (CHANGE, "kafka-acls", f"--add {ALLOW_ME} --topic * --group *", ""),
    (CHANGE, "kafka-acls", "--add --allow-principal User:bob --producer --topic t- "
                           "--resource-pattern-type prefixed", ""),
    (CHANGE, "kafka-acls", "--add --allow-principal User:bob --consumer --topic t --group g", ""),
    (CHANGE, "kafka-acls", "--add --deny-principal User:eve --deny-host 192.0.2.1 "
                           "--operation DescribeConfigs --topic t", ""),
    (LOOK, "kafka-acls", "--list", ""),
    (LOOK, "kafka-acls", "--list --topic t", ""),
    (LOOK, "kafka-acls", "--list --topic t-1 --resource-pattern-type match", ""),
    (LOOK, "kafka-acls", "--list --principal User:bob --principal User:nobody", ""),
    (CHANGE, "kafka-acls", "--remove --topic t --group g --force", ""),
    (CHANGE, "kafka-acls", "--remove --topic t- --resource-pattern-type prefixed --force", ""),
    (CHANGE, "kafka-acls", "--remove --topic * --group * --force", ""),
    (CHANGE, "kafka-acls", f"--remove {ALLOW_ME} --operation All --cluster --force", ""),
    (LOOK, "kafka-acls", "--list", ""),
    (LOOK, "kafka-topics", "--describe --exclude-internal", ""),
    (LOOK, "kafka-metadata-quorum", "describe --status", ""),
    (CHANGE, "kafka-topics", "--delete --topic test-topic", ""),
    (CHANGE, "kafka-topics", "--delete --topic test-topic", ""),
    (CHANGE, "kafka-topics", "--delete --topic test_2", ""),
    (LOOK, "kafka-topics", "--list", ""),
    (CHANGE, "kafka-configs", "--alter --broker-defaults --delete-config log.retention.ms", ""),
]

TAKE = ("kafka-console-share-consumer",
        ("--topic jobs --group workers --formatter-property print.delivery=true "
         "--command-property share.acquire.mode=record_limit --command-property max.poll.records=1"))
RESET = "--reset-offsets --group workers"
SHARE_TUTORIAL = [
    (LOOK, "kafka-share-groups", "--list", ""),
    (LOOK, "kafka-share-groups", "--describe --group workers", ""),
    (LOOK, "kafka-share-groups", f"{RESET} --topic jobs --to-earliest", ""),
    (LOOK, "kafka-share-groups", f"{RESET} --topic jobs --to-current --dry-run", ""),
    (LOOK, "kafka-share-groups", f"{RESET} --topic unknown --to-latest --execute", ""),
    (CHANGE, "kafka-share-groups", f"{RESET} --topic jobs --to-offset 3 --execute", ""),
    (CHANGE, TAKE[0], f"{TAKE[1]} --max-messages 1 --reject", ""),
    (CHANGE, "kafka-share-groups", f"{RESET} --all-topics --to-earliest --execute", ""),
    (LOOK, "kafka-share-groups", "--describe --group workers", ""),
    (CHANGE, TAKE[0], f"{TAKE[1]} --max-messages 4 {ALL_PARTS}", ""),
    (CHANGE, TAKE[0], f"{TAKE[1]} --timeout-ms 1000", ""),
    (LOOK, TAKE[0], f"{TAKE[1]} --reject --release", ""),
    (LOOK, "kafka-share-groups", "--list --state", ""),
    (LOOK, "kafka-share-groups", "--list --state stable,dead", ""),
    (LOOK, "kafka-share-groups", "--list --state assigning", ""),
    (LOOK, "kafka-consumer-groups", "--list --type", ""),
    (LOOK, "kafka-consumer-groups", "--describe --group workers", ""),
    (LOOK, "kafka-share-groups", "--describe --all-groups --offsets --verbose", ""),
    (LOOK, "kafka-share-groups", "--describe --group workers --members", ""),
    (LOOK, "kafka-share-groups", "--describe --group workers --state", ""),
    (LOOK, "kafka-share-groups", f"{RESET} --topic jobs:0 --to-offset 99 --dry-run --export", ""),
    (LOOK, "kafka-share-groups", f"{RESET} --all-topics --to-datetime 2020-01-31T12:00:00.000 --dry-run", ""),
    (CHANGE, "kafka-share-groups", "--delete-offsets --group unknown --topic jobs", ""),
    (CHANGE, "kafka-share-groups", "--delete-offsets --group workers --topic jobs --topic unknown", ""),
    (LOOK, "kafka-share-groups", "--describe --group workers", ""),
    (LOOK, "kafka-share-groups", f"{RESET} --all-topics --to-latest --dry-run", ""),
    (CHANGE, "kafka-share-groups", "--delete --group workers --group unknown", ""),
]

# The differences that are allowed: text of a tool's output that is left out on both sides, and why.
DIFFERENCES = [
    ("kafka-metadata-quorum", r"(?<=MaxFollowerLagTimeMs:) .*",
     "it changes from one moment to the next"),
    ("kafka-reassign-partitions", r"(?<=reassignment configuration\n).*",
     "the proposal is one of many that are as good"),
    ("kafka-reassign-partitions", r"\n(org\.apache|java)\..*(\n\t.*|\nCaused by.*)*\n(?=\n)",
     "errors have no stack trace"),
    ("kafka-reassign-partitions", r"\borg\.apache\.kafka\.common\.errors\.\w+: ",
     "errors do not name classes of Java"),
    ("kafka-leader-election", r"\borg\.apache\.kafka\.common\.errors\.\w+: ",
     "errors do not name classes of Java"),
]
# What differs between two topics of the same name, and between two moments.
OF_A_RUN = [
    r"(?<=TopicId: )\S+", r"(?<=with id )\S+", r"(?<=Leader: )\d+", r"(?<=Replicas: )[\d,]+",
    r"(?<=Isr: )[\d,]+", r"(?<=\"replicas\":)\[[\d,]+\]", r"(?<=\"log_dirs\":)\[[^]]*\]", r"(?<=CreateTime:)\d+", r"(?<=HighWatermark:) +\d+",
]

# What only Ottla's tools refuse, and what they say.
REFUSED = [
    ("kafka-console-consumer", "--include t.*", "--include is not supported"),
    ("kafka-console-producer", "--topic t --command-property security.protocol=SSL",
     "does not encrypt connections"),
    ("kafka-configs", "--alter --user u --add-config a=1", "Unexpected config names"),
    ("kafka-acls", "--add --allow-principal bob --topic t", "write User:NAME"),
    ("kafka-topics", "--craete --topic t", "did you mean --create?"),
    ("kafka-topics", "--delete --topic a b", "'b' belongs to no option"),
]


class Side:
    """A way to run the tools."""

    def __init__(self, name, command, bootstrap, folder):
        self.name = name
        self.folder = folder
        self.command = command
        self.bootstrap = bootstrap

    def start(self, tool, flags):
        command = [*self.command(tool), "--bootstrap-server", self.bootstrap, *flags.split()]
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                stderr=subprocess.PIPE, text=True, cwd=self.folder)

    def run(self, tool, flags, typed=""):
        process = self.start(tool, flags)
        try:
            out, errors = process.communicate(typed, timeout=SECONDS_MAX)
        except subprocess.TimeoutExpired:
            process.kill()
            fail(f"{self.name}: {tool} {flags} did not end: {process.communicate()}")
        for known, pattern, _ in DIFFERENCES:
            out = re.sub(pattern, "", out) if known == tool else out
        # Apache's tool lists rules in any order.
        if tool == "kafka-acls":
            out = "\n".join(sorted(map(str.strip, out.splitlines())))
        counted = re.findall("^Processed a total of .*", errors, re.MULTILINE)
        return process.returncode, out, counted, errors


def tools(java, links, bootstrap):
    """Apache's tools, and Ottla's. Both find the files that flags name."""
    for name, content in FILES.items():
        (links / name).write_text(json.dumps(content))
    return (Side("Apache", lambda tool: [*java, CLASSES[tool]], bootstrap, links),
            Side("Ottla", lambda tool: [links / f"{tool}.sh"], bootstrap, links))


def compare(step, expected, actual, patterns=()):
    def plain(result):
        code, out, counted, _ = result
        for pattern in patterns:
            out = re.sub(pattern, "…", out)
        return code, out, counted

    if plain(expected) != plain(actual):
        fail(f"{step[1]} {step[2]}:\nApache: {expected}\nOttla:  {actual}")


def follow(sides, tutorial):
    """Apache's tools do everything first, and leave nothing behind. Ottla's look at the same things, and
    then do everything again."""
    apache, ottla = sides
    # The first question about a group creates the topic that holds groups.
    ottla.run("kafka-consumer-groups", "--describe --group none")
    results = []
    with ThreadPoolExecutor(2) as pool:
        for kind, steps in itertools.groupby(tutorial, key=lambda step: step[0]):
            steps = list(steps)
            if kind == CHANGE:
                results += [apache.run(*step[1:]) for step in steps]
                continue
            found = list(pool.map(lambda step: apache.run(*step[1:]), steps))
            for step, result in zip(steps, found):
                compare(step, result, ottla.run(*step[1:]))
            results += found
    for step, result in zip(tutorial, results):
        compare(step, result, ottla.run(*step[1:]), OF_A_RUN)


def test_tutorial(sides):
    follow(sides, TUTORIAL)


def test_share_tutorial(sides):
    _, ottla = sides
    ottla.run("kafka-topics", "--create --topic jobs --partitions 1")
    ottla.run("kafka-console-producer", "--topic jobs", "one\ntwo\nthree\nfour\n")
    follow(sides, SHARE_TUTORIAL)
    ottla.run("kafka-topics", "--delete --topic jobs")


def test_share_group_with_members(sides):
    """Both see a member of each kind, neither changes the group, and a signal ends both alike."""
    apache, ottla = sides
    ottla.run("kafka-topics", "--create --topic queue --partitions 2")
    members = [side.start("kafka-console-share-consumer", "--topic queue --group both")
               for side in sides]
    try:
        wait_until("both members have partitions", lambda: ottla.run(
            "kafka-share-groups", "--describe --group both --members")[1].count(" queue:") == 2)
        for flags in ("--describe --members", "--describe --members --verbose",
                      "--describe --state --verbose", "--delete", "--delete-offsets --topic queue",
                      "--reset-offsets --topic queue --to-earliest --execute"):
            step = (LOOK, "kafka-share-groups", f"{flags} --group both")
            compare(step, apache.run(*step[1:]), ottla.run(*step[1:]))
    finally:
        for member in members:
            member.terminate()
            member.communicate()
    if members[0].returncode != members[1].returncode:
        fail(f"the members ended with {[member.returncode for member in members]}")
    ottla.run("kafka-share-groups", "--delete --group both")
    ottla.run("kafka-topics", "--delete --topic queue")


def test_only_what_follows(sides):
    """A consumer without --from-beginning prints only records that are written after its start."""
    apache, ottla = sides
    ottla.run("kafka-topics", "--create --topic followed")
    ottla.run("kafka-console-producer", "--topic followed", "before\n")
    flags = "--topic followed --max-messages 1"
    # Apache's tool needs a consumer group to read without a partition.
    consumers = [apache.start("kafka-console-consumer", f"{flags} --partition 0"),
                 ottla.start("kafka-console-consumer", flags)]
    deadline = time.monotonic() + SECONDS_MAX
    for consumer in consumers:
        while consumer.poll() is None:
            if time.monotonic() > deadline:
                fail("a consumer printed nothing")
            # Nobody is told when a consumer has started, so the record is written until it is read.
            ottla.run("kafka-console-producer", "--topic followed", "after\n")
        printed = consumer.communicate()[0]
        if printed != "after\n":
            fail(f"a consumer printed {printed!r}")
    ottla.run("kafka-topics", "--delete --topic followed")


def test_groups_with_members(sides):
    """Both see the same members, of Kafka's classic protocol and of the newer one, and neither changes the
    group while it has members."""
    apache, ottla = sides
    ottla.run("kafka-topics", "--create --topic shared --partitions 2")
    members = [apache.start("kafka-console-consumer", "--topic shared --group of-apache"),
               ottla.start("kafka-console-consumer", "--topic shared --group of-ottla")]
    try:
        wait_until("both consumers have joined their groups",
                   lambda: ottla.run("kafka-consumer-groups", "--list --state stable")[1].count("\n") >= 3)
        for group in ("of-apache", "of-ottla"):
            for flags in ("--describe --members", "--describe --members --verbose", "--describe --state",
                          "--describe --state --verbose", "--delete", "--delete-offsets --topic shared:0",
                          "--reset-offsets --topic shared --to-earliest --execute"):
                step = (LOOK, "kafka-consumer-groups", f"{flags} --group {group}")
                compare(step, apache.run(*step[1:]), ottla.run(*step[1:]))
    finally:
        for member in members:
            member.terminate()
            member.communicate()
    ottla.run("kafka-consumer-groups", "--delete --all-groups")
    ottla.run("kafka-topics", "--delete --topic shared")


wait_until = functools.partial(wait_for, within=SECONDS_MAX)


def test_two_share_a_topic(sides):
    """Two of Apache's consumers in one group read each record once, and both get some."""
    apache, ottla = sides
    ottla.run("kafka-topics", "--create --topic halves --partitions 2")
    flags = "--topic halves --group pair --from-beginning"
    members = [apache.start("kafka-console-consumer", flags) for _ in range(2)]

    def described(flags, pattern):
        return re.findall(pattern, ottla.run("kafka-consumer-groups", f"--describe --group pair{flags}")[1])

    try:
        wait_until("each consumer has a partition",
                   lambda: described(" --members", r"(\d+) *\n") == ["1", "1"])
        ottla.run("kafka-console-producer",
                  "--topic halves --property parse.key=true --property key.separator=:",
                  "".join(f"{number}:{number}\n" for number in range(40)))
        wait_until("all records are read and committed",
                   lambda: sum(map(int, described("", r"halves +\d +(\d+)"))) == 40)
    finally:
        for member in members:
            member.terminate()
        printed = [[int(line) for line in member.communicate()[0].split()] for member in members]
    if sorted(sum(printed, [])) != list(range(40)) or not all(printed):
        fail(f"the two consumers printed {printed}")
    ottla.run("kafka-consumer-groups", "--delete --group pair")
    ottla.run("kafka-topics", "--delete --topic halves")


def test_leader_killed(java, links, start_cluster):
    """With three replicas, both go on when the leader is killed, and see the same."""
    cluster = start_cluster()
    sides = tools(java, links, cluster.bootstrap)
    sides[0].run("kafka-topics", "--create --topic kept --partitions 1 --replication-factor 3")
    sides[0].run("kafka-console-producer", "--topic kept", "before\n")
    cluster.kill(cluster.leading_broker("kept"))
    for side in sides:
        side.run("kafka-console-producer", "--topic kept", f"{side.name}\n")
    step = (LOOK, "kafka-console-consumer",
            "--topic kept --partition 0 --offset earliest --max-messages 3")
    read = [side.run(*step[1:]) for side in sides]
    compare(step, *read)
    if read[0][1] != "before\nApache\nOttla\n":
        fail(f"after the leader was killed, this was read: {read[0]}")
    step = (LOOK, "kafka-topics", "--describe --topic kept --under-replicated-partitions")
    described = [side.run(*step[1:]) for side in sides]
    compare(step, *described)
    if "Topic: kept" not in described[0][1]:
        fail(f"the lost replica is not told: {described[0]}")


def test_refusals(sides):
    _, ottla = sides
    for tool, flags, said in REFUSED:
        code, out, _, errors = ottla.run(tool, flags)
        if code != 1 or out or said not in errors or errors.count("\n") != 1:
            fail(f"{tool} {flags} ended with {code}: {out}{errors}")


def keep_classes(java, bootstrap, archive):
    """Runs a tool and keeps the classes as it loaded them, so that later runs take half the time. Returns
    the option for these."""
    subprocess.run([*java, f"-XX:ArchiveClassesAtExit={archive}", CLASSES["kafka-topics"],
                    "--bootstrap-server", bootstrap, "--describe"], check=True, capture_output=True)
    return f"-XX:SharedArchiveFile={archive}"


@pytest.fixture(scope="module")
def cluster(start_module_cluster):
    cluster = start_module_cluster("--nodes", "3", processes=False)
    # Partitions move only where the tutorial says so.
    cluster.run("cluster", "alter", "--config", "balancer.enable=false")
    return cluster


@pytest.fixture(scope="module")
def links(cluster):
    cluster.local("install-kafka-tools", cluster.data_dir / "bin")
    return cluster.data_dir / "bin"


@pytest.fixture(scope="module")
def java(cluster):
    libs = peers.server_jars(TARGET)
    logging = cluster.data_dir / "log4j2.xml"
    logging.write_text(LOGGING)
    # Classes are only kept if the class path has nothing but jars.
    java = [*JAVA, f"-Dlog4j2.configurationFile={logging}", "-cp", f"{libs}/*"]
    return [*java, keep_classes(java, cluster.bootstrap, cluster.data_dir / "tools.jsa")]


@pytest.fixture(scope="module")
def sides(cluster, java, links):
    return tools(java, links, cluster.bootstrap)
