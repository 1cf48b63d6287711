"""Single Kafka requests to a broker on loopback, for tests that need fields that clients hide."""

import contextlib

from oracle.servers import Connection, kafka_protocol


def call(address, api, version, **fields):
    with contextlib.closing(Connection(kafka_protocol(), int(address.rsplit(":", 1)[1]))) as connection:
        return connection.call(api, version, **fields)


def fetch_batches(address, topic, end):
    """The record batches of partition 0 below the offset `end`, from the partition's leader."""
    found, offset = [], 0
    while offset < end:
        wanted = {"Topic": topic, "Partitions": [{"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20}]}
        response = call(address, "Fetch", 12, MaxWaitMs=5_000, MinBytes=1, Topics=[wanted])
        batches = response["Responses"][0]["Partitions"][0]["Records"]
        found += batches
        offset = batches[-1]["BaseOffset"] + batches[-1]["LastOffsetDelta"] + 1
    return found
