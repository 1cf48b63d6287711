"""Other people's serializers, unchanged, while the registry's coordinator is killed."""

import http.client
import itertools
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka.schema_registry import header_schema_id_serializer
from harness import wait_for
from harness.registry import TOPIC, Registry, numbered, replicas_of_registry
from mirror.source import Side
from schemas import peers

KILLS, RETRY_BACKOFF = 2, 0.02


def prepare(config):
    peers.build()


def order(number):
    return {"number": number, "items": ["tea", "Öl"], "address": {"city": "Tromsø"}}


@pytest.fixture(scope="module")
def cluster(start_module_cluster):
    """Its fourth broker has no replica of the registry, so it is never killed."""
    cluster = start_module_cluster("--controllers", "1", "--brokers", "4")
    cluster.run("schema", "list")
    return cluster


def bystander(cluster):
    replicas = replicas_of_registry(cluster)
    return next(it["client"] for it in cluster.with_role("broker") if it["id"] not in replicas)


def with_kills(cluster, *steps):
    """Repeats each step in a thread, with rising numbers. The coordinator dies while all are at work."""
    done, stop = [0] * len(steps), threading.Event()

    def repeat(index):
        while not stop.is_set():
            steps[index](done[index])
            done[index] += 1

    with ThreadPoolExecutor(len(steps)) as pool:
        running = [pool.submit(repeat, it) for it in range(len(steps))]

        def go_on(rounds):
            goals = [it + rounds for it in done]
            wait_for("clients go on", lambda: any(it.done() for it in running) or all(map(int.__ge__, done, goals)))

        try:
            for _ in range(KILLS):
                go_on(5)
                node = cluster.kill(cluster.leading_broker(TOPIC))
                go_on(5)
                cluster.restart(node)
                cluster.healthy()
        finally:
            stop.set()
        for it in running:
            it.result()


def test_each_language_reads_what_each_has_written(cluster):
    urls, languages, written = [f"http://{bystander(cluster)}"], peers.start(cluster), []
    pairs = list(itertools.product(languages, peers.FORMATS))

    def step(number):
        writer, kind = pairs[number % len(pairs)]
        topic = f"{writer}-{kind}-{number}"
        value = languages[writer].write(urls, kind, topic, order(number + 1))
        for name, reader in languages.items():
            assert reader.read(urls, kind, topic, value) == order(number + 1), (topic, name)
        written.append((kind, topic, value))

    with_kills(cluster, step)
    assert len(written) >= 2 * len(pairs)
    # Text or descriptor, and however it is printed: one schema, one id.
    assert len({(kind, value[:5]) for kind, _, value in written}) == len(peers.FORMATS)
    side = Side(cluster.bootstrap)
    for number, (_, topic, value) in enumerate(written[:len(pairs)]):
        side.create(topic, configs={"value.schema.validation": "payload"})
        producer = side.producer()
        producer.produce(topic, value)
        assert producer.flush(30) == 0
        assert json.loads(cluster.run("consume", topic, "--decode", "--offset", "0:end")) == order(number + 1)


def test_no_id_is_given_twice(cluster):
    ids = []

    def client(address, name):
        registry = Registry(address)

        def step(number):
            # Two clients of the same name race for each schema.
            schema = {"schema": json.dumps(numbered(f"{name} {number}"))}
            try:
                status, body = registry.attempt("POST", f"/subjects/{name}-{number % 5}/versions", schema)
            except (OSError, http.client.HTTPException) as error:
                status, body = 500, error
            if status == 200:
                ids.append((body["id"], f"{name} {number}"))
            else:
                assert status == 500 and address != bystander_address, body
                time.sleep(RETRY_BACKOFF)
        return step

    bystander_address = bystander(cluster)
    brokers = [it["client"] for it in cluster.with_role("broker")]
    with_kills(cluster, *(client(address, f"race{index % 2}") for index, address in enumerate(brokers)))
    assert len({it for it, _ in ids}) == len({it for _, it in ids}) == len(set(ids)) > 20
    registry = Registry(bystander_address)
    for number, doc in set(ids):
        assert json.loads(registry.get(f"/schemas/ids/{number}")["schema"])["doc"] == doc


@pytest.mark.parametrize("kind", peers.FORMATS)
def test_a_guid_in_a_header_is_validated_and_decoded(cluster, kind):
    urls, topic, headers, python = [f"http://{bystander(cluster)}"], f"header-{kind}", [], peers.Python()
    side = Side(cluster.bootstrap)
    side.create(topic, configs={"value.schema.validation": "payload"})
    value = python.write(urls, kind, topic, order(1), headers, **{"schema.id.serializer": header_schema_id_serializer})
    assert headers[0][1][0] == 1
    producer = side.producer()
    producer.produce(topic, value, headers=headers)
    assert producer.flush(30) == 0
    assert python.read(urls, kind, topic, value, headers) == order(1)
    assert json.loads(cluster.run("consume", topic, "--decode", "--offset", "0:end")) == order(1)
