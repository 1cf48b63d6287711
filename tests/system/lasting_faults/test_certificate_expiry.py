"""Health and check-config warn of a certificate before nodes or clients refuse it."""

import subprocess
from pathlib import Path

from harness import wait_for


def test_health_names_the_certificate_of_a_node_that_is_only_a_controller(start_cluster):
    cluster = start_cluster("--controllers", "1", "--brokers", "1", "--secure")
    cluster.run("cluster", "alter", "--config", "degraded.node.detection.enable=false")
    node, certificates = cluster.with_role("controller")[0]["id"], Path(cluster.client_config).parents[1]
    cluster.local("certs", "node", certificates, "--id", node, "--host", "127.0.0.1", "--days", 1, "--force")
    wait_for("a warning", lambda: f"of controller {node} expires" in cluster.attempt("cluster", "health").stdout, 30)


def test_check_config_warns_of_an_advertised_host_that_the_certificate_lacks(start_cluster):
    cluster = start_cluster("--nodes", "1", "--secure")
    command = [cluster.ottla, "server", "check-config", "--config", cluster.node(1)["config"]]
    for host, warns in ("127.0.0.1", False), ("other.example", True):
        cluster.local("certs", "node", Path(cluster.client_config).parents[1], "--id", 1, "--host", host, "--force")
        checked = subprocess.run(command, capture_output=True, text=True, check=True)
        assert ("not valid for the advertised host 127.0.0.1" in checked.stderr) == warns
