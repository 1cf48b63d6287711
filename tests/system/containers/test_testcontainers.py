"""The Kafka modules of Testcontainers start ottla-kafka. Each program starts a container, and runs
its arguments with the container's address in BOOTSTRAP."""

import shutil
import sys
from pathlib import Path

import pytest
from harness import TARGET, java, run

pytestmark = pytest.mark.long("containers")

HERE = Path(__file__).parent
EXCHANGE = """
import os
from swap.client import exchange
exchange({"bootstrap.servers": os.environ["BOOTSTRAP"], "broker.address.family": "v4"}, "t", "host", "host")
print("exchanged")
"""


def copied(name):
    return shutil.copytree(HERE / name, TARGET / "testcontainers" / name, dirs_exist_ok=True)


def in_java():
    return ["java", *java.QUICK_JVM, "-cp", java.build(HERE / "testcontainers-java"), "Start"]


def in_python():
    folder = copied("python")
    run(sys.executable, "-m", "venv", folder / "venv")
    run(folder / "venv/bin/pip", "install", "--quiet", "-r", folder / "requirements.txt")
    return [folder / "venv/bin/python", folder / "start.py"]


def in_go():
    folder = copied("go")
    run("go", "build", "-o", "start", cwd=folder)
    return [folder / "start"]


def in_node():
    folder = copied("node")
    run("npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", cwd=folder)
    return ["node", folder / "start.mjs"]


@pytest.mark.parametrize(("program", "containers"), [(in_java, 4), (in_python, 2), (in_go, 1), (in_node, 1)])
def test_testcontainers(engine, program, containers):
    engine.environment |= {"TESTCONTAINERS_RYUK_DISABLED": "true", "TESTCONTAINERS_CHECKS_DISABLE": "true",
                           "TESTCONTAINERS_HOST_OVERRIDE": "localhost"}
    printed = engine.inside(*program(), sys.executable, "-c", EXCHANGE)
    assert printed.split().count("exchanged") == containers
