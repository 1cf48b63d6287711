"""The test suites of Kafka clients."""

from pathlib import Path

import pytest
from harness import run


@pytest.mark.long
@pytest.mark.parametrize("suite", ["franz-go", "franz-go-share", "librdkafka"])
def test_suite(start_cluster, suite):
    cluster = start_cluster("--nodes", "3", processes=False)
    print(run(Path(__file__).with_name("suites.sh"), cluster.nodes[0]["client"], suite))
