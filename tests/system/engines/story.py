"""What the stories of engines and frameworks share: their processes, a steady stream of numbered
records, the broker kills and the audit."""

import json
import math
import signal
import subprocess
from collections import Counter

from harness import Writer, audit, fail, find_partitions, wait_for
from harness.java import QUICK_JVM

JVM = ["-Xmx512m", *QUICK_JVM]
WAIT_SECONDS_MAX = 180


class Story:
    """The processes of a story. They end with the cluster, and log to NAME.log in its directory."""

    def __init__(self, cluster, classpath, jvm=JVM, timeout=WAIT_SECONDS_MAX):
        self.cluster, self.classpath, self.directory = cluster, classpath, cluster.data_dir
        self.jvm, self.timeout = jvm, timeout
        self.processes, self.writer = {}, None
        self.records_per_second = 25
        # Maps the value of an output record to the number of its input record.
        self.number = int

    @property
    def written(self):
        return self.writer.sent

    def start(self, name, *command, stop_signal=signal.SIGKILL, **options):
        with open(self.directory / f"{name}.log", "a") as log:
            process = subprocess.Popen(list(map(str, command)), stdout=log, stderr=log,
                                       **{"cwd": self.directory, **options})
        self.processes[name] = process
        self.cluster.callback(process.wait)
        self.cluster.callback(process.send_signal, stop_signal)
        return process

    def java(self, name, *arguments, classpath=None):
        return self.start(name, "java", *self.jvm, f"-Djava.io.tmpdir={self.directory}",
                          "-cp", classpath or self.classpath, *arguments)

    def kill(self, name):
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def log(self, name):
        return (self.directory / f"{name}.log").read_text(errors="replace")

    def check_alive(self):
        for name, process in self.processes.items():
            if process.poll() is not None:
                fail(f"{name} exited with {process.returncode}:\n{self.log(name)[-3000:]}")
        if self.writer and not self.writer.stopping.is_set():
            self.writer.check_alive()

    def wait_for(self, what, condition, detail=None, within=None):
        """Fails at the deadline, and as soon as one of the story's processes has exited."""
        wait_for(what, lambda: condition() or self.check_alive(), within or self.timeout, 0.5, detail)

    def create(self, *topics):
        for topic in topics:
            self.cluster.run("topic", "create", topic, "--partitions", "3")

    def wait_for_topics(self, *topics):
        self.wait_for(f"the topics {topics}", lambda: set(topics) <= set(self.cluster.topics()))

    def feed(self, command, line):
        """Writes `line` with the numbers 0, 1, 2... to a command's input, until the audit."""
        self.writer = Writer(self.cluster, command=command, line=line.format, burst=1,
                             interval=1 / self.records_per_second)

    def produce(self, topic):
        self.feed(self.cluster.command("produce", topic, "--format", "%k:%v"), "{0}:{0}")

    def values(self, topic, committed=True):
        return self.cluster.run("consume", topic, "--from-beginning", "--until-end",
                                *["--read-committed"] * committed).splitlines()

    def counts(self, *topics, committed=True):
        """How often each input record is in the topics."""
        return Counter(self.number(it) for topic in topics for it in self.values(topic, committed))

    def wait_for_records(self, count, topics):
        def missing():
            return sorted(set(range(count)) - set(self.counts(*topics)))

        self.wait_for(f"{count} records in {topics}", lambda: not missing(),
                      lambda: f"the first missing are {missing()[:20]}")

    def flows(self, *topics):
        """Waits until the topics have all input so far, and 100 records that are written later."""
        self.wait_for_records(self.written + 100, topics)

    def kill_each_broker(self, *topics):
        """Records must flow before each kill, while the broker is down, and after its restart.
        Killing all in turn also hits the group and transaction coordinators and the controller."""
        self.flows(*topics)
        for node in self.cluster.with_role("broker"):
            described = json.loads(self.cluster.run("topic", "describe", topics[0], "-o", "json"))
            partitions = find_partitions(described)
            if not any(it["leader"] == node["id"] and it["end_offset"] for it in partitions):
                fail(f"broker {node['id']} leads no partition with records: {partitions}")
            self.cluster.kill(node["id"])
            self.flows(*topics)
            self.cluster.restart_broker(node)
            self.cluster.healthy()
            self.flows(*topics)

    def audit(self, *topics, exactly_once, groups=()):
        """Ends the input. The groups must commit all of it, and the topics must hold every record
        and no other."""
        self.writer.stop(WAIT_SECONDS_MAX)
        self.wait_for_records(self.written, topics)

        def lags():
            listed = json.loads(self.cluster.run("group", "list", "-o", "json"))
            return {it["name"]: it["lag"] for it in listed if it["name"] in groups}

        self.wait_for(f"a lag of 0 in {groups}", lambda: lags() == dict.fromkeys(groups, 0),
                      lambda: f"it is {lags()}")
        audit(", ".join(topics), range(self.written), self.counts(*topics).elements(),
              max_duplicated=0 if exactly_once else math.inf)
