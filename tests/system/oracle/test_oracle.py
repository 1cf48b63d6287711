#!/usr/bin/env python3
"""Sends the same requests to Apache Kafka and to Ottla, and compares the answers."""

import argparse
import contextlib
import importlib
import itertools
import json
import random
import signal
import sys
import time
from collections import Counter

import generator
import servers
from compare import KINDS
from session import SCENARIOS, Over, Session, Tally, Unlisted

for area in ("cluster", "configs", "records", "groups"):
    importlib.import_module(f"scenarios_{area}")


def written(options):
    """Yields the name to repeat it by, the name in differences.toml, the function, the choice of versions."""
    for name, function in SCENARIOS.items():
        if options.only in (None, name):
            yield name, name, function, lambda api, versions: versions[0]
            yield name, name, function, lambda api, versions: versions[-1]


def generated(options, tally):
    """Each sequence depends only on the seed and its number."""
    single = (options.only or "").removeprefix("random-")
    if options.only not in (None, "random") and not single.isdigit():
        return
    deadline, limit = time.monotonic() + (options.seconds or 0), tally.counts["requests"] + options.requests
    for n in [int(single)] if single.isdigit() else itertools.count():
        if time.monotonic() > deadline if options.seconds else tally.counts["requests"] >= limit:
            return
        sequence = generator.Sequence(random.Random(f"{options.seed}-{n}"), acls=n % 2 == 1)
        yield f"random-{n}", "random_acl" if sequence.acls else "random", sequence.run, sequence.pick


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ottla", default="target/release/ottla", metavar="PATH")
    parser.add_argument("--seed", type=int, default=1)
    budget = parser.add_mutually_exclusive_group()
    budget.add_argument("--requests", type=int, default=2000, metavar="N", help="random requests to send")
    budget.add_argument("--seconds", type=float, metavar="S", help="how long to send random requests")
    parser.add_argument("--only", metavar="NAME", help=f"random, random-N, {', '.join(SCENARIOS)}")
    parser.add_argument("--triage", action="store_true", help="go on after unlisted differences, and group them")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    tally, passed, failures = Tally(options.triage), 0, []

    with contextlib.ExitStack() as stack:
        kafka = stack.enter_context(servers.kafka())
        ottla, closed = (stack.enter_context(servers.ottla(options.ottla, kafka.protocol, secure))
                         for secure in (False, True))
        began = time.monotonic()
        for name, case, function, pick in itertools.chain(written(options), generated(options, tally)):
            session = Session(case, (kafka, closed if "acl" in case.split("_") else ottla), tally, pick)
            try:
                with contextlib.closing(session), contextlib.suppress(Over):
                    function(session)
                passed += 1
            except Unlisted as unlisted:
                failures.append(f"{name}, seed {options.seed}\n{unlisted}\n  repeat: {sys.argv[0]} "
                                f"--ottla {options.ottla} --seed {options.seed} --only {name}")

    if options.triage:
        print("\n\n".join(failures), file=sys.stderr)
        failures = ["\n".join(f"{name} = {json.dumps(value)}" for name, value in
                              ({"unlisted": len(cases)} | it._asdict() | {"case": sorted(cases)}).items())
                    for it, cases in sorted(tally.unlisted.items())]
    # A scenario that ended early has not met all its entries and APIs.
    if options.only is None and (options.triage or not failures):
        failures += [f"stale entry in differences.toml: {it}" for it in tally.known.stale()]
        failures += [f"no scenario sends {api}" for api in ottla.versions if api not in tally.sent]
    if not tally.counts["requests"]:
        failures.append("no request was sent")
    for failure in failures:
        print(f"FAILED: {failure}\n")
    kinds = Counter(entry["kind"] for entry in tally.known.entries)
    print(f"{tally.counts['requests']} requests in {time.monotonic() - began:.0f} s, "
          f"{tally.counts['equal']} equal answers; entries: {', '.join(f'{kinds[k]} {k}' for k in KINDS)}")
    print(f"{passed} passed, {len(failures)} failed")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main())
