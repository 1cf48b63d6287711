"""The commands of `ottla`."""

import json
import shutil
import subprocess

from confluent_kafka import TopicPartition
from harness import free_ports
from harness.web import metric

from regressions.kafka import TIMEOUT, repeating, results, soon

ONE_NODE = ("--nodes", "1")


def test_an_offset_past_the_end_is_refused(shared, topic):
    """With --until-end, as it is without."""
    shared.produce(topic, range(5))
    refused = shared.attempt("consume", topic, "--offset", "999", "--until-end", timeout=TIMEOUT)
    assert refused.returncode != 0
    assert "999" in refused.stderr


def test_produce_flushes_at_the_end_of_its_input(shared, topic):
    shared.produce(topic, ["record"], "--linger", f"{2 * TIMEOUT}s", "--timeout", f"{3 * TIMEOUT}s", timeout=TIMEOUT)


def test_spaces_in_the_list_of_brokers(shared):
    """The broker behind the comma and the space is needed only while the first is down."""
    down = f"127.0.0.1:{free_ports(1)[0]}"
    shared.local("topic", "list", "--bootstrap", f"{shared.bootstrap}, {down}")
    shared.local("topic", "list", "--bootstrap", f"{down}, {shared.bootstrap}")


def test_compacting_a_topic_without_keys_warns(shared, clients):
    """Compaction removes all records without a key."""
    # Unlike the test's name, this one does not have the word that is looked for.
    topic = clients.create_topic("bare-values")
    shared.produce(topic, range(5))
    altered = shared.attempt("topic", "alter", topic, "--config", "cleanup.policy=compact")
    assert "key" in altered.stdout + altered.stderr


def test_reading_from_the_beginning_during_retention(shared, clients, name):
    """The user has named no offset that could be out of range."""
    topic = clients.create_topic(name, 20)
    producer = clients.producer()

    def write_and_trim():
        for partition in range(20):
            producer.produce(topic, "record", partition=partition)
        assert producer.flush(TIMEOUT) == 0
        results(clients.admin.delete_records([TopicPartition(topic, partition, -1) for partition in range(20)]))

    def overtaken_fetches():
        return metric(shared.bootstrap, "ottla_topic_read_errors_total", topic=topic)

    def consume_is_overtaken():
        check()
        before = overtaken_fetches()
        shared.run("consume", topic, "--from-beginning", "--until-end", timeout=TIMEOUT)
        return overtaken_fetches() > before

    with repeating(write_and_trim) as check:
        for _ in range(3):
            soon("a trim removes what a consumer is about to fetch", consume_is_overtaken)


def test_a_drill_does_not_ignore_the_client_configuration_it_is_given(ottla, directory):
    """Without --bootstrap it would drill a cluster of its own, and "passed" could be taken for that of the file."""
    config = directory / "client.toml"
    config.write_text(f'bootstrap = ["127.0.0.1:{free_ports(1)[0]}"]\n')
    command = [ottla, "drill", "controller", "--client-config", config, "--combined", "--times", "1", "--yes"]
    refused = subprocess.run(command, capture_output=True, text=True, check=False, env={"TMPDIR": directory})
    assert refused.returncode != 0
    assert "--bootstrap" in refused.stderr


def test_check_config_notices_a_controller_at_the_client_port(toml_cluster):
    """Kafka's users know the port 9092, and write it into the list of controllers. Such a cluster never forms."""
    node, *_ = [toml_cluster.add("controller", "broker") for _ in range(3)]
    assert toml_cluster.check_config(node).returncode == 0
    node["sections"]["listen"] = {"client": node["internal"], "internal": node["client"]}
    assert "this node's client port" in toml_cluster.check_config(node).stderr


def test_two_brokers_advertise_one_address(toml_cluster):
    """Clients would never reach the second one."""
    first = toml_cluster.add("controller", "broker")
    toml_cluster.launch_all()
    second = toml_cluster.add("broker", advertise={"client": first["client"]})
    toml_cluster.launch(second)
    refusal = f"advertises {first['client']} to clients, which is the address of broker {first['id']}"
    soon("the second broker is refused", lambda: refusal in toml_cluster.log(second))
    brokers = json.loads(toml_cluster.run("broker", "list", "-o", "json"))
    assert [broker["id"] for broker in brokers] == [first["id"]]


def test_a_moved_dev_directory_is_the_same_cluster(start_cluster, directory):
    """It must come up with its records, and not as an empty cluster in the old place."""
    cluster = start_cluster(*ONE_NODE, data_dir=directory / "before", processes=False)
    cluster.run("topic", "create", "orders")
    cluster.produce("orders", ["kept"])
    cluster.stop()
    (directory / "before").rename(directory / "after")
    moved = start_cluster(*ONE_NODE, data_dir=directory / "after", processes=False)
    assert moved.run("consume", "orders", "--from-beginning", "--until-end") == "kept\n"
    assert not (directory / "before").exists()


def test_dev_cluster_starts_on_a_full_disk(start_cluster, directory):
    """Otherwise no topic could be trimmed or deleted. A reserve above the disk's free space imitates a full disk."""
    cluster = start_cluster(*ONE_NODE, data_dir=directory, processes=False)
    cluster.run("topic", "create", "orders")
    cluster.produce("orders", ["record"])
    cluster.stop()
    cluster.set_config(cluster.node(1), "disk_reserve_bytes", 2 * shutil.disk_usage(directory).free)
    start_cluster(*ONE_NODE, data_dir=directory, processes=False).run("topic", "delete", "orders")


def test_clients_notice_that_their_cluster_was_replaced(start_cluster, directory):
    """A running consumer must go on with the new topic or end with a message, as when its topic is deleted."""
    port = free_ports(2)[0]

    def start_with_record(value):
        cluster = start_cluster(*ONE_NODE, "--base-port", str(port), processes=False)
        cluster.run("topic", "create", "orders")
        cluster.produce("orders", [value])
        return cluster

    output = directory / "output"
    old = start_with_record("old")
    with output.open("w") as file, subprocess.Popen(old.command("consume", "orders", "--from-beginning"), stdout=file,
                                                    stderr=subprocess.PIPE, text=True) as consumer:
        try:
            soon("the old record is read", lambda: "old" in output.read_text())
            old.stop()
            start_with_record("new")
            soon("the consumer notices", lambda: "new" in output.read_text() or consumer.poll() is not None)
        finally:
            consumer.kill()
        assert "new" in output.read_text() or "was replaced" in consumer.stderr.read()
