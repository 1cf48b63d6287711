"""Sends the same requests to Apache Kafka and to Ottla, and compares the answers."""

import contextlib
import importlib
import itertools
import json
import random
import sys
import time
from collections import Counter
from fnmatch import fnmatchcase
from types import SimpleNamespace

import pytest
from oracle import generator, servers
from oracle.compare import KINDS, Names
from oracle.session import SCENARIOS, Over, Session, Tally, Unlisted

DISKS = ("a", "b")

for area in ("cluster", "configs", "records", "groups", "streams", "share", "tiered"):
    importlib.import_module(f"oracle.scenarios_{area}")


def written(options):
    """Yields the name to repeat it by, the name in differences.toml, the function, the choice of versions."""
    for name, function in SCENARIOS.items():
        if fnmatchcase(name, options.only or "*"):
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


def prepare(_):
    servers.jars()
    servers.tiering_jars()


@pytest.mark.parametrize(("seconds", "requests"), [
    pytest.param(30, 0, id="short"), pytest.param(None, 100_000, id="long", marks=pytest.mark.long("oracle"))])
def test_same_answers(directory, start_cluster, pytestconfig, seconds, requests):
    given = pytestconfig.option
    [only] = given.only or [None]
    options = SimpleNamespace(only=only, triage=given.triage, seed=1 if given.seed is None else given.seed,
                              seconds=given.seconds or seconds, requests=requests)
    tally, passed, failures = Tally(options.triage), 0, []

    for name in "disks", "tiered", "expiring":
        (directory / name).mkdir()
    with (servers.kafka(directory) as kafka, servers.kafka(directory / "disks", DISKS) as kafka_with_disks,
          servers.kafka(directory / "tiered", tiered=True) as tiered_kafka,
          servers.kafka(directory / "expiring", expiring=True) as expiring_kafka):
        ottla, closed = (servers.ottla(start_cluster, kafka.protocol, secure) for secure in (False, True))
        pairs = {"acl": (kafka, closed),
                 "tiered": (tiered_kafka, servers.ottla(start_cluster, kafka.protocol, False, tiered=True)),
                 "expiring": (expiring_kafka, servers.ottla(start_cluster, kafka.protocol, False, expiring=True)),
                 "disks": (kafka_with_disks, servers.ottla(start_cluster, kafka.protocol, True, DISKS))}
        began = time.monotonic()
        for name, case, function, pick in itertools.chain(written(options), generated(options, tally)):
            pair = next((pairs[it] for it in case.split("_") if it in pairs), (kafka, ottla))
            session = Session(case, pair, tally, pick)
            try:
                with contextlib.closing(session), contextlib.suppress(Over):
                    function(session)
                passed += 1
            except Unlisted as unlisted:
                failures.append(f"{name}, seed {options.seed}\n{unlisted}\n  repeat: tests/system/run oracle "
                                f"--seed {options.seed} --only {name}")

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
    kinds = Counter(entry["kind"] for entry in tally.known.entries)
    print(f"{tally.counts['requests']} requests in {time.monotonic() - began:.0f} s, "
          f"{tally.counts['equal']} equal answers; entries: {', '.join(f'{kinds[k]} {k}' for k in KINDS)}")
    print(f"{passed} passed, {len(failures)} failed")
    if failures:
        pytest.fail("\n\n".join(failures), pytrace=False)


def test_a_topic_id_is_not_taken_for_a_name_of_another_scenario():
    names = Names("s1-", {})
    assert names.foreign({"Name": "s2-t"}) and not names.foreign({"TopicId": b"s2-".ljust(16)})


def server_with_errors(*codes):
    """A server whose responses have these error codes, and then the last code for ever."""
    responses = ({"ErrorCode": it} for it in itertools.chain(codes, itertools.repeat(codes[-1])))
    connection = SimpleNamespace(send=lambda *_: None, receive=lambda *_: next(responses))
    protocol = SimpleNamespace(apis={}, messages={"ListOffsetsRequest": {"validVersions": "11", "fields": []}})
    return SimpleNamespace(protocol=protocol, log_dirs={}, versions={"ListOffsets": [11]}, connect=lambda _: connection)


def test_only_a_single_list_offsets_timeout_of_kafka_is_not_a_difference():
    def compare(kafka, ottla):
        pair = server_with_errors(*kafka), server_with_errors(*ottla)
        return Session("tiered", pair, Tally(False), lambda _, versions: versions[0]).send("ListOffsets")

    timeout = "REQUEST_TIMED_OUT"
    assert compare([timeout, "NONE"], ["NONE"]) == {"ErrorCode": "NONE"}
    for kafka, ottla in [(["NONE"], [timeout, "NONE"]), ([timeout], ["NONE"]), (["KAFKA_STORAGE_ERROR", "NONE"], ["NONE"])]:
        with pytest.raises(Unlisted):
            compare(kafka, ottla)
