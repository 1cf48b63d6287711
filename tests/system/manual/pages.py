"""Takes commands from the manual, runs them, and compares what they print with what the manual shows.

An example is a fenced `sh` block. A fenced `text` block right after it is its output: stdout and stderr, as in a terminal.
"""

import os
import re
import subprocess
import textwrap
from dataclasses import dataclass
from pathlib import Path

import pytest
from harness import ROOT
from manual.outputs import is_shown

EXAMPLE = re.compile(
    r"^#+ (?P<heading>[^\n]*)$"
    r"|^ *```(?P<language>\w*)\n(?P<script>.*?)^ *```$(?:\s*^ *```text\n(?P<output>.*?)^ *```$)?", re.MULTILINE | re.DOTALL)
# The sections that a test follows, as (page, heading).
COVERED = set()


@dataclass
class Example:
    script: str
    output: str | None


def examples(page):
    """The examples of a page, by the heading of their section. The path begins at docs/."""
    found, heading = {}, None
    for it in EXAMPLE.finditer((ROOT / "docs" / page).read_text()):
        heading = it["heading"] or heading
        if it["language"] == "sh":
            output = it["output"] and textwrap.dedent(it["output"])
            found.setdefault(heading, []).append(Example(textwrap.dedent(it["script"]), output))
        else:
            assert it["language"] != "text" and not it["output"], f"{page}, {heading}: an output without a command"
    return found


def follows(page, *headings):
    """Gives a test the fixture `manual` with these sections, or with all sections of the page."""
    sections = [(page, it) for it in headings or examples(page)]
    COVERED.update(sections)
    return pytest.mark.parametrize("manual", [sections], indirect=True, ids=[page])


class Manual:
    """The examples of some sections. A test must run all of them. They share a working directory."""

    def __init__(self, sections, ottla, directory):
        self.left = {heading: examples(page)[heading] for page, heading in sections}
        self.directory, self.programs = directory / "work", directory / "bin"
        self.directory.mkdir()
        self.programs.mkdir()
        (self.programs / "ottla").symlink_to(Path(ottla).resolve())

    def run(self, heading, cluster=None, placeholders=None, before="", *, varies=(), status=0, prefix=()):
        """Runs the next example of a section, and returns what it has printed.

        `placeholders` are replaced in the commands and in the output. `before` may define further programs.
        `varies` has regular expressions for what differs from run to run. `prefix` is a command that starts the shell.
        """
        example = self.left[heading].pop(0)
        script, shown = example.script, example.output
        environment = os.environ | {"PATH": f"{self.programs}:{os.environ['PATH']}"}
        for placeholder, value in (placeholders or {}).items():
            assert placeholder in script, script
            script = script.replace(placeholder, str(value))
            shown = shown and shown.replace(placeholder, str(value))
        if cluster:
            script = script.replace("127.0.0.1:9092", cluster.bootstrap.split(",")[0])
            environment["OTTLA_BOOTSTRAP"] = cluster.bootstrap
            if cluster.client_config:
                environment["OTTLA_CLIENT_CONFIG"] = cluster.client_config
        done = subprocess.run([*prefix, "bash", "-e", "-c", f"{before}\n{script}"], cwd=self.directory, env=environment,
                              input="", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300, check=False)
        report = f"{heading}:\n{script}\nended with {done.returncode} and printed:\n{done.stdout}"
        assert done.returncode == status, report
        assert shown is None or is_shown(done.stdout, shown, varies), f"{report}\nbut the manual shows:\n{shown}"
        return done.stdout

    def run_sections(self, cluster, *headings, **options):
        """Runs what is left of these sections, or of all."""
        for heading in headings or self.left:
            while self.left[heading]:
                self.run(heading, cluster, **options)
