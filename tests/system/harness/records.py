"""Numbered records are written steadily, and audited afterwards."""

import contextlib
import subprocess
import tempfile
import threading
from collections import Counter

from .base import fail, wait_for

TOPIC = "numbers"
KEYS = 50
# Makes `ottla produce` and `ottla consume` take a line as a key, a tab and a value.
KEYED = ("-f", "%k\\t%v\\n")


def keyed_line(number):
    return f"k{number % KEYS}\t{number}"


class Writer:
    """Feeds `line(0)`, `line(1)`, … to `ottla produce`, or to another command: `burst` lines every
    `interval` seconds, until it is stopped or has written `count`. It ends with its owner, a cluster or
    an `ExitStack`."""

    def __init__(self, owner, topic=TOPIC, *, command=None, line=keyed_line, burst=100, interval=0.02, count=None):
        self.sent, self.count = 0, count
        self.errors = owner.enter_context(tempfile.TemporaryFile("w+"))  # noqa: SIM115
        self.process = subprocess.Popen(command or owner.command("produce", topic, *KEYED, "--linger", "1ms"),
                                        stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=self.errors)
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.write, args=(line, burst, interval), daemon=True)
        self.thread.start()
        owner.callback(self.kill)

    def write(self, line, burst, interval):
        # `check_alive` and `stop` report a command that has ended.
        with contextlib.suppress(BrokenPipeError), self.process.stdin as pipe:
            while self.sent != self.count and not self.stopping.is_set():
                end = self.sent + burst if self.count is None else min(self.sent + burst, self.count)
                pipe.write("".join(f"{line(number)}\n" for number in range(self.sent, end)).encode())
                pipe.flush()
                self.sent = end
                self.stopping.wait(interval)

    def fail(self):
        self.errors.seek(0)
        fail(f"after {self.sent} records, {self.process.args} ended with {self.process.returncode}: "
             f"{self.errors.read()[-3000:]}")

    def check_alive(self):
        if self.process.poll() is not None:
            self.fail()

    def wait_for_more(self, records):
        goal = self.sent + records
        wait_for(f"{goal} records are written", lambda: self.check_alive() or self.sent >= goal, 60, 0.01,
                 lambda: f"the writer stands at {self.sent}")

    def stop(self, timeout=180):
        """Ends the input, after `count` lines if there is one. Every record must be acknowledged. Returns
        their number."""
        if self.count is None:
            self.check_alive()
            self.stopping.set()
        self.thread.join()
        if self.process.wait(timeout) != 0:
            self.fail()
        return self.sent

    def kill(self):
        self.stopping.set()
        self.process.kill()
        self.process.wait()
        self.thread.join()


def audit(what, written, read, *, max_lost=0, max_duplicated=0, allow_others=False):
    """Each written record must have been read once, and no other. The options allow for weaker promises."""
    written, counts = set(written), Counter(read)
    lost = sorted(written - set(counts))
    duplicated = sorted(it for it, count in counts.items() if count > 1)
    others = [] if allow_others else sorted(set(counts) - written)
    found = f"{what}: {len(written)} records, {len(lost)} lost, {len(duplicated)} duplicated"
    if len(lost) > max_lost or len(duplicated) > max_duplicated or others:
        fail(f"{found}; lost: {lost[:5]}, duplicated: {duplicated[:5]}, never written: {others[:5]}")
    print(found, flush=True)


def audit_order(records):
    """In pairs of key and number, the numbers of each key must rise."""
    last = {}
    for key, number in records:
        if number <= last.get(key, -1):
            fail(f"record {number} came after {last[key]} of the same key {key}")
        last[key] = number


def audit_topic(cluster, sent, topic=TOPIC):
    """The topic has the records of a `Writer` once each, in order per key."""
    lines = cluster.run("consume", topic, "--from-beginning", "--until-end", "--timeout", "30s", *KEYED, timeout=120)
    records = [(key, int(number)) for key, number in map(str.split, lines.splitlines())]
    audit(topic, range(sent), (number for _, number in records))
    audit_order(records)
