"""The README's commands and the examples of docs/applications.md, typed as there."""

import os
from pathlib import Path

import pytest
from harness import free_ports, run

HERE = Path(__file__).resolve().parent


@pytest.mark.alone
def test_main_command(ottla):
    run(HERE / "readme_dev.sh", ottla)


@pytest.mark.long("readme")
def test_main_command_with_its_build():
    """Builds the clone, whatever --ottla says."""
    run(HERE / "readme_dev.sh")


@pytest.mark.online
def test_examples(ottla):
    run(HERE / "examples.sh", ottla, env=os.environ | {"PORT": str(free_ports(2)[0])})
