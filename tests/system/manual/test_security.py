"""The examples of security.md, acls.md and quotas.md."""

import shutil
from pathlib import Path

import pytest
from harness import wait_for
from manual.hosts import NODES, Hosts
from manual.pages import follows

pytestmark = pytest.mark.long("manual")
MTLS, REVOKE = "Client certificates (mTLS)", "Revoke a certificate (CRL)"
RENEW, ROTATE = "Renew a certificate", "Rotate the CA"


@pytest.fixture
def hosts(manual, ottla, directory):
    with Hosts(manual, directory) as it:
        it.set_up_from_archive(ottla)
        yield it


def list_topics(hosts, node, user):
    return hosts.ottla("topic", "list", "--bootstrap", f"host-{node}:9092", "--client-config", f"{user}/client.toml")


def run_and_wait_for_reload(hosts, heading, nodes):
    def reloads(node):
        return hosts.log(node).count("new certificates or keys are in use")

    before = {it: reloads(it) for it in nodes}
    hosts.run(heading)
    wait_for("the nodes use the new files", lambda: all(reloads(it) > before[it] for it in nodes))


@follows("security.md", "Certificates and the CA")
def test_certificates_are_made(manual):
    manual.run_sections(None)


@follows("security.md", MTLS, "Audit log", REVOKE)
def test_a_client_certificate_works_until_it_is_revoked(hosts):
    hosts.run(MTLS)
    hosts.run(MTLS)
    wait_for("all brokers know the ACLs", lambda: all("orders" in list_topics(hosts, it, "certs/billing").stdout for it in NODES))
    hosts.run_sections(MTLS, "Audit log")
    for _ in range(3):
        hosts.run(REVOKE)
    assert "revoked" in hosts.run(REVOKE, status=1).lower()
    assert all(list_topics(hosts, it, "certs/billing").returncode != 0 for it in NODES)


@follows("security.md", RENEW, ROTATE)
def test_certificates_and_the_ca_are_replaced_without_a_restart(hosts):
    run_and_wait_for_reload(hosts, RENEW, [1])
    hosts.run(RENEW)
    while hosts.manual.left[ROTATE]:
        run_and_wait_for_reload(hosts, ROTATE, NODES)
        assert all("orders" in list_topics(hosts, it, "certs/admin").stdout for it in NODES)
    assert all(list_topics(hosts, it, "old-certs/admin").returncode != 0 for it in NODES)


@follows("acls.md")
def test_acls(manual, start_cluster):
    cluster = start_cluster("--nodes", "1", "--secure")
    cluster.run("topic", "create", "orders")
    shutil.copytree(Path(cluster.client_config).parents[1], manual.directory / "certs")
    for heading, left in manual.left.items():
        while left:
            manual.run(heading, cluster, {"host-1:9092": cluster.bootstrap} if "host-1" in left[0].script else None)


@follows("quotas.md")
def test_quotas(manual, start_cluster):
    manual.run_sections(start_cluster("--nodes", "1"))
