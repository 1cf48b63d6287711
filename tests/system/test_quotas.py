"""Clients are held to their quotas: the short form of the benchmark."""

import pytest

from bench.quotas import run as quotas


@pytest.mark.alone
@pytest.mark.shape(*quotas.SHAPE)
def test_clients_get_their_quota(cluster):
    quotas.measure(cluster, list(quotas.CLIENTS), is_short=True)
