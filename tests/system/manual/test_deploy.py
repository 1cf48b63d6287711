"""deploy/README.md leads to a secured cluster of three hosts, and kafka-configuration.md to a valid file."""

import os

import pytest
from harness import ROOT, run
from manual.hosts import ARCHIVE, PAGE, STEPS, Hosts
from manual.pages import follows

pytestmark = pytest.mark.long("manual")


@follows(PAGE, *STEPS, "Read the log", "Health checks")
def test_three_hosts_from_the_debian_package(manual, ottla, directory):
    run(ROOT / "deploy/deb/build.sh", ottla, manual.directory, env=os.environ | {"DPKG_DEB_COMPRESSOR_TYPE": "none"})
    with Hosts(manual, directory) as hosts:
        hosts.run_sections(*STEPS, "Health checks")
        assert "this node is a member of the cluster" in hosts.run("Read the log")
        assert "its cluster is secured" in hosts.ottla("topic", "list", "--bootstrap", "host-1:9092").stderr


@follows(PAGE, ARCHIVE, "Start over")
def test_three_hosts_from_the_archive_start_over(manual, ottla, directory):
    with Hosts(manual, directory) as hosts:
        hosts.set_up_from_archive(ottla)
        # The last step creates its topic again.
        hosts.follow("Start over", *STEPS[4:])


@follows("kafka-configuration.md", "Check a configuration")
def test_kafkas_configuration_is_checked(manual):
    manual.run_sections(None)
