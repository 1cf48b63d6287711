"""Other people's Kafka clients, and what they go through; see README.md beside this file."""

import functools
import json
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import TARGET, audit, fail, wait_for
from harness.java import QUICK_JVM, compile_client

HERE = Path(__file__).resolve().parent
FOLDER = TARGET / "clients"

# How long records are written while nodes are killed, in seconds.
WRITE_SECONDS = 12
TOUR_SECONDS_MAX = 180


def python_client(name):
    return lambda folder: [sys.executable, HERE / "python" / name]


def js_client(folder):
    target = folder / "js"
    target.mkdir(exist_ok=True)
    for name in ("package.json", "secured.js", "tour.js"):
        (target / name).write_text((HERE / "js" / name).read_text())
    if not (target / "node_modules").exists():
        subprocess.run(["npm", "install", "--silent", "--no-audit", "--no-fund"], cwd=target,
                       check=True)
    return ["node", target / "tour.js"]


def go_client(folder):
    program = folder / "go-tour"
    subprocess.run(["go", "build", "-o", program, "."], cwd=HERE / "go", check=True)
    return [program]


def java_client(folder):
    return ["java", *QUICK_JVM, "-Xmx256m", "-cp", compile_client(HERE / "java" / "Tour.java"), "Tour"]


BOTH_PROTOCOLS = ["classic", "consumer"]
# The clients: their modes besides `member`, and the protocols of groups in which their members read
# while nodes are killed.
CLIENTS = {
    "librdkafka": (python_client("librdkafka.py"), {"tour", "write"}, BOTH_PROTOCOLS),
    "kafka-python": (python_client("kafka_python.py"), {"tour"}, []),
    "aiokafka": (python_client("aio.py"), {"tour"}, []),
    "kafkajs": (js_client, {"tour"}, []),
    "sarama": (go_client, {"tour"}, []),
    "java": (java_client, {"tour", "write"}, BOTH_PROTOCOLS),
    "ottla": (lambda folder: [HERE / "ottla.sh"], set(), [""]),
}


def tour(cluster, name, command):
    began = time.monotonic()
    done = subprocess.run([*command, "tour", cluster.bootstrap, f"tour-{name}"],
                          capture_output=True, text=True, timeout=TOUR_SECONDS_MAX)
    if done.returncode != 0:
        fail(f"{name}: {done.stdout[-1000:]}{done.stderr[-3000:]}")
    print(f"{name}: tour in {time.monotonic() - began:.1f} s", flush=True)


