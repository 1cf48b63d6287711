"""The active controller is killed again and again while topics are created, grown and deleted: no
call fails because its own first attempt succeeded and the response was lost."""

import random
import threading
import time

import pytest
from harness import fail
from harness.links import active_controller, behind_relays

CALLERS = 6


class Caller:
    """Creates, grows and deletes one topic after the other."""

    def __init__(self, cluster, number):
        self.cluster, self.number = cluster, number
        self.calls, self.failures = 0, []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.call)
        self.thread.start()
        cluster.callback(self.stop)

    def call(self):
        topics = 0
        while not self.stopping.is_set():
            topics += 1
            name = f"t{self.number}-{topics}"
            for command in (["create", name, "--partitions", "1"],
                            ["alter", name, "--partitions", "2"], ["delete", name]):
                done = self.cluster.attempt("topic", *command)
                self.calls += 1
                if done.returncode != 0:
                    self.failures.append(f"topic {' '.join(command)}: {done.stderr.strip()}")

    def stop(self):
        self.stopping.set()
        self.thread.join()


@pytest.mark.parametrize("kills", [8, pytest.param(30, marks=pytest.mark.long("controllers"))])
def test_lost_answers(cluster, kills):
    behind_relays(cluster)
    callers = [Caller(cluster, number) for number in range(CALLERS)]
    killed = 0
    while killed < kills:
        time.sleep(1.5 + random.random())
        active = active_controller(cluster)
        if active is None:
            continue
        node = cluster.kill(active)
        killed += 1
        time.sleep(0.7)
        cluster.restart(node)
    for caller in callers:
        caller.stop()
    failures = [failure for caller in callers for failure in caller.failures]
    print(f"{sum(caller.calls for caller in callers)} calls, {len(failures)} failed")
    if failures:
        fail("\n".join(failures[:10]))
