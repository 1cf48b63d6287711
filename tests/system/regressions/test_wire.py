"""Connections, requests and responses of Kafka's protocol."""

import os
import socket
import time

from confluent_kafka import TopicPartition
from oracle.codec import write_batch
from oracle.raw import call
from oracle.servers import find, kafka_protocol

from regressions import kafka
from regressions.kafka import TIMEOUT, Clients, connect, host_and_port, poll_until
from regressions.users import mutual_tls, tls_context

prepare = kafka.prepare


def api_versions(cluster):
    return call(cluster.bootstrap, "ApiVersions", 3, ClientSoftwareName="test", ClientSoftwareVersion="1")


def test_a_broker_names_its_metadata_version(shared):
    """Kafbat UI learns Kafka's version from it. Without one, it switches off quotas and the editing of permissions."""
    assert "metadata.version" in [feature["Name"] for feature in api_versions(shared)["FinalizedFeatures"]]


def test_a_broker_offers_what_apaches_admin_tools_ask(shared):
    """`kafka-transactions abort` and `kafka-client-metrics --list` need these requests."""
    offered = {kafka_protocol().apis[api["ApiKey"]] for api in api_versions(shared)["ApiKeys"]}
    assert {"WriteTxnMarkers", "ListConfigResources"} <= offered


def test_a_produce_request_for_many_partitions_may_exceed_16_mib(shared, clients, name):
    """sarama allows itself 100 MiB, as Kafka does."""
    topic = clients.create_topic(name, 24)
    batch = write_batch(int(time.time() * 1000), count=1, value=bytes(900_000))
    partitions = [{"Index": index, "Records": batch} for index in range(24)]
    response = call(shared.bootstrap, "Produce", 3, Acks=-1, TimeoutMs=TIMEOUT * 1000,
                    TopicData=[{"Name": topic, "PartitionData": partitions}])
    assert find(response, "ErrorCode") == ["NONE"] * 24


def test_a_consumer_with_a_backlog_does_not_wait_for_fetch_min_bytes(clients, topic, name):
    """Guides raise fetch.min.bytes to 1 MiB, which is also what a partition may return. A response of whole batches
    stays just below that."""
    clients.write(topic, [bytes(1000)] * 8000, {"batch.size": 100_000, "linger.ms": 20})
    # A single fetch that waits outlasts the deadline.
    consumer = clients.consumer(name, {"fetch.min.bytes": 1 << 20, "fetch.wait.max.ms": 2 * TIMEOUT * 1000,
                                       "socket.timeout.ms": 3 * TIMEOUT * 1000})
    consumer.assign([TopicPartition(topic, 0, 0)])
    # At the end of the log, a fetch may wait.
    poll_until("all but the last 3 MB are read", lambda records: len(records) >= 5000, consumer)


def test_a_tls_consumer_on_a_slow_line_gets_whole_responses(secured, name):
    """The last bytes must arrive, too, if the client reads more slowly than the broker writes."""
    certs = secured.data_dir / "certs"
    clients = Clients(secured.bootstrap, mutual_tls(certs))
    topic = clients.create_topic(name)
    clients.write(topic, [os.urandom(25_000) for _ in range(50)], {"batch.num.messages": 1})
    context = tls_context(certs, "admin")

    def slow_line():
        """It has the receive buffer of Java's consumer, and the segments of Ethernet."""
        line = socket.socket()
        line.settimeout(TIMEOUT)
        line.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        line.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
        line.connect(host_and_port(secured.bootstrap))
        return context.wrap_socket(line, server_hostname="127.0.0.1")

    for size in range(150_000, 1_200_000, 25_000):
        wanted = [{"Topic": topic, "Partitions": [{"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": size}]}]
        with connect(secured.bootstrap) as connection:
            connection.socket = slow_line()
            connection.send("Fetch", 4, {"MaxWaitMs": 100, "MinBytes": 1, "MaxBytes": size, "Topics": wanted})
            with connection.socket.makefile("rb") as stream:
                left = int.from_bytes(stream.read(4))
                assert left > size // 2
                while left:
                    part = stream.read(min(left, 65536))
                    assert part, f"the connection ends {left} bytes before the response"
                    left -= len(part)
                    # The speed of the line is the subject.
                    time.sleep(0.003)


def test_a_connection_may_wait_before_its_first_request(shared, silent_connection):
    """A program with kafka-go's Dial connects when it starts, and sends when there is something to ask."""
    silent_socket, opened_at = silent_connection
    # Time is the subject: the timeouts for handshakes are up to 10 s, and have no setting.
    time.sleep(max(0, opened_at + 12 - time.monotonic()))
    with connect(shared.bootstrap) as connection:
        connection.socket = silent_socket
        assert connection.call("ApiVersions", 0)["ErrorCode"] == "NONE"
