"""A broker is down while transactions on compacted topics are aborted, and for longer than `delete.retention.ms`.
Then it leads again. It has the aborted records, so it needs their markers."""

import pytest
from harness.toml_cluster import TomlCluster
from oracle.codec import CONTROL
from oracle.raw import call, fetch_batches
from plugin import kept_on_failure

from regressions import kafka
from regressions.kafka import QUICK_BROKER, QUICK_CLUSTER, TIMEOUT, Clients, soon, write

prepare = kafka.prepare

COMPACTED = {"cleanup.policy": "compact", "segment.bytes": "1024", "delete.retention.ms": "100",
             "min.cleanable.dirty.ratio": "0.01"}
ABSENT, LEADER, FOLLOWER = 2, 3, 4
# In the first topic the same producer commits a transaction afterwards, and in the second it never writes again.
CONTINUED, ABANDONED = "continued", "abandoned"
# It has no replica on the absent broker, so its marker expires.
WITNESS = "witness"
LATEST = -1


def compact_until_a_marker_expires(cluster, clients):
    """Compacts all topics in step, until the witness has lost its marker, and once more."""
    producer = clients.producer()
    leader = cluster.node(LEADER)["client"]

    def end_offset(topic):
        wanted = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Timestamp": LATEST}]}]
        return call(leader, "ListOffsets", 1, ReplicaId=-1, Topics=wanted)["Topics"][0]["Partitions"][0]["Offset"]

    def batches(topic):
        return fetch_batches(leader, topic, end_offset(topic))

    def compact(topic):
        first = end_offset(topic)
        assert first > 0
        # Each of these fills a segment.
        for _ in range(3):
            write(producer, topic, ["filler".ljust(600)], "filler")
        soon(f"{topic} is compacted",
             lambda: not any(batch["BaseOffset"] == first and batch["Count"] for batch in batches(topic)))

    def marker_has_expired():
        for topic in (WITNESS, CONTINUED, ABANDONED):
            compact(topic)
        return not any(batch["Flags"] & CONTROL and batch["Count"] for batch in batches(WITNESS))

    soon("the marker of the witness expires", marker_has_expired)
    compact(CONTINUED)
    compact(ABANDONED)


@pytest.fixture(scope="module")
def clients_after_the_return(request, ottla):
    with kept_on_failure(request) as directory, TomlCluster(ottla, directory) as cluster:
        cluster.add("controller")
        for _ in range(3):
            cluster.add("broker", broker=QUICK_BROKER, cluster=QUICK_CLUSTER)
        clients = cluster.enter_context(Clients(cluster.launch_all().bootstrap))
        clients.create_topic(WITNESS, config=COMPACTED, replicas=[LEADER, FOLLOWER])
        for topic in (CONTINUED, ABANDONED):
            clients.create_topic(topic, config=COMPACTED, replicas=[ABSENT, LEADER, FOLLOWER])
        producers = {topic: clients.transactional_producer(topic) for topic in (CONTINUED, ABANDONED, WITNESS)}
        for topic, producer in producers.items():
            producer.begin_transaction()
            write(producer, topic, ["aborted"], "aborted")

        absent = cluster.kill(ABSENT)
        other = clients.producer()
        for topic, producer in producers.items():
            write(other, topic, ["filler"], "filler")
            producer.abort_transaction(TIMEOUT)
        cluster.transactions_end()
        compact_until_a_marker_expires(cluster, clients)
        producers[CONTINUED].begin_transaction()
        write(producers[CONTINUED], CONTINUED, ["committed"], "committed")
        producers[CONTINUED].commit_transaction(TIMEOUT)
        write(other, ABANDONED, ["committed"], "committed")
        cluster.transactions_end()

        cluster.restart_broker(absent)
        cluster.healthy()
        clients.elect(ABSENT, [(CONTINUED, 0), (ABANDONED, 0)])
        yield clients


def test_aborted_records_stay_hidden_after_a_replica_was_away_for_long(clients_after_the_return):
    values = clients_after_the_return.read_values(CONTINUED)
    assert b"committed" in values
    assert b"aborted" not in values


def test_readers_of_committed_records_go_on_after_a_replica_was_away_for_long(clients_after_the_return):
    """The aborted transaction must not stay open on that broker."""
    assert b"committed" in clients_after_the_return.read_values(ABANDONED)
