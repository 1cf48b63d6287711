#!/usr/bin/env python3
"""The active controller is killed again and again while topics are created, grown and deleted: no
call fails because its own first attempt succeeded and the response was lost.

    controller/tests/lost_answers.py [--ottla target/debug/ottla] [--port 32000] [--kills 30]"""

import argparse
import random
import shutil
import tempfile
import threading
import time
from pathlib import Path

from cut_links import Cluster, fail

CALLERS = 6


class Caller:
    """Creates, grows and deletes one topic after the other."""

    def __init__(self, cluster, number):
        self.cluster, self.number = cluster, number
        self.calls, self.failures = 0, []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.call)
        self.thread.start()

    def call(self):
        topics = 0
        while not self.stopping.is_set():
            topics += 1
            name = f"t{self.number}-{topics}"
            for command in (["create", name, "--partitions", "1"],
                            ["alter", name, "--partitions", "2"], ["delete", name]):
                done = self.cluster.run("topic", *command)
                self.calls += 1
                if done.returncode != 0:
                    self.failures.append(f"topic {' '.join(command)}: {done.stderr.strip()}")

    def stop(self):
        self.stopping.set()
        self.thread.join()


def story(cluster, kills):
    cluster.wait_healthy()
    callers = [Caller(cluster, number) for number in range(CALLERS)]
    killed = 0
    while killed < kills:
        time.sleep(1.5 + random.random())
        active = cluster.active()
        if active is None:
            continue
        cluster.processes[active].kill()
        cluster.processes[active].wait()
        killed += 1
        time.sleep(0.7)
        cluster.start(next(n for n in cluster.controllers if n["id"] == active))
    for caller in callers:
        caller.stop()
    failures = [failure for caller in callers for failure in caller.failures]
    print(f"{sum(caller.calls for caller in callers)} calls, {len(failures)} failed")
    if failures:
        fail("\n".join(failures[:10]))


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--ottla", default="target/debug/ottla")
    parser.add_argument("--port", type=int, default=32000)
    parser.add_argument("--kills", type=int, default=30)
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="ottla-lost-"))
    ottla = str(Path(options.ottla).resolve())
    cluster = Cluster(ottla, directory, options.port, False, lambda _node: ottla)
    try:
        story(cluster, options.kills)
    except BaseException:
        print(f"the cluster's directory is kept: {directory}")
        raise
    finally:
        cluster.stop()
    shutil.rmtree(directory)
    print("ok")


if __name__ == "__main__":
    main()
