"""The options and fixtures of all system tests."""

import contextlib
import itertools
import os
import random
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path
from unittest import mock

import pytest
from harness import ROOT, TARGET, Cluster
from harness.claims import claimed

KEPT = pytest.StashKey[list]()


def path(text):
    return (ROOT / text).resolve()


def pytest_addoption(parser):
    add = parser.getgroup("ottla").addoption
    add("--ottla", type=path, default=TARGET / "release/ottla", help="the program under test")
    add("--operator", type=path, default=TARGET / "operator/debug/ottla-operator", help="the operator under test")
    add("--seed", type=int, help="repeats the random choices of a run")
    add("--part", help="only the long tests of this part of .ci/long; use it with -m long")
    add("--prepare", action="store_true", help="only download and build what the tests need from registries")
    add("--claims", type=path, help="an empty directory through which several runs divide the tests")
    add("--slice", default="1/1", metavar="PART/PARTS", help="with --claims: only this part of the tests")
    add("--build-releases", action="store_true", help="build the released versions, even if OTTLA_RELEASES has them")
    add("--load", help="test_grow, test_quorum: bytes or records per second, or full")
    add("--old-brokers", type=path, help="test_cut_links: the program that the brokers run, as during an upgrade")
    add("--pictures", type=path, help="test_console: write the pictures of the documentation to this folder")
    add("--only", action="append", help="test_oracle: this scenario, random or random-N; test_kubernetes: this step")
    add("--seconds", type=float, help="test_oracle: how long to send random requests")
    add("--triage", action="store_true", help="test_oracle: go on after unlisted differences, and group them")
    add("--calm", action="store_true", help="test_kubernetes: do not kill the operator")


def pytest_configure(config):
    config.stash[KEPT] = []
    # Fixtures stop their processes after SIGTERM, too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """Refuses a long test that no part of .ci/long runs, and applies --part. .ci/full has all other tests."""
    parts = subprocess.check_output([ROOT / ".ci/long", "--system-parts"], text=True).split()
    part_of = {item: "".join(mark.args) for item in items if (mark := item.get_closest_marker("long"))}
    for item, part in part_of.items():
        if part not in parts:
            raise pytest.UsageError(f"{item.nodeid} runs neither in .ci/full nor in .ci/long: "
                                    f"mark it with long(PART), where PART is one of {', '.join(parts)}")
    if config.option.part:
        items[:] = [item for item in items if part_of.get(item) == config.option.part]


def pytest_runtestloop(session):
    option = session.config.option
    if session.testsfailed or option.collectonly:
        return None
    if option.prepare:
        return prepare_modules(session)
    return run_claimed(session) if option.claims else None


def run_claimed(session):
    option = session.config.option
    for group in claimed(session.items, option.claims, option.slice):
        for item, following in itertools.pairwise([*group, None]):
            session.config.hook.pytest_runtest_protocol(item=item, nextitem=following)
            if session.shouldfail:
                raise session.Failed(session.shouldfail)
    return True


def prepare_modules(session):
    """Calls `prepare(config)` of the selected modules instead of their tests."""
    for module in dict.fromkeys(item.module for item in session.items):
        if hasattr(module, "prepare"):
            module.prepare(session.config)
    return True


def forbid_skip(report):
    if report.skipped:
        report.outcome, report.longrepr = "failed", f"no test may be skipped: {report.longrepr}"
        vars(report).pop("wasxfail", None)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    return forbid_skip((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report():
    return forbid_skip((yield))


def pytest_terminal_summary(terminalreporter, config):
    for name, kept in config.stash[KEPT]:
        terminalreporter.write_line(f"the logs and data of {name} are kept in {kept}")


@pytest.fixture(scope="session")
def ottla(pytestconfig):
    """The path of the program under test."""
    program = pytestconfig.option.ottla
    if not os.access(program, os.X_OK):
        pytest.exit(f"there is no program {program}; build it, or name another with --ottla", returncode=2)
    return program


@pytest.fixture
def seed(pytestconfig):
    """--seed, or a new one in each run."""
    chosen = pytestconfig.option.seed
    chosen = random.randrange(1_000_000) if chosen is None else chosen
    print(f"seed {chosen}")
    return chosen


@contextlib.contextmanager
def kept_on_failure(request):
    failures = request.session.testsfailed
    made = Path(tempfile.mkdtemp(prefix=f"ottla-{request.path.stem.removeprefix('test_')}-"))
    yield made
    if request.session.testsfailed > failures:
        request.config.stash[KEPT].append((request.node.name, made))
    else:
        shutil.rmtree(made)


@contextlib.contextmanager
def clusters(request, ottla):
    # Tests hand credentials to the clients of their cluster through the environment.
    with mock.patch.dict(os.environ, OTTLA=str(ottla)), contextlib.ExitStack() as stack:
        def start(*shape, program=ottla, data_dir=None, **options):
            cluster = Cluster(program, data_dir or stack.enter_context(kept_on_failure(request)))
            stack.callback(cluster.stop)
            return cluster.start(*shape, **options)

        yield start


@pytest.fixture
def directory(request):
    """An empty directory, which is kept if the test fails."""
    with kept_on_failure(request) as made:
        yield made


@pytest.fixture
def start_cluster(request, ottla, directory):
    """Starts a cluster that ends with the test, before `directory` is removed. Takes options of `ottla dev`."""
    with clusters(request, ottla) as start:
        yield start


@pytest.fixture(scope="module")
def start_module_cluster(request, ottla):
    """The same for a cluster that the tests of a module share."""
    with clusters(request, ottla) as start:
        yield start


@pytest.fixture
def cluster(request, start_cluster):
    """A healthy cluster: three controllers and three brokers, or what the marker `shape` says."""
    shape = request.node.get_closest_marker("shape")
    return start_cluster(*shape.args if shape else ())
