"""Flink, Spark, Flume, Debezium and Spring Kafka run unchanged on three brokers with default
settings. Each broker is killed in turn while records flow, and the output is audited.

Needs Maven, a JDK and Debian's package postgresql."""

import importlib
from pathlib import Path

import pytest
from engines.story import Story
from harness.java import build


@pytest.mark.long("engines")
@pytest.mark.parametrize("name", ["flink", "spark", "flume", "debezium", "spring"])
def test_engine(start_cluster, name):
    classpath = build(Path(__file__).with_name(name))
    cluster = start_cluster("--nodes", "3")
    # `ottla dev` turns this on; a server's default is off.
    cluster.run("cluster", "alter", "--delete-config", "auto.create.topics.enable")
    importlib.import_module(f"engines.{name}").run(Story(cluster, classpath))
