"""Scenarios for records: produce, fetch, offsets, idempotence and transactions."""

from oracle import calls as c
from oracle.codec import APPEND_TIME, CONTROL, GZIP, TRANSACTIONAL
from oracle.compare import START, YESTERDAY
from oracle.servers import find
from oracle.session import scenario

MALFORMED = {"no batch": {"copies": 0}, "no record": {"count": 0}, "two batches": {"copies": 2},
             "cut": {"cut": 3}, "magic 1": {"magic": 1}, "checksum": {"crc": 1}, "count high": {"claimed": 3},
             "count low": {"claimed": 1}, "same deltas": {"deltas": [0, 0]}, "garbage": {"payload": b"word"},
             "before 1970": {"time": -9}, "future": {"time": START + 10**9}}


@scenario
def produce(s):
    t = c.create(s, s / "t")
    for tag, batch in {"acks 1": {"acks": 1}, "": {}, "gzip": {"attributes": GZIP}, "acks 2": {"acks": 2},
                       "nulls": {"key": None, "value": None}, "no time": {"time": -1, "count": 1},
                       "unknown partition": {"partition": 9}, "control": {"attributes": CONTROL}}.items():
        c.produce(s, t, tag=tag, **batch)
    c.fetch(s, t)
    c.produce(s, s / "unknown", tag="unknown topic")
    if s.version("Produce") < 13:
        c.produce(s, "__consumer_offsets", tag="internal")
    c.produce(s, t, tag="append time", attributes=APPEND_TIME)
    for name, value, batch in (("max.message.bytes", "100", {"value": b"v" * 99}),
                               ("cleanup.policy", "compact", {"key": None}),
                               ("message.timestamp.type", "LogAppendTime", {}),
                               ("message.timestamp.before.max.ms", "1000", {}),
                               ("min.insync.replicas", "2", {})):
        t = c.create(s, s / name, configs=[(name, value)])
        for attributes in (0, GZIP):
            c.produce(s, t, tag=name, attributes=attributes, **batch)
        c.fetch(s, t, tag=name)


@scenario
def validation(s):
    """Every batch has a partition of its own, as one server may append what the other refuses."""
    for codec, attributes in (("plain", 0), ("gzip", GZIP)):
        t = c.create(s, s / codec, partitions=len(MALFORMED))
        for n, (tag, batch) in enumerate(MALFORMED.items()):
            c.produce(s, t, n, f"{codec} {tag}", attributes=attributes, **batch)
    t = c.create(s, s / "t", partitions=6)
    for codec in (2, 3, 4, 5):
        c.produce(s, t, codec, f"codec {codec} garbage", attributes=codec, payload=b"word")


@scenario
def compression(s):
    for codec in ("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"):
        t = c.create(s, s / codec)
        c.alter(s, c.TOPIC, t, (c.SET, "compression.type", codec), tag=codec)
        for attributes in (0, GZIP):
            c.produce(s, t, tag=codec, attributes=attributes)
        c.fetch(s, t, tag=codec)


