"""gRPC writes all that it reads, and carries it compressed."""

import random
import re
import subprocess
import sys
from compression import zstd

import grpc
import pytest
from harness import wait_for
from stubs.build import BUILT, PAGE, PROGRAMS, python
from stubs.calls import TIMEOUT, Log, pb, records

COPIER = (PROGRAMS / "copier.py").read_text()


def prepare(_):
    python()


def start_copier(cluster, topic, program=COPIER):
    python()
    program = program.replace('"orders', f'"{topic}').replace('"invoices"', f'"{topic}-copy"').replace('"copier"', f'"{topic}"')
    return cluster.spawn([sys.executable, "-c", program, cluster.nodes[0]["client"], topic], cwd=BUILT)


def read_count(side, topic, count):
    return wait_for(f"{count} records in {topic}", lambda: len(found := side.read(topic, True)) >= count and found)


@pytest.mark.parametrize("seed", range(3))
def test_the_copier_copies_arbitrary_records(cluster, logs, side, seed):
    topic, dice = f"arbitrary-{seed}", random.Random(seed)
    for name in topic, f"{topic}-copy":
        side.create(name)

    def part():
        return dice.choice([None, b"", "büro".encode(), dice.randbytes(dice.choice([1, 40, 3_000]))])

    producer = side.producer(**{"compression.type": "zstd", "message.max.bytes": 5_000_000})
    values = [part() for _ in range(300)]
    values[dice.randrange(300)] = b'{"a":1}' * 240_000
    for value in values:
        headers = [(dice.choice(["", "trace", "ü"]), part()) for _ in range(dice.randrange(4))]
        producer.produce(topic, value, part(), headers=headers, timestamp=dice.randrange(1, 1 << 40))
    assert producer.flush(TIMEOUT) == 0
    # librdkafka writes neither a missing timestamp nor one before 1970.
    logs[0].Publish(topic=topic, records=[{"value": "undated", "timestamp_ms": it} for it in (-1, -86_400_000)])
    copier = start_copier(cluster, topic)
    assert [it[2:] for it in read_count(side, f"{topic}-copy", 302)] == [it[2:] for it in side.read(topic)]
    copier.kill()


def test_the_recipe_for_dead_letters(cluster, side, topic):
    for name in f"{topic}-copy", f"{topic}-dead":
        side.create(name)
    side.write(topic, ['{"item": "tea"}', "no JSON", "{}", '{"item": "milk"}'], partition=0)
    [recipe] = (it for it in re.findall(r"(?s)```python\n(.*?)```", PAGE) if "orders-dead" in it)
    copier = start_copier(cluster, topic, "import json\n" + re.sub(r"(?s) +records = .*?writes = [^\n]*\n", lambda _: recipe, COPIER))
    assert [it[4] for it in read_count(side, f"{topic}-copy", 2)] == [b"tea", b"milk"]
    dead = [(it[4], dict(it[5])["origin"]) for it in read_count(side, f"{topic}-dead", 2)]
    assert dead == [(b"no JSON", b"0@1"), (b"{}", b"0@2")]
    wait_for("the commit", lambda: side.committed(topic, topic).offset == 4)
    copier.kill()


@pytest.mark.smoke
def test_a_channel_with_gzip_publishes_and_subscribes(cluster, topic):
    log = Log(cluster.nodes[0]["client"], compression=grpc.Compression.Gzip)
    call = {"topic": topic, "partition": 0, "records": records("x" * 5_000), "producer": log.CreateProducer().producer}
    log.Publish(**call, sequence=1)
    assert len(list(log.stub.PublishStream(iter([pb.PublishStreamRequest(**call, sequence=2)]), timeout=TIMEOUT))) == 1
    responses = log.Subscribe(topic=topic, earliest=True, until_end=True)
    assert [record.value for it in responses for record in it.records] == ["x" * 5_000] * 2


def test_calls_with_zstd_publish_and_subscribe(cluster, logs, topic):
    def call(name, request):
        packed = zstd.compress(request.SerializeToString())
        command = ["curl", "-sS", "--http2-prior-knowledge", "--data-binary", "@-", "-H", "content-type: application/grpc",
                   "-H", "grpc-encoding: zstd", f"http://{cluster.nodes[0]['client']}/ottla.v1.LogService/{name}"]
        message = b"\1" + len(packed).to_bytes(4) + packed
        return subprocess.run(command, input=message, capture_output=True, check=True, timeout=TIMEOUT).stdout

    fields = {"topic": topic, "partition": 0, "records": records("x" * 5_000), "producer": logs[0].CreateProducer().producer}
    call("Publish", pb.PublishRequest(**fields, sequence=1))
    call("PublishStream", pb.PublishStreamRequest(**fields, sequence=2))
    stream, values = call("Subscribe", pb.SubscribeRequest(topic=topic, earliest=True, until_end=True)), []
    while stream:
        end = 5 + int.from_bytes(stream[1:5])
        values += [it.value for it in pb.SubscribeResponse.FromString(zstd.decompress(stream[5:end])).records]
        stream = stream[end:]
    assert values == ["x" * 5_000] * 2
