"""The tour of aiokafka."""

import asyncio
import signal
import sys
import time

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic

import secured

SECURITY = secured.aiokafka()
CODECS = [None, "gzip", "snappy", "lz4", "zstd"]
EACH = 200


async def read(consumer, count):
    records = []
    while len(records) < count:
        some = await consumer.getmany(timeout_ms=10_000)
        assert some, f"{len(records)} of {count} records"
        for batch in some.values():
            records.extend(batch)
    assert len(records) == count
    return records


async def tour(bootstrap, topic):
    admin = AIOKafkaAdminClient(bootstrap_servers=bootstrap, **SECURITY)
    await admin.start()
    await admin.create_topics([NewTopic(topic, 3, 3)])
    # Another broker may learn of it a moment later.
    deadline = time.monotonic() + 30
    while topic not in await admin.list_topics():
        assert time.monotonic() < deadline, "the topic is not listed"
        await asyncio.sleep(0.05)
    for codec in CODECS:
        for idempotent in (False, True):
            producer = AIOKafkaProducer(bootstrap_servers=bootstrap, **SECURITY, compression_type=codec,
                                        enable_idempotence=idempotent)
            await producer.start()
            sent = [await producer.send(topic, f"{codec}-{idempotent}-{number}".encode(),
                                        key=b"%d" % number, headers=[("h", b"1"), ("h", b"2")])
                    for number in range(EACH)]
            await asyncio.gather(*sent)
            await producer.stop()
    count = EACH * len(CODECS) * 2
    partitions = [TopicPartition(topic, index) for index in range(3)]
    consumer = AIOKafkaConsumer(bootstrap_servers=bootstrap, **SECURITY, enable_auto_commit=False,
                                auto_offset_reset="none")
    await consumer.start()
    consumer.assign(partitions)
    await consumer.seek_to_beginning()
    records = await read(consumer, count)
    assert len({record.value for record in records}) == count
    assert list(records[0].headers) == [("h", b"1"), ("h", b"2")]
    first = partitions[0]
    end = (await consumer.end_offsets([first]))[first]
    last = max(record.timestamp for record in records if record.partition == 0)
    found = (await consumer.offsets_for_times({first: last}))[first]
    assert 0 < found.offset < end
    consumer.seek(first, end - 5)
    records = await read(consumer, 5)
    assert records[0].offset == end - 5
    await consumer.stop()
    await admin.delete_topics([topic])
    await admin.close()


async def member(bootstrap, topic, group):
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    consumer = AIOKafkaConsumer(topic, bootstrap_servers=bootstrap, **SECURITY, group_id=group,
                                auto_offset_reset="earliest", auto_commit_interval_ms=500)
    await consumer.start()
    while not stopped.is_set():
        for records in (await consumer.getmany(timeout_ms=100)).values():
            for record in records:
                print(record.value.decode(), flush=True)
    await consumer.stop()


if __name__ == "__main__":
    asyncio.run({"tour": tour, "member": member}[sys.argv[1]](*sys.argv[2:]))