@scenario
def fetch(s):
    t = c.create(s, s / "t")
    c.list_offsets(s, t, -3, tag="empty", since=7)
    for n in range(6):
        c.produce(s, t, n % 2, time=YESTERDAY + 10 * n)
    for offset in (0, 3, 6, 7, -1):
        c.fetch(s, t, offset, tag="" if 0 <= offset <= 6 else "out of range")
    c.fetch(s, t, partitions=(0, 9), tag="unknown partition")
    c.fetch(s, s / "unknown", tag="unknown topic")
    c.fetch(s, t, partitions=(0, 1), tag="max bytes", MaxBytes=1)
    c.fetch(s, t, partitions=(0, 1), tag="partition max bytes", each={"PartitionMaxBytes": 1})
    c.fetch(s, t, tag="newer epoch", each={"CurrentLeaderEpoch": 5})
    c.fetch(s, t, 9, tag="beyond epoch", each={"LastFetchedEpoch": 0})
    c.fetch(s, t, 2, tag="unknown epoch", each={"LastFetchedEpoch": 5})
    session = c.fetch(s, t, tag="session", since=7, SessionEpoch=0)["SessionId"]
    for tag, epoch in (("session", 1), ("session epoch", 9), ("session", -1), ("session closed", 2)):
        c.fetch(s, t, 6, tag=tag, since=7, SessionId=session, SessionEpoch=epoch)
    for time in (-1, -2, -3, -4, -5, -6, -7):
        c.list_offsets(s, t, time, tag=str(time))
    for tag, time in (("", 0), ("", YESTERDAY + 21), ("no record", START)):
        c.list_offsets(s, t, time, (0, 9), tag)
    c.list_offsets(s, t, -1, (0, 0), "twice")
    c.list_offsets(s, t, -1, tag="newer epoch", epoch=5)
    for n, epoch, current in ((0, 0, -1), (0, -1, -1), (0, 5, -1), (0, 0, 5), (9, 0, -1)):
        s.send("OffsetForLeaderEpoch", f"epoch {epoch}", Topics=[{"Topic": t, "Partitions": [
            {"Partition": n, "LeaderEpoch": epoch, "CurrentLeaderEpoch": current}]}])
    for offset in (3, 1, 7, -2, -1):
        c.delete_records(s, t, offset, tag=str(offset))
        c.list_offsets(s, t, -2)
        c.list_offsets(s, t, 0, tag="deleted")
        c.list_offsets(s, t, -3, tag="deleted", since=7)
        c.fetch(s, t, 2, tag="out of range")
    c.delete_records(s, t, 0, 9, "unknown partition")
    c.delete_records(s, c.create(s, s / "c", configs=[("cleanup.policy", "compact")]), 0, tag="compacted")


@scenario
def idempotence(s):
    t, producer = c.create(s, s / "t"), c.Producer(s, None)
    producer.init()
    for tag, epoch, sequence in (("", 0, 0), ("repeated", 0, 0), ("gap", 0, 9), ("", 0, 2), ("overlap", 0, 1),
                                 ("new epoch, gap", 1, 4), ("", 1, 0), ("old epoch", 0, 4)):
        c.produce(s, t, tag=tag, producer=producer.id, epoch=epoch, sequence=sequence)
    c.fetch(s, t)
    s.send("DescribeProducers", Topics=c.indexes(t, 0, 1, 9) + c.indexes(s / "unknown", 0))
    c.produce(s, t, 1, "starts late", producer=producer.id, epoch=0, sequence=7)
    c.produce(s, t, 1, "no transactional id", attributes=TRANSACTIONAL, producer=producer.id, epoch=0,
              sequence=0)


def await_producers(s, topic, count):
    """Waits until partition 0 knows only so many producers."""
    s.wait("DescribeProducers", lambda it: len(find(it, "ProducerId")) == count, Topics=c.indexes(topic, 0))


@scenario
def expiring_idempotence(s):
    t, producer = c.create(s, s / "t"), c.Producer(s, None)
    producer.init()
    for tag, epoch, sequence in (("", 1, 0), ("next", 1, 2), ("repeated", 1, 2), ("gap", 1, 9), ("old epoch", 0, 0)):
        c.produce(s, t, tag=tag, producer=producer.id, epoch=epoch, sequence=sequence)
        await_producers(s, t, 0)
    c.fetch(s, t)


@scenario
def expiring_transactions(s):
    t, producer, other = c.create(s, s / "t"), c.Producer(s, s / "x"), c.Producer(s, None)
    producer.init()
    other.init()
    for tag in ("first", "expired"):
        producer.add(t)
        producer.write(t, tag=tag)
        # The later producer expires, but the producer with the open transaction stays.
        c.produce(s, t, tag=tag, producer=other.id, epoch=0, sequence=0)
        await_producers(s, t, 1)
        c.produce(s, t, tag="gap", transaction=producer.name, attributes=TRANSACTIONAL, producer=producer.id,
                  epoch=producer.epoch, sequence=9)
        producer.end(True, tag)
        await_producers(s, t, 0)
    producer.init()
    producer.write(t, tag="old epoch", skew=-1)
    c.fetch(s, t, IsolationLevel=1)


