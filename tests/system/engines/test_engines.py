#!/usr/bin/env python3
"""Flink, Spark, Flume, Debezium and Spring Kafka run unchanged on three brokers with default
settings. Each broker is killed in turn while records flow, and the output is audited.

    tests/engines/run.py [--ottla target/release/ottla] [STORY ...]

Needs Maven, a JDK and Debian's package postgresql. The stories run one after another."""

import argparse
import importlib
import sys
import time
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path += [str(TESTS), str(TESTS / "oracle")]

from harness import running_cluster
from story import Story, build

STORIES = ["flink", "spark", "flume", "debezium", "spring"]


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ottla", default="target/release/ottla")
    parser.add_argument("stories", nargs="*", choices=[*STORIES, []])
    options = parser.parse_args()
    for name in options.stories or STORIES:
        classpath = build(name)
        began = time.monotonic()
        with (running_cluster(options.ottla, f"ottla-{name}-", "--nodes", "3") as cluster,
              Story(cluster, classpath) as story):
            # `ottla dev` turns this on; a server's default is off.
            cluster.run("cluster", "alter", "--delete-config", "auto.create.topics.enable")
            importlib.import_module(name).run(story)
        print(f"{name}: ok, {story.written} records, {time.monotonic() - began:.0f} s", flush=True)


main()
