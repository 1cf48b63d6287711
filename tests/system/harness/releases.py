"""Released versions: their programs and the data that they stored. See tests/compat/README.md."""

import functools
import json
import os
from pathlib import Path

from .base import ROOT, TARGET, fail, run

COMPAT = ROOT / "tests/compat"
COMMITS = (COMPAT / "releases.txt").read_text().split()
BUILT = TARGET / "releases"


def archive(config):
    """The folder of released programs, data and checks, or `None` if the releases are to be built."""
    if config.option.build_releases:
        return None
    named = os.environ.get("OTTLA_RELEASES")
    folder = (ROOT / (named or "../shared/compat")).resolve()
    if any(folder.glob("*/ottla.zst")):
        return folder
    return fail(f"there are no released versions in {folder} (OTTLA_RELEASES)") if named else None


def names(config):
    folder = archive(config)
    return sorted(it.parent.name for it in folder.glob("*/ottla.zst")) if folder else COMMITS


@functools.cache
def program(config, name):
    if not (folder := archive(config)):
        return Path(run(COMPAT / "build_release.sh", name).strip())
    # Another run may be using the program, so it is replaced, not overwritten.
    extracted = TARGET / "extracted-releases" / name
    extracted.parent.mkdir(parents=True, exist_ok=True)
    new = extracted.with_suffix(f".{os.getpid()}")
    run("zstd", "-dqf", folder / name / "ottla.zst", "-o", new)
    new.chmod(0o755)
    return new.replace(extracted)


def feature_level(cluster):
    # The command came with level 2.
    if "upgrade" not in cluster.local("cluster", "--help"):
        return 1
    return json.loads(cluster.run("cluster", "upgrade", "--dry-run", "-o", "json"))["level_before"]
