"""What the stories share: their processes, a steady stream of numbered records, the broker kills
and the audit."""

import contextlib
import json
import shutil
import signal
import subprocess
import threading
import time
from collections import Counter
from pathlib import Path

from harness import fail, find_partitions

HERE = Path(__file__).resolve().parent
JVM = ["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
WAIT_SECONDS_MAX = 180


def build(name):
    """Fetches a story's jars and compiles its Java source; returns the class path."""
    pom, folder = HERE / name / "pom.xml", HERE.parents[1] / "target" / "engines" / name
    stamp, classpath = folder / "pom.xml", f"{folder}/classes:{folder}/libs/*"
    if not stamp.exists() or stamp.read_text() != pom.read_text():
        shutil.rmtree(folder, ignore_errors=True)
        subprocess.run(["mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies",
                        f"-DoutputDirectory={folder}/libs"], check=True)
        shutil.copy(pom, stamp)
    if sources := list(pom.parent.glob("*.java")):
        subprocess.run(["javac", *(f"-J{it}" for it in JVM), "-proc:none", "-cp", classpath,
                        "-d", folder / "classes", *sources], check=True)
    return classpath


class Story(contextlib.ExitStack):
    """Owns the processes of a story. Their output goes to NAME.log in the cluster's directory."""

    def __init__(self, cluster, classpath):
        super().__init__()
        self.cluster, self.classpath, self.directory = cluster, classpath, cluster.data_dir
        self.processes = {}
        self.written = 0
        self.records_per_second = 25
        self.input_ends = threading.Event()
        # Maps the value of an output record to the number of its input record.
        self.number = int

    def start(self, name, *command, stop_signal=signal.SIGKILL, **options):
        with open(self.directory / f"{name}.log", "a") as log:
            process = subprocess.Popen(list(map(str, command)), stdout=log, stderr=log,
                                       **{"cwd": self.directory, **options})
        self.processes[name] = process
        self.callback(process.wait)
        self.callback(process.send_signal, stop_signal)
        return process

    def java(self, name, *arguments):
        self.start(name, "java", *JVM, f"-Djava.io.tmpdir={self.directory}",
                   "-cp", self.classpath, *arguments)

    def kill(self, name):
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def log(self, name):
        return (self.directory / f"{name}.log").read_text(errors="replace")

    def wait_for(self, what, condition, detail=lambda: ""):
        """Fails at the deadline, and as soon as one of the story's processes has exited."""
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        while not condition():
            for name, process in self.processes.items():
                if process.poll() is not None:
                    fail(f"{name} exited with {process.returncode}:\n{self.log(name)[-3000:]}")
            if time.monotonic() > deadline:
                fail(f"timed out waiting for {what}{detail()}")
            time.sleep(0.5)

    def create(self, *topics):
        for topic in topics:
            self.cluster.run("topic", "create", topic, "--partitions", "3")

    def wait_for_topics(self, *topics):
        self.wait_for(f"the topics {topics}", lambda: set(topics) <= set(self.cluster.topics()))

    def feed(self, command, line):
        """Writes `line` with the numbers 0, 1, 2... to a command's input, until the audit."""
        process = self.start("feeder", *command, stdin=subprocess.PIPE, bufsize=0)

        def write():
            with process.stdin, contextlib.suppress(BrokenPipeError):
                while not self.input_ends.wait(1 / self.records_per_second):
                    process.stdin.write(f"{line.format(self.written)}\n".encode())
                    self.written += 1

        threading.Thread(target=write).start()
        self.callback(self.input_ends.set)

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
                      lambda: f"; the first missing are {missing()[:20]}")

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
        feeder = self.processes.pop("feeder")
        self.input_ends.set()
        if feeder.wait(WAIT_SECONDS_MAX) != 0:
            fail(f"the feeder failed: {self.log('feeder')[-3000:]}")
        self.wait_for_records(self.written, topics)

        def lags():
            listed = json.loads(self.cluster.run("group", "list", "-o", "json"))
            return {it["name"]: it["lag"] for it in listed if it["name"] in groups}

        self.wait_for(f"a lag of 0 in {groups}", lambda: lags() == dict.fromkeys(groups, 0),
                      lambda: f"; it is {lags()}")
        counts = self.counts(*topics)
        if wrong := set(counts) ^ set(range(self.written)):
            fail(f"records are missing or were never written: {sorted(wrong)[:20]}")
        if exactly_once and (repeated := [it for it, count in counts.items() if count > 1]):
            fail(f"{len(repeated)} records are duplicated: {sorted(repeated)[:20]}")
