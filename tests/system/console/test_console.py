"""Uses the console in a real browser, as a person does; see README.md beside this file."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
from console.proxy import start_nginx
from harness import TARGET, fail

pytestmark = pytest.mark.alone

HERE = Path(__file__).resolve().parent


def install(folder):
    """The browser's driver and the walk, which finds the driver beside itself."""
    folder.mkdir(parents=True, exist_ok=True)
    package = folder / "package.json"
    wanted = (HERE / "package.json").read_text()
    if not package.exists() or package.read_text() != wanted:
        package.write_text(wanted)
        subprocess.run(["npm", "install", "--silent", "--no-audit", "--no-fund"], cwd=folder,
                       check=True)
    for script in HERE.glob("*.mjs"):
        shutil.copy(script, folder)
    return folder


def walk(cluster, script, options, **more_actions):
    """Runs a walk. It asks on its standard output for nodes to be killed and started."""
    actions = {
        "kill": cluster.kill,
        "restart": lambda node_id: cluster.restart_broker(cluster.node(node_id)),
        **more_actions,
    }
    process = cluster.spawn(["node", script, json.dumps(options)], stdin=subprocess.PIPE,
                            stdout=subprocess.PIPE, text=True)
    for line in process.stdout:
        action, node_id = json.loads(line)
        actions[action](node_id)
        print("done", file=process.stdin, flush=True)
    if process.wait() != 0:
        fail("the console is not as it should be")


def administrator(cluster):
    """A user with a password who may change permissions, but is no super user."""
    name, password = "anna", "correct horse"
    file = cluster.data_dir / "password"
    file.write_text(password)
    cluster.run("user", "add", name, "--password-file", str(file))
    cluster.run("acl", "add", "--allow", f"User:{name}", "--operation", "all", "--cluster")
    return {"name": name, "password": password}


def shrink(pictures):
    """Pages have few colours, so a palette makes their pictures much smaller."""
    subprocess.run(["pngquant", "--force", "--ext", ".png", "--strip", "--speed", "1", "64",
                    *pictures.glob("console-*.png")], check=True)


def prepare(_):
    install(TARGET / "console")


@pytest.fixture(scope="module")
def options(pytestconfig):
    """What all walks are told."""
    pictures = pytestconfig.option.pictures
    yield {"browser": shutil.which("chromium") or fail("chromium is not installed"),
           "pictures": pictures and str(pictures),
           "screenshots": str(TARGET / "console" / "screenshots")}
    if pictures:
        shrink(pictures)


@pytest.mark.shape("--nodes", "3")
def test_walk(options, cluster):
    walk(cluster, install(TARGET / "console") / "walk.mjs",
         options | {"brokers": {node["id"]: node["client"] for node in cluster.nodes}})


@pytest.mark.shape("--nodes", "1", "--secure")
def test_walk_on_a_secured_cluster(options, cluster):
    walk(cluster, install(TARGET / "console") / "closed.mjs",
         options | {"broker": cluster.bootstrap, "administrator": administrator(cluster)})


@pytest.mark.long("charts")
def test_charts(options, cluster):
    topic = "archive"
    cluster.run("topic", "create", topic, "--partitions", "3", "--replication-factor", "1")

    def reassign(node_id):
        """Moves all partitions of the topic to a broker, so slowly that they do not get there."""
        plan = cluster.data_dir / "plan.json"
        moves = [{"topic": topic, "partition": it, "replicas": [node_id]} for it in range(3)]
        plan.write_text(json.dumps({"version": 1, "partitions": moves}))
        cluster.run("partition", "reassign", "apply", str(plan), "--bandwidth", "20KiB")

    brokers = {node["id"]: node["client"] for node in cluster.with_role("broker")}
    walk(cluster, install(TARGET / "console") / "charts.mjs",
         options | {"brokers": brokers, "moved": topic}, reassign=reassign)


@pytest.mark.long("console")
@pytest.mark.shape("--nodes", "1", "--secure")
@pytest.mark.parametrize(("keyboard", "strips_path"), [(False, True), (True, False)], ids=["mouse", "keyboard"])
def test_daily_work_behind_nginx(options, cluster, directory, keyboard, strips_path):
    node, password = cluster.node(1), "correct horse"
    cluster.stop_node(1)
    cluster.set_config(node, "hosts", '[]\ncluster_name = "production"' + '\nbase_path = "/ottla"' * (not strips_path))
    cluster.restart_broker(node)
    for user in "admin", "viewer":
        cluster.run("user", "add", user, input=password)
    for resource in ["--topic", "orders"], ["--group", "billing"]:
        cluster.run("acl", "add", "--allow", "User:viewer", "--operation", "describe", *resource)
    # Without Write on any topic, a producer is refused before it names its topic.
    cluster.run("acl", "add", "--allow", "User:viewer", "--operation", "write", "--topic", "other")

    def fill(count):
        orders = (f'{{"number": {it}, "note": "delivery to the front desk"}}' for it in range(count))
        cluster.produce("orders", orders, "--subject", "orders-value", timeout=600)
        cluster.run("consume", "orders", "--group", "billing", "--from-beginning", "-n", "1", "-o", "json")

    walk(cluster, install(TARGET / "console") / "daily.mjs", options | {
        "proxy": start_nginx(cluster, directory, strips_path), "password": password, "keyboard": keyboard,
        "records": 1_000_000, "screenshots": None if keyboard else options["screenshots"]}, fill=fill)
    audited = [it for it in (cluster.data_dir / "restarted-1.log").read_text().splitlines() if "ottla::audit" in it]
    for change in "topic orders created", "has version 1", "record produced to orders", "group billing", "records deleted":
        assert any(change in it and "User:admin" in it for it in audited), change
    for operation, name in [("create", "orders"), ("write", "orders-value"), ("write", "orders"), ("read", "orders"),
                            ("read", "billing"), ("delete", "orders")]:
        wanted = "denied", "User:viewer", f"operation={operation} ", f'name="{name}"'
        assert any(all(part in it for part in wanted) for it in audited), wanted
