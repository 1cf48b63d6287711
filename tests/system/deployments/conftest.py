import pytest
from harness.nodes import Nodes


@pytest.fixture
def nodes(ottla, directory):
    with Nodes(ottla, directory) as nodes:
        yield nodes