def survive(cluster, name, command):
    """Kills the leader and the active controller while an idempotent producer writes."""
    topic = f"survive-{name}"
    cluster.run("topic", "create", topic, "--partitions", "3")
    writing = cluster.spawn([*command, "write", cluster.bootstrap, topic, str(WRITE_SECONDS)],
                            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    time.sleep(WRITE_SECONDS / 4)
    cluster.restart(cluster.kill(cluster.leading_broker(topic)))
    cluster.healthy()
    cluster.restart(cluster.kill(cluster.active_controller()))
    said, errors = writing.communicate(timeout=120)
    if writing.returncode != 0:
        fail(f"{name} ended with {writing.returncode}: {errors[-3000:]}")
    cluster.healthy()
    acknowledged = said.split()
    read = cluster.run("consume", topic, "--from-beginning", "--until-end").split()
    audit(name, acknowledged, read, allow_others=True)
    assert len(acknowledged) >= 100


class Member:
    """A process that reads as a member of a group, and prints what it reads."""

    def __init__(self, cluster, command, topic, *group):
        self.out = tempfile.NamedTemporaryFile("r")
        self.errors = tempfile.NamedTemporaryFile("r")
        # Opened once more: a file that both share would have one position.
        with open(self.out.name, "w") as out, open(self.errors.name, "w") as errors:
            self.process = cluster.spawn([*command, "member", cluster.bootstrap, topic, *group],
                                         stdout=out, stderr=errors)

    def read(self):
        """The numbers that it has read so far."""
        self.out.seek(0)
        # The last line may still be written.
        whole = self.out.read().rpartition("\n")[0]
        return whole.split()

    def stop(self):
        self.process.terminate()
        code = self.process.wait(timeout=60)
        self.errors.seek(0)
        if code not in (0, 143):
            fail(f"a member ended with {code}: {self.errors.read()[-2000:]}")
        return self.read()


class Numbers:
    """Writes numbers to a topic, each once."""

    def __init__(self, cluster, topic):
        self.cluster, self.topic, self.count = cluster, topic, 0
        cluster.run("topic", "create", topic, "--partitions", "6")

    def write(self, count):
        numbers = [str(number) for number in range(self.count, self.count + count)]
        self.count += count
        self.cluster.produce(self.topic, numbers)
        return set(numbers)


def share(cluster, name, command, *protocol):
    """Members of a group share a topic while one leaves and another joins. A later one goes on
    where they were."""
    what = "-".join([name, *protocol])
    topic, group = f"share-{what}", [f"group-{what}", *protocol]
    numbers = Numbers(cluster, topic)
    one = Member(cluster, command, topic, *group)
    new = numbers.write(2_000)
    wait_for(f"{what}: one member reads", lambda: new <= set(one.read()))
    two = Member(cluster, command, topic, *group)

    def both_read():
        before = len(one.read()), len(two.read())
        new = numbers.write(600)
        wait_for(f"{what}: two members read", lambda: new <= {*one.read(), *two.read()})
        return len(one.read()) > before[0] and len(two.read()) > before[1]

    wait_for(f"{what}: two members share", both_read)
    read = one.stop()
    new = numbers.write(2_000)
    wait_for(f"{what}: the last member reads", lambda: new <= {*read, *two.read()})
    read += two.stop()
    three = Member(cluster, command, topic, *group)
    new = numbers.write(500)
    wait_for(f"{what}: a new member goes on", lambda: new <= set(three.read()))
    read += three.stop()
    audit_read(what, numbers, read)
    cluster.run("group", "reset", group[0], "--to", "start", "--execute")
    four = Member(cluster, command, topic, *group)
    everything = {str(number) for number in range(numbers.count)}
    wait_for(f"{what}: the group reads everything again", lambda: everything <= set(four.read()))
    four.stop()


def audit_read(what, numbers, read):
    # Members commit when they give up partitions, and every half second.
    audit(what, map(str, range(numbers.count)), read, max_duplicated=numbers.count / 5)


def change_protocol(cluster, name, command):
    """A group moves to the consumer protocol, and back, while its members read."""
    what = f"{name}-moves"
    topic, group = f"share-{what}", f"group-{what}"
    numbers = Numbers(cluster, topic)
    read = []

    def protocol():
        return json.loads(cluster.run("group", "describe", group, "-o", "json"))["protocol"]

    def reads(*members):
        """Each of the members gets some of the new records, and together they get all."""
        def once():
            before = [len(member.read()) for member in members]
            new = numbers.write(300)
            wait_for(f"{what}: members read",
                     lambda: new <= {*read, *(it for member in members for it in member.read())})
            return all(len(member.read()) > count for member, count in zip(members, before))
        wait_for(f"{what}: {len(members)} members share", once)

    classic = Member(cluster, command, topic, group, "classic")
    reads(classic)
    new = Member(cluster, command, topic, group, "consumer")
    reads(classic, new)
    if protocol() != "consumer":
        fail(f"{what}: the group did not move to the consumer protocol")
    read += new.stop()
    reads(classic)
    if protocol() != "classic":
        fail(f"{what}: the group did not move back to the classic protocol")
    audit_read(what, numbers, read + classic.stop())


def restart_static_member(cluster, name, command):
    """A static member that restarts gets its partitions back without a rebalance."""
    what = f"{name}-static"
    topic, group = f"share-{what}", f"group-{what}"
    numbers = Numbers(cluster, topic)

    def start(instance):
        return Member(cluster, command, topic, group, "classic", instance)

    def settled():
        described = json.loads(cluster.run("group", "describe", group, "-o", "json"))
        is_shared = all(member["partitions"] for member in described["members"])
        is_settled = described["state"] == "Stable" and len(described["members"]) == 2
        return described["epoch"] if is_settled and is_shared else None

    one, two = start("one"), start("two")
    new = numbers.write(1_000)
    wait_for(f"{what}: two members read", lambda: new <= {*one.read(), *two.read()})
    wait_for(f"{what}: the group is stable", settled)
    epoch = settled()
    read = one.stop()
    again = start("one")
    new = numbers.write(1_000)
    wait_for(f"{what}: goes on", lambda: new <= {*read, *again.read(), *two.read()})
    if settled() != epoch:
        fail(f"{what}: the group was rebalanced, epoch {settled()} after {epoch}")
    audit_read(what, numbers, read + again.stop() + two.stop())


def share_through_failures(cluster, name, command, *protocol):
    """The leader of the topic, the group's coordinator and the active controller are killed in turn
    while two members read."""
    what = "-".join([name, *protocol, "failures"])
    topic, group = f"share-{what}", [f"group-{what}", *protocol]
    numbers = Numbers(cluster, topic)
    members = [Member(cluster, command, topic, *group) for _ in range(2)]
    victims = [lambda: cluster.leading_broker(topic),
               lambda: cluster.leading_broker("__consumer_offsets"), cluster.active_controller]
    for victim in [None, *victims]:
        if victim:
            cluster.restart(cluster.kill(victim()))
        new = numbers.write(1_000)
        wait_for(f"{what}: goes on",
                 lambda: new <= {number for member in members for number in member.read()})
        cluster.healthy()
    audit_read(what, numbers, [number for member in members for number in member.stop()])


@functools.cache
def install(name):
    """The command of a client."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    return CLIENTS[name][0](FOLDER)


def tours(cluster):
    """All at once but Java's, which expects that no other tour has ACLs or users."""
    commands = {name: install(name) for name in CLIENTS if "tour" in CLIENTS[name][1]}
    java = commands.pop("java")
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda name: tour(cluster, name, commands[name]), commands))
    tour(cluster, "java", java)


def groups_and_failures():
    """Parameters of tests: a scenario, a client, and a list of at most one group protocol."""
    def case(scenario, name, *protocol):
        return pytest.param(scenario, name, protocol, id="-".join([scenario.__name__, name, *protocol]))

    cases = []
    for name, (_, _, protocols) in CLIENTS.items():
        cases.append(case(share, name))
        if "consumer" in protocols:
            cases += [case(share, name, "consumer"), case(share, name, "cooperative"),
                      case(change_protocol, name), case(restart_static_member, name)]
    for name, (_, modes, protocols) in CLIENTS.items():
        if "write" in modes:
            cases.append(case(survive, name))
        cases += [case(share_through_failures, name, *filter(None, [it])) for it in protocols]
    return cases
