"""The examples of docs/console.md."""

import pytest
from manual.pages import follows

pytestmark = pytest.mark.long("manual")


@follows("console.md", "Use the JSON API")
@pytest.mark.shape("--nodes", "1")
def test_the_json_api(manual, cluster):
    manual.run_sections(cluster)
