"""Quorums that are described by bootstrap servers and the flags of kafka-storage."""

import json
import re
import shutil
import subprocess

import pytest
from deployments.test_links import logins, secure
from harness import java, run, wait_for
from harness.nodes import jaas
from swap import client


def dynamic(nodes, count, roles="controller"):
    controllers = [nodes.add(roles) for _ in range(count)]
    nodes.settings["controller.quorum.bootstrap.servers"] = ",".join(it.controller for it in controllers)
    return controllers


def quorum(node, *arguments):
    return node.nodes.tool("kafka-metadata-quorum", "--bootstrap-controller", node.controller, *arguments)


def await_voters(node, ids):
    """Returns the directory id of each voter."""
    def voters():
        try:
            status = quorum(node, "describe", "--status")
        except AssertionError as error:
            return print(error)
        found = {it["id"]: it["directoryId"] for it in json.loads(re.search("CurrentVoters: +(.*)", status)[1])}
        return sorted(found) == ids and found

    return wait_for(f"the voters are {ids}", voters)


@pytest.mark.smoke
def test_a_standalone_quorum_grows_and_shrinks(nodes):
    first, second, third, fourth = dynamic(nodes, 4)
    first.format("--standalone")
    second.format("--no-initial-controllers")
    for node in (third, fourth):
        node.format("--no-initial-controllers").settings["controller.quorum.auto.join.enable"] = "true"
    fourth.settings["controller.quorum.bootstrap.servers"] = f":{first.ports['CONTROLLER']}"
    broker = nodes.add("broker")
    nodes.start()
    await_voters(second, [1, 3, 4])
    quorum(second, "--command-config", second.file(), "add-controller")
    assert re.search('CurrentVoters:.*"id": 2', quorum(first, "describe", "--status"))
    directories = await_voters(first, [1, 2, 3, 4])
    quorum(third, "remove-controller", "-i", 1, "-d", directories[1])
    await_voters(second, [2, 3, 4])
    first.kill()
    for node in (second, third, broker):
        node.restart()
    client.exchange(nodes.client(), "t", "a", "a")


def test_apaches_tool_describes_initial_controllers(nodes):
    controllers = dynamic(nodes, 3, "broker,controller")
    for node in controllers:
        node.format("--initial-controllers", ",".join(f"{it.id}@{it.controller}:{'A' * 22}" for it in controllers))
    nodes.start()
    status = run("java", *java.QUICK_JVM, "-cp", java.kafka_classpath(), "org.apache.kafka.tools.MetadataQuorumCommand",
                 "--bootstrap-controller", controllers[2].controller, "describe", "--status", timeout=90)
    assert "the-cluster" in status and all(it.controller in status for it in controllers), status


def test_standalone_controllers_found_only_one_cluster(nodes):
    first, second, third = (it.format("--standalone") for it in dynamic(nodes, 3))
    nodes.settings["controller.quorum.auto.join.enable"] = "true"
    second.start().logs(f"waiting for {first.controller}")
    third.start()
    first.start().logs()
    before = await_voters(first, [1, 2, 3])
    first.kill()
    shutil.rmtree(first.data)
    first.settings["controller.quorum.auto.join.enable"] = "false"
    first.format("--standalone").start().logs("already belongs to a cluster")
    wait_for("its new directory votes", lambda: await_voters(second, [1, 2, 3])[1] != before[1])


def test_a_wiped_standalone_controller_waits_for_the_others(nodes):
    first, second, third = dynamic(nodes, 3)
    nodes.settings["controller.quorum.auto.join.enable"] = "true"
    first.format("--standalone")
    nodes.start()
    before = await_voters(first, [1, 2, 3])
    for node in first, second, third:
        node.kill()
    shutil.rmtree(first.data)
    first.format("--standalone").start().logs("which may have a cluster")
    second.start()
    third.start()
    wait_for("its new directory votes", lambda: await_voters(second, [1, 2, 3])[1] != before[1])


def test_the_operator_says_that_a_cluster_is_new(nodes):
    first, _ = dynamic(nodes, 2)
    first.format("--standalone").start().logs("--new-cluster")
    first.format("--standalone", "--new-cluster")
    await_voters(first, [1])
    with pytest.raises(AssertionError, match="already belongs to a cluster"):
        first.format("--standalone", "--new-cluster")
    assert not (first.data / "new-cluster").exists()


def test_format_fails_where_kafkas_does(nodes):
    (node,) = dynamic(nodes, 1)
    node.format("--standalone").format("--standalone", "--ignore-formatted")
    for flags in (["-c", node.file(), "-t", "the-cluster"], ["-c", node.file(), "-t", "another", "--ignore-formatted"],
                  ["-c", f"{node.file()}.missing", "-t", "the-cluster"], ["-t", "the-cluster"], ["-c", node.file(), "-g"]):
        done = subprocess.run([nodes.ottla, "kafka-storage", "format", *flags], capture_output=True, check=False)
        assert done.returncode == 1, flags


def test_a_standalone_controller_with_a_wrong_password_founds_no_cluster(nodes):
    secure(nodes, "PLAINTEXT", "SASL_PLAINTEXT")
    first, second = dynamic(nodes, 2)
    second.start().logs("waiting to be added")
    first.settings |= logins("PLAIN", jaas("node", "wrong", ["node"]))
    first.format("--standalone").start().logs("check the credentials of the controller listener")


def test_controllers_with_different_cluster_ids_found_none(nodes):
    for node in [it.format(cluster=f"id-{it.id}").start() for it in nodes.voters(2, "controller")]:
        node.logs("give all nodes the same CLUSTER_ID")


def test_an_existing_cluster_keeps_its_id(nodes):
    (node,) = nodes.voters(1)
    node.environment = {"CLUSTER_ID": "first"}
    nodes.start()
    node.environment = {"CLUSTER_ID": "second"}
    node.restart()
    node.logs("the cluster keeps its id first")
    assert client.Producer(nodes.client()).list_topics(timeout=30).cluster_id == "first"
    assert nodes.kafka("cluster", "cluster-id") == "Cluster ID: first\n"
