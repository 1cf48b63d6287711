"""Health warns of a certificate before its expiry stops the quorum."""

from pathlib import Path

from harness import wait_for


def test_health_names_the_certificate_of_a_node_that_is_only_a_controller(start_cluster):
    cluster = start_cluster("--controllers", "1", "--brokers", "1", "--secure")
    cluster.run("cluster", "alter", "--config", "degraded.node.detection.enable=false")
    node, certificates = cluster.with_role("controller")[0]["id"], Path(cluster.client_config).parents[1]
    cluster.local("certs", "node", certificates, "--id", node, "--host", "127.0.0.1", "--days", 1, "--force")
    wait_for("a warning", lambda: f"of controller {node} expires" in cluster.attempt("cluster", "health").stdout, 30)
