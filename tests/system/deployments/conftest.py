import pytest
from deployments.nodes import Nodes


@pytest.fixture
def nodes(ottla, directory):
    nodes = Nodes(ottla, directory)
    yield nodes
    for node in nodes.all.values():
        node.kill()
        print(f"--- node {node.id}\n{node.log()[-1500:]}")