@scenario
def transactions(s):
    t, g, producer = c.create(s, s / "t"), s / "g", c.Producer(s, s / "x")
    for timeout in (0, 2**31 - 1):
        producer.init("timeout", TransactionTimeoutMs=timeout)
    producer.init("empty id", TransactionalId="")
    producer.init()
    for offset, outcome in enumerate((True, False)):
        producer.add(t)
        producer.write(t)
        producer.add_group(g)
        producer.commit(g, c.offsets(t, offset))
        for tag in ("open", "ended"):
            c.fetch(s, t, tag=tag, IsolationLevel=1)
            c.list_offsets(s, t, -1, tag=tag, IsolationLevel=1)
            c.committed(s, g, t, tag, RequireStable=True)
            c.committed(s, g, None, tag, RequireStable=True)
            c.list_offsets(s, t, YESTERDAY + 3_600_000, tag=tag)
            s.send("DescribeProducers", tag, Topics=c.indexes(t, 0))
            s.send("DescribeTransactions", tag, TransactionalIds=[producer.name, s / "unknown"])
            s.send("ListTransactions", tag, StateFilters=["Ongoing", "Unknown"])
            if tag == "open":
                producer.end(outcome)
    producer.add(t, 9, "unknown partition")
    producer.init()
    producer.add(t)
    producer.add_group(g)
    for tag, skew in (("old epoch", -1), ("newer epoch", 1)):
        producer.add(t, tag=tag, skew=skew)
        producer.add_group(g, tag, skew)
        producer.commit(g, c.offsets(t, 5), tag, skew)
        producer.write(t, tag=tag, skew=skew)
        producer.end(True, tag, skew)
    producer.init("while open")


@scenario
def transaction_trimmed(s):
    t, producer = c.create(s, s / "t"), c.Producer(s, s / "x")
    producer.init()
    producer.add(t)
    producer.write(t)
    c.delete_records(s, t, 1)
    c.fetch(s, t, 1, tag="within a batch", IsolationLevel=1)


@scenario
def transactions_out_of_order(s):
    t = c.create(s, s / "t")
    for n, act in enumerate((lambda it: it.end(True, "commit"), lambda it: it.end(False, "abort"),
                             lambda it: (it.add(t), it.end(False), it.end(True, "other outcome")),
                             lambda it: it.write(t, tag="write"),
                             lambda it: it.commit(s / "g", c.offsets(t, 1), "offsets"),
                             lambda it: it.init("no epoch", ProducerId=it.id),
                             lambda it: it.init("bump", **it.identity()))):
        producer = c.Producer(s, s / f"x{n}")
        producer.init()
        act(producer)
    producer.name = s / "unknown"
    producer.add(t, tag="unknown id")
    producer.end(True, "unknown id")


@scenario
def aborted(s):
    t, producer = c.create(s, s / "t"), c.Producer(s, s / "x")
    producer.init()
    producer.add(t)
    producer.write(t)
    producer.end(False)
    c.produce(s, t)
    for offset in (0, 2, 3, 5):
        c.fetch(s, t, offset, tag=f"from {offset}", IsolationLevel=1, MaxBytes=1)


@scenario
def markers(s):
    """An operator aborts a hanging transaction."""
    t, producer = c.create(s, s / "t"), c.Producer(s, s / "x")
    producer.init()
    producer.init()
    producer.add(t)
    producer.write(t)
    for tag, topic, n, skew in (("unknown topic", s / "unknown", 0, 0), ("unknown partition", t, 9, 0),
                                ("old epoch", t, 0, -1), ("abort", t, 0, 0)):
        s.send("WriteTxnMarkers", tag, Markers=[{"ProducerId": producer.id, "Topics": c.indexes(topic, n),
                                                 "ProducerEpoch": producer.epoch + skew}])
        c.fetch(s, t, tag=tag, IsolationLevel=1)
    s.send("DescribeProducers", Topics=c.indexes(t, 0))
