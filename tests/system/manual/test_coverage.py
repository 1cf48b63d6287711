"""Every output in the manual is compared with the real one, and the comparison can fail."""

import importlib
from pathlib import Path

import pytest
from harness import ROOT
from manual.outputs import NUMBER, is_shown
from manual.pages import COVERED, examples

PAGES = ["../README.md", "../deploy/README.md", *(it.name for it in (ROOT / "docs").glob("*.md"))]
# A wrong step on these pages loses data, so commands without an output run, too.
PROCEDURES = ["backup.md", "recovery.md", "mirrors.md", "tiered-storage.md", "from-kafka.md"]


@pytest.mark.smoke
def test_every_output_and_every_procedure_has_a_test():
    for module in Path(__file__).parent.glob("test_*.py"):
        importlib.import_module(f"manual.{module.stem}")
    wanted = {(page, heading) for page in PAGES for heading, found in examples(page).items()
              if page in PROCEDURES or any(it.output for it in found)}
    assert wanted
    assert wanted - COVERED == set()


@pytest.mark.parametrize(("shown", "varies", "expected"), [
    ("NAME LAG\nbilling 12\naudit 0", (), True),
    ("NAME LAG\n…", (), True),
    ("…\naudit …", (), True),
    ("NAME LAG\nbilling 7\naudit 0", (NUMBER,), True),
    ("NAME LAG\nbilling 7\naudit 0", (), False),
    ("NAME LAG\nbilling 12", (), False),
    ("NAME …", (), False),
    ("GROUP LAG\n…", (NUMBER,), False),
])
def test_outputs_are_compared(shown, varies, expected):
    assert is_shown("NAME     LAG\nbilling  12\naudit    0\n", shown, varies) == expected
