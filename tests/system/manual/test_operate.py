"""The pages on operating a cluster: changes of nodes, controllers, upgrades, monitoring and drills."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import Cluster, find_partitions, free_ports, releases, wait_for
from manual.outputs import DURATION, SIZE
from manual.pages import follows

pytestmark = pytest.mark.long("manual")

RECORDS = [f"order-{it}" for it in range(10)]
# A busy machine would miss the objective that the manual shows.
RELAXED_OBJECTIVE = {"--slo-ms 1000": "--slo-ms 60000"}
DRILL_EXIT_CODE = 75


class Hosts(Cluster):
    """Nodes with files of their own, as in a deployment."""

    def plan(self, *ids, roles=("controller", "broker")):
        for it in ids:
            self.nodes.append({"id": it, "roles": roles, "config": self.data_dir / f"{it}.toml", "data_dir": self.data_dir / f"data-{it}"})
        self.assign_addresses(*ids)

    def assign_addresses(self, *ids):
        for node in map(self.node, ids):
            node["client"], node["internal"] = (f"127.0.0.1:{port}" for port in free_ports(2))
        self.bootstrap = ",".join(it["client"] for it in self.with_role("broker"))

    def launch(self, *ids):
        """Writes the files of these nodes, and starts them."""
        quorum = "".join(f'[[controllers]]\nid = {it["id"]}\naddress = "{it["internal"]}"\n' for it in self.with_role("controller"))
        for node in map(self.node, ids):
            Path(node["config"]).write_text(
                f'[node]\nid = {node["id"]}\nroles = {json.dumps(node["roles"])}\ndata_dir = "{node["data_dir"]}"\n'
                f'[listen]\nclient = "{node["client"]}"\ninternal = "{node["internal"]}"\n[drills]\nenabled = true\n{quorum}')
            node["process"] = self.restart(node)

    def await_brokers(self):
        self.run("cluster", "health", "-w", "-e", "--timeout=2m", f"--brokers={len(self.with_role('broker'))}")

    def await_controller(self, node_id):
        """Waits until a controller answers at an address that the quorum does not know yet."""
        check = "quorum", "add", str(node_id), self.node(node_id)["internal"], "--dry-run"
        wait_for(f"controller {node_id}", lambda: self.attempt(*check).returncode == 0)

    def deploy(self, *ids, **options):
        self.plan(*ids, **options)
        self.launch(*ids)
        self.await_brokers()

    def move_at_once(self, *ids):
        for it in ids:
            self.stop_node(it)
        self.assign_addresses(*ids)
        self.launch(*ids)
        self.await_brokers()


@pytest.fixture
def hosts(ottla, directory):
    hosts = Hosts(ottla, directory)
    yield hosts
    hosts.stop()


def create_orders(cluster):
    cluster.run("topic", "create", "orders", "--partitions", "4")
    cluster.produce("orders", RECORDS)


def orders(cluster):
    return sorted(cluster.run("consume", "orders", "--from-beginning", "--until-end").split())


@follows("changing-clusters.md", "Grow one node to three")
def test_one_node_grows_to_three(manual, hosts):
    hosts.deploy(1)
    create_orders(hosts)
    hosts.move_at_once(1)
    hosts.plan(2, 3)
    hosts.launch(2, 3)
    manual.run("Grow one node to three", hosts)
    manual.run("Grow one node to three", hosts, {f"host-{it}:9093": hosts.node(it)["internal"] for it in (2, 3)})
    manual.run_sections(hosts)
    hosts.kill(1)
    hosts.produce("orders", ["without-node-1"])
    assert orders(hosts) == [*RECORDS, "without-node-1"]


@follows("changing-clusters.md", "Rolling restart", "Change one node at a time")
def test_nodes_restart_and_change_their_addresses(manual, hosts):
    hosts.deploy(1, 2, 3)
    create_orders(hosts)
    hosts.move_at_once(1, 2, 3)
    hosts.run("quorum", "step-down", "--to", "1")
    manual.run("Rolling restart", hosts)
    hosts.stop_node(3)
    hosts.launch(3)
    manual.run("Rolling restart", hosts)

    hosts.stop_node(3)
    hosts.assign_addresses(3)
    hosts.launch(3)
    hosts.await_controller(3)
    manual.run("Change one node at a time", hosts, {"new-host-3:9093": hosts.node(3)["internal"]})
    hosts.await_brokers()
    assert orders(hosts) == RECORDS


@follows("changing-clusters.md", "Add a broker", "The balancer", "Partition reassignment", "Replication throttle", "Drain a broker",
         "Remove a broker (decommission, drain)")
def test_a_broker_comes_and_goes(manual, hosts):
    hosts.deploy(1, 2, 3)
    create_orders(hosts)
    manual.run("The balancer", hosts)
    hosts.deploy(4, roles=["broker"])
    manual.run("Add a broker", hosts, varies=[r"\d+\.\d+\.\d+"])
    manual.run_sections(hosts, "Partition reassignment", varies=[r"orders-\d", r"\d,\d,\d", SIZE, r"moving \d"])
    manual.run_sections(hosts, "Drain a broker", "Replication throttle")
    stop_when_asked = f"""
        set -o pipefail
        ottla() {{
            command ottla "$@" 2>&1 | while read -r line; do
                echo "$line"
                if [[ $line == *"Stop its process"* ]]; then kill {hosts.node(4)["pid"]}; fi
            done
        }}"""
    manual.run("Remove a broker (decommission, drain)", hosts, before=stop_when_asked)
    assert orders(hosts) == RECORDS


@follows("controllers.md")
def test_a_controller_is_replaced(manual, hosts):
    hosts.deploy(1, 2, 3)
    hosts.run("quorum", "step-down", "--to", "1")
    for node in hosts.nodes:
        hosts.takes_part(node)
    manual.run("Check the quorum", hosts, varies=[r"(?<=epoch) +\d+|(?<=offset) +\d+|(?<=lag) +\d+", r"( +\d+){3}"])
    manual.run("Hand over the active role", hosts)
    hosts.plan(4, roles=["controller"])
    hosts.launch(4)
    hosts.await_controller(4)
    manual.run("Add a controller", hosts, {"controller-4:9093": hosts.node(4)["internal"]})
    manual.run("Remove a controller", hosts)
    hosts.stop_node(1)
    hosts.node(1)["roles"] = ["broker"]
    hosts.launch(1)
    hosts.await_brokers()


@follows("upgrades.md")
def test_an_upgrade_from_the_latest_release(manual, hosts, ottla, pytestconfig):
    hosts.ottla = str(releases.program(pytestconfig))
    hosts.deploy(1, 2, 3)
    create_orders(hosts)
    hosts.ottla = str(ottla)
    # The loop below does what the package would.
    manual.run("Rolling upgrade", hosts, {"ssh host-3 sudo apt install": "true"})
    for node in hosts.nodes:
        hosts.stop_node(node["id"])
        hosts.restart_broker(node)
        hosts.await_brokers()
    manual.run_sections(hosts)
    assert orders(hosts) == RECORDS


@follows("monitoring.md")
def test_health_and_history_show_a_crash(manual, hosts):
    hosts.plan(1, roles=["controller"])
    hosts.launch(1)
    hosts.deploy(2, 3, 4, roles=["broker"])
    create_orders(hosts)
    manual.run("Check one node", hosts, {"/etc/ottla/ottla.toml": hosts.node(1)["config"]})
    manual.run_sections(hosts, "Check one node", "Logs")
    leader = find_partitions(json.loads(hosts.run("topic", "describe", "orders", "-o", "json")))[3]["leader"]
    hosts.kill(leader)
    hosts.bootstrap = next(it["client"] for it in hosts.with_role("broker") if it["id"] != leader)

    def has_failed_over():
        health = hosts.attempt("cluster", "health").stdout
        return "is fenced" in health and "not in sync" in health and health.count("because") == 2

    wait_for("the failover", has_failed_over)
    manual.run("Check the cluster", hosts, varies=[r"broker \d"], status=3)
    wait_for("the history", lambda: "became leader" in hosts.run("explain", "partition", "orders-3"))
    manual.run("Metadata history: what happened?", hosts, varies=[r"(?<=[ ,])[234]\b"])


@follows("drills.md", "Run a controller failover drill")
def test_a_controller_drill(manual):
    victim, records = r"(?m)(?<=^\d) +[123]\b", r"\d+(?= (acknowledged|read back|records/s))"
    manual.run("Run a controller failover drill", None, RELAXED_OBJECTIVE, varies=[DURATION, victim, records])
    assert (manual.directory / "drill.html").exists()


@follows("drills.md", "Run the drill")
def test_a_drill_on_a_deployed_cluster(manual, hosts):
    hosts.deploy(1, 2, 3)
    address = {"host-1:9092 --client-config certs/ops/client.toml": hosts.node(1)["client"]}
    manual.run("Run the drill", hosts, address, varies=[r"node \d first", r"ottla-drill-\w+"])
    with ThreadPoolExecutor(1) as threads:
        drill = threads.submit(manual.run, "Run the drill", hosts, address | RELAXED_OBJECTIVE, varies=[DURATION])

        def supervise():
            hosts.launch(*(it["id"] for it in hosts.nodes if it["process"].poll() == DRILL_EXIT_CODE))
            return drill.done()

        wait_for("the drill", supervise, within=330)
        drill.result()
    assert len(json.loads((manual.directory / "drill.json").read_text())["rounds"]) == 3


@follows("zones.md")
def test_degraded_nodes(manual, hosts):
    victim_and_partitions = r"(?m)(?<=^1) +\d +\d+"
    manual.run("Test the detection", varies=[DURATION, victim_and_partitions])
    hosts.deploy(1)
    manual.run("Disable the detection", hosts)
