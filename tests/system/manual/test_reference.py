"""The outputs in the README, the concepts and the reference pages."""

import pytest
from harness import free_ports
from manual.outputs import DURATION
from manual.pages import follows

pytestmark = pytest.mark.long("manual")


@pytest.fixture
def start(start_cluster):
    return lambda nodes: start_cluster("--nodes", str(nodes), "--base-port", str(free_ports(2 * nodes)[0]))


@follows("../README.md", "Produce and fetch over gRPC")
def test_first_records(manual, start):
    manual.run_sections(start(3))


@follows("../README.md", "Drill a controller failover")
def test_first_drill(manual):
    victim = r"(?m)(?<=^\d) +[123]\b"
    records = r"\d+(?= (acknowledged|read back|records/s))"
    manual.run_sections(None, varies=(DURATION, victim, records))


@follows("concepts.md")
def test_concepts(manual, start):
    role = r"(active|standby)(?= +#)"  # Addresses are masked first.
    epoch_and_placement = r"(?<=active)( +\d+){3}"
    version = r"\b\d+\.\d+\.\d+\b"
    printed = manual.run("Nodes, controllers and brokers", start(3), varies=(role, epoch_and_placement, version))
    assert printed.split().count("standby") == 2


@follows("commands.md", "Produce and consume", "Get JSON for scripts")
def test_commands(manual, start):
    manual.run_sections(start(3), varies=(r'(?<="timestamp_ms":)\d+',))


@follows("kafka-tools.md")
def test_kafka_tools(manual, start):
    manual.run_sections(start(1), before="HOME=$PWD; PATH=$HOME/.local/bin:$PATH")


@follows("settings.md", "A group's settings", "A single broker's settings", "The cluster's settings")
def test_settings(manual, start):
    manual.run_sections(start(1))


@follows("metrics.md")
def test_metrics(manual, start):
    manual.run_sections(start(1))
