"""Placement, settings of one broker, dashboards and Kafka's tools."""

import contextlib
import json
import re
import socket
import subprocess
import time
import urllib.request

import pytest
from confluent_kafka import Producer
from harness import free_ports, java, run, wait_for


def replicas(nodes, topic):
    return [it.split(",") for it in re.findall(r"Replicas: (\S+)", nodes.kafka("topics", "--describe", "--topic", topic))]


def configure(nodes, broker, flag, value):
    nodes.kafka("configs", "--alter", "--broker", broker, flag, value)


def write(nodes, topic, count):
    return nodes.tool("kafka-producer-perf-test", "--topic", topic, "--num-records", count, "--record-size", 1000,
                      "--throughput", -1, "--producer-props", f"bootstrap.servers={nodes.bootstrap()}",
                      "batch.size=16384")


def test_the_replication_factor_changes_by_rack_and_under_each_throttle(nodes):
    for node, rack in zip(nodes.voters(3), "aab"):
        node.settings["broker.rack"] = rack
    nodes.start()
    nodes.kafka("topics", "--create", "--topic", "t", "--replica-assignment", "1,2")
    write(nodes, "t", 3000)

    def seconds(factor, *flags):
        began = time.monotonic()
        nodes.tool("topic", "alter", "t", "--replication-factor", factor, "--bootstrap", nodes.bootstrap(), *flags)
        return time.monotonic() - began

    configure(nodes, 3, "--add-config", "follower.replication.throttled.rate=1000000")
    assert seconds(2) > 2
    assert replicas(nodes, "t") == [["1", "3"], ["2", "3"]]
    nodes.tool("partition", "reassign", "status", "--remove-limit", "--bootstrap", nodes.bootstrap())
    assert seconds(3, "--bandwidth", "500KiB") > 2
    seconds(2)
    assert replicas(nodes, "t") == [["1", "3"], ["2", "3"]]
    assert "throttled" not in nodes.kafka("configs", "--describe", "--entity-type", "brokers")


def test_a_brokers_settings_act_at_once_and_survive_a_restart(nodes):
    (node,) = nodes.voters(1)
    node.settings["log.dirs"] = f"{node.data},{node.data}b"
    nodes.start()
    configure(nodes, 1, "--add-config", f"cordoned.log.dirs={node.data},max.connections=20")
    node.restart()
    nodes.kafka("topics", "--create", "--topic", "t", "--partitions", 4)

    def counts():
        dirs = json.loads(nodes.kafka("log-dirs", "--describe").splitlines()[-1])["brokers"][0]["logDirs"]
        return [len(it["partitions"]) for it in dirs]

    wait_for("all replicas are in the other directory", lambda: counts() == [0, 4], detail=counts)
    configure(nodes, 1, "--add-config", f"cordoned.log.dirs=[{node.data},{node.data}b]")
    with pytest.raises(AssertionError, match="cordoned"):
        nodes.kafka("topics", "--create", "--topic", "u")
    for lockout in ("max.connections", "max.connections.per.ip"):
        with pytest.raises(AssertionError, match="from 1 to|locks out"):
            configure(nodes, 1, "--add-config", f"{lockout}=0")
    with contextlib.ExitStack() as stack:
        for _ in range(21):
            stack.enter_context(socket.create_connection(("127.0.0.1", node.ports["CLIENT"])))
        node.logs("too many are open")


def test_server_stop_reads_each_file_where_its_server_does(nodes):
    start = nodes.directory / "kafka-server-start"
    start.symlink_to(nodes.ottla)
    first, second = nodes.add(), nodes.add()
    for node in (first, second):
        # No other node on this machine has this id.
        node.settings["node.id"] = node.ports["CLIENT"]
        home = nodes.directory / f"home-{node.id}"
        home.mkdir()
        node.file().rename(home / "server.properties")
        with node.output.open("w") as log:
            node.process = subprocess.Popen([start, "server.properties"], cwd=home, env={}, stdout=log, stderr=log)
        node.logs()
    nodes.tool("kafka-server-stop", "--node-id", first.settings["node.id"], cwd=home)
    assert first.process.wait(60) == 0 and second.process.poll() is None


