#!/usr/bin/env python3
"""Puts back the faults of planted.toml, one at a time. Fails if the simulation misses too many."""

import argparse
import os
import re
import shutil
import subprocess
import sys
import time
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
COPY = ROOT / "target/planted"
SIMULATION = COPY / "target/sim/ottla-sim"
VARIABLE = "OTTLA_PLANTED"
# The search is random, so a run of at least so many faults may miss a single fault.
FAULTS_FOR_A_MISS = 10

Faults = dict[str, list[dict[str, str]]]


def build(faults: Faults) -> None:
    """Builds one program with all faults. The environment chooses among them."""
    if not COPY.exists() and (ROOT / "target/sim").exists():
        shutil.copytree(ROOT / "target/sim", SIMULATION.parent)
    listed = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")
    files = {name: (ROOT / name).read_bytes() for name in listed if (ROOT / name).is_file()}
    for fault, edits in faults.items():
        is_chosen = f'std::env::var("{VARIABLE}").is_ok_and(|it| it == "{fault}")'
        for edit in edits:
            text = files[edit["file"]].decode()
            if text.count(edit["old"]) != 1:
                sys.exit(f"{fault}: {edit['file']} must contain this exactly once: {edit['old']}")
            files[edit["file"]] = text.replace(edit["old"], edit["new"].replace("PLANTED", is_chosen)).encode()
    for name, content in files.items():
        path = COPY / name
        # Cargo rebuilds whatever was written.
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
    cargo = ["cargo", "build", "--profile", "sim", "--locked", "--target-dir", "target", "-p", "ottla-sim"]
    subprocess.run(cargo, cwd=COPY, check=True)


def simulate(fault: str, *arguments: str) -> str:
    environment = {**os.environ, VARIABLE: fault}
    command = [str(SIMULATION), "run", *arguments]
    return subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=False).stdout


def is_found(fault: str, seconds: int) -> bool:
    began = time.monotonic()
    output = simulate(fault, "--count", "1000000", "--seconds", str(seconds))
    violation = re.search(r"^seed (\d+): .*", output, re.MULTILINE)
    print(f"{fault}: {time.monotonic() - began:.0f} s, {output.splitlines()[-1].split(',')[0]}")
    if not violation:
        print("    NOT FOUND", flush=True)
        return False
    is_its_cause = "1 seeds, 0 failed" in simulate("", violation[1])
    print(f"    {'' if is_its_cause else 'ALSO WITHOUT THE FAULT: '}{violation[0][:300]}", flush=True)
    return is_its_cause


def main() -> None:
    faults: Faults = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("faults", nargs="*", help="by default all")
    parser.add_argument("--seconds", type=int, default=600, help="the time for each fault")
    arguments = parser.parse_args()
    if unknown := set(arguments.faults) - set(faults):
        parser.error(f"no fault {', '.join(sorted(unknown))}; there are: {', '.join(faults)}")
    build(faults)
    chosen = arguments.faults or list(faults)
    missed = [fault for fault in chosen if not is_found(fault, arguments.seconds)]
    print(f"found {len(chosen) - len(missed)} of {len(chosen)}")
    if len(missed) > int(len(chosen) >= FAULTS_FOR_A_MISS):
        sys.exit(f"not found: {', '.join(missed)}")


if __name__ == "__main__":
    main()
