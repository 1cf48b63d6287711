"""Released versions: their programs and the data that they stored. See tests/compat/README.md."""

import functools
import json
import os
from pathlib import Path

from .base import ROOT, TARGET, fail, run

COMPAT = ROOT / "tests/compat"
COMMITS = (COMPAT / "releases.txt").read_text().split()
LATEST = COMMITS[-1]
BUILT = TARGET / "releases"


def archive(config):
    """The folder of released programs, data and checks, or `None` if the releases are to be built."""
    if config.option.build_releases:
        return None
    named = os.environ.get("OTTLA_RELEASES")
    folder = (ROOT / (named or "../shared/compat")).resolve()
    if (folder / LATEST / "ottla.zst").exists():
        return folder
    return fail(f"there are no released versions in {folder} (OTTLA_RELEASES)") if named else None


def build(commit):
    return Path(run(COMPAT / "build_release.sh", commit).strip())


@functools.cache
def program(config):
    """The program of the latest release."""
    if not (folder := archive(config)):
        return build(LATEST)
    # Another run may be using the program, so it is replaced, not overwritten.
    extracted = TARGET / "extracted-releases" / LATEST
    extracted.parent.mkdir(parents=True, exist_ok=True)
    new = extracted.with_suffix(f".{os.getpid()}")
    run("zstd", "-dqf", folder / LATEST / "ottla.zst", "-o", new)
    new.chmod(0o755)
    return new.replace(extracted)


def feature_level(cluster):
    return json.loads(cluster.run("cluster", "upgrade", "--dry-run", "-o", "json"))["level_before"]