def test_the_jmx_exporters_option_opens_its_port(nodes):
    (node,), (port,) = nodes.voters(1), free_ports(1)
    node.environment = {"KAFKA_OPTS": f"-javaagent:/opt/jmx_prometheus_javaagent.jar=127.0.0.1:{port}:/opt/kafka.yml"}
    nodes.start()
    write(nodes, "t", 7)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}/metrics") as page:
        lines = page.read().decode().splitlines()
    for line in ('kafka_server_brokertopicmetrics_messagesin_total{topic="t"} 7',
                 'kafka_server_brokertopicmetrics_messagesinpersec{topic="t"} 7',
                 'kafka_server_BrokerTopicMetrics_Count{name="MessagesInPerSec",topic="t"} 7',
                 'kafka_controller_KafkaController_Value{name="ActiveControllerCount"} 1'):
        assert line in lines


def test_the_perf_tools_and_the_round_robin_partitioner(nodes):
    nodes.voters(1)[0].start().logs()
    nodes.kafka("topics", "--create", "--topic", "t", "--partitions", 3)
    nodes.kafka("console-producer", "--topic", "t", "--command-property",
                "partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner", input="x\n" * 6)
    assert nodes.kafka("get-offsets", "--topic", "t").split() == ["t:0:2", "t:1:2", "t:2:2"]
    assert re.search(r"^2000 records sent, [\d.]+ records/sec .* ms 99\.9th\.$", write(nodes, "t", 2000), re.MULTILINE)
    names, values = (it.split(", ") for it in nodes.kafka("consumer-perf-test", "--topic", "t", "--messages", 2006).splitlines())
    read = dict(zip(names, values, strict=True))
    assert (read["data.consumed.in.nMsg"], read["data.consumed.in.MB"]) == ("2006", "1.9074")


def test_tools_print_what_apaches_tools_print(nodes):
    node = nodes.voters(1)[0].start().logs()
    producer = Producer(nodes.client() | {"transactional.id": "tx", "transaction.timeout.ms": 600_000})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce("t", "value", key="key", headers={"a": "b", "c": "d"})
    assert producer.flush(30) == 0

    def same(tool, of_apache, *arguments, read=str):
        theirs = run("java", *java.QUICK_JVM, "-cp", java.kafka_classpath(), f"org.apache.kafka.tools.{of_apache}",
                     *arguments, timeout=90)
        assert read(nodes.tool(f"kafka-{tool}", *arguments)) == read(theirs)

    at, partition = ("--bootstrap-server", node.address), ("--topic", "t", "--partition", 0)
    same("transactions", "TransactionsCommand", *at, "list")
    same("transactions", "TransactionsCommand", *at, "describe-producers", *partition)
    same("features", "FeatureCommand", *at, "describe")
    same("cluster", "ClusterTool", "list-endpoints", "--bootstrap-controller", node.controller)
    same("log-dirs", "LogDirsCommand", *at, "--describe", "--topic-list", "t", read=lambda it: json.loads(it.splitlines()[2]))
    assert len(nodes.kafka("transactions", "find-hanging", "--topic", "t", "--max-transaction-timeout", 0).splitlines()) == 1
    nodes.kafka("transactions", "abort", *partition, "--start-offset", 0)
    wait_for("the abort", lambda: "CompleteAbort" in nodes.kafka("transactions", "describe", "--transactional-id", "tx"))
    node.restart()
    (segment,) = (it for it in node.data.glob("**/partitions/**/*.log") if b"value" in it.read_bytes())
    same("dump-log", "DumpLogSegments", "--print-data-log", "--files", segment)
    offsets = nodes.directory / "offsets.json"
    offsets.write_text('{"partitions": [{"topic": "t", "partition": 0, "offset": 1}]}')
    assert "t-0\tlow_watermark: 1" in nodes.kafka("delete-records", "--offset-json-file", offsets)
    same("delete-records", "DeleteRecordsCommand", *at, "--offset-json-file", offsets)


@pytest.mark.long("deployments")
def test_a_static_placement_stays_for_ten_minutes_beside_the_balancer(nodes):
    """As `topicctl apply` does it: the topic is created, and its partitions are then reassigned."""
    nodes.settings["balancer.enable"] = "true"
    nodes.voters(3)
    nodes.start()
    nodes.kafka("topics", "--create", "--topic", "t", "--partitions", 40, "--replication-factor", 2)
    plan = nodes.directory / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [
        {"topic": "t", "partition": it, "replicas": [1, 2]} for it in range(40)]}))
    run("java", *java.QUICK_JVM, "-cp", java.kafka_classpath(), "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
        "--bootstrap-server", nodes.bootstrap(), "--execute", "--reassignment-json-file", plan, timeout=90)
    wait_for("the partitions have moved", lambda: replicas(nodes, "t") == [["1", "2"]] * 40)
    end = time.monotonic() + 600
    while time.monotonic() < end:
        assert replicas(nodes, "t") == [["1", "2"]] * 40
        time.sleep(5)
