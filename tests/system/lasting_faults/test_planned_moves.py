"""Planned leader moves lose no record that was acknowledged with acks=1."""

import json
import threading

import pytest
from confluent_kafka import ElectionType, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import TOPIC, wait_for


@pytest.mark.long("lasting-faults")
def test_a_hundred_moves(cluster, directory):
    cluster.run("topic", "create", TOPIC, "--partitions", "1")
    settings = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
    admin, producer = AdminClient(settings), Producer({**settings, "acks": 1, "linger.ms": 0})
    acknowledged, ends = set(), threading.Event()

    def note(error, record):
        if not error:
            acknowledged.add(record.value().decode())

    def write():
        number = 0
        while not ends.wait(0.0005):
            number += 1
            producer.produce(TOPIC, str(number), on_delivery=note)
            producer.poll(0)

    writer, plan = threading.Thread(target=write), directory / "plan.json"
    cluster.callback(ends.set)
    writer.start()
    leader = cluster.leading_broker(TOPIC)
    for _ in range(100):
        enough = len(acknowledged) + 100
        wait_for("the leader takes records", lambda enough=enough: len(acknowledged) >= enough)
        replicas = [(leader + it) % 3 + 1 for it in range(3)]
        leader = replicas[0]
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": TOPIC, "partition": 0, "replicas": replicas}]}))
        cluster.run("partition", "reassign", "apply", plan)
        admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition(TOPIC, 0)]).result(30)
        wait_for("the leader moves", lambda leader=leader: cluster.leading_broker(TOPIC) == leader)
    ends.set()
    writer.join()
    assert producer.flush(60) == 0
    # With acks=all, so that the records before it are committed.
    cluster.produce(TOPIC, ["last"])
    read = cluster.run("consume", TOPIC, "--from-beginning", "--until-end", "-f", "%v\\n").split()
    print(f"{len(acknowledged)} records were acknowledged")
    assert not acknowledged - set(read)
