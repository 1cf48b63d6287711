"""The test suites of Kafka clients."""

from pathlib import Path

import pytest
from harness import run


@pytest.mark.parametrize("suite", [
    pytest.param("franz-go", marks=pytest.mark.long("franz-go")),
    pytest.param("franz-go-share", marks=pytest.mark.long("share")),
    pytest.param("librdkafka", marks=pytest.mark.long("librdkafka"))])
def test_suite(start_cluster, suite):
    cluster = start_cluster("--nodes", "3", processes=False)
    print(run(Path(__file__).with_name("suites.sh"), cluster.nodes[0]["client"], suite))
