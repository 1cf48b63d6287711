"""The fixtures that pytest finds once this package is installed."""

# pytest is no dependency of this package, so its decorators may have no types.
# mypy: allow-untyped-decorators

from collections.abc import Iterator, Mapping

import pytest

from ._server import Server


@pytest.fixture(scope="session")
def ottla_settings() -> Mapping[str, object]:
    """Kafka's broker settings for `ottla_server`. Override this fixture in conftest.py."""
    return {}


@pytest.fixture(scope="session")
def ottla_server(ottla_settings: Mapping[str, object]) -> Iterator[Server]:
    """A Kafka-compatible broker that all tests share."""
    with Server(ottla_settings) as server:
        yield server


@pytest.fixture(scope="session")
def kafka_bootstrap(ottla_server: Server) -> str:
    """The value for `bootstrap.servers`, as host:port."""
    return ottla_server.bootstrap
