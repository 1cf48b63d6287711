"""Scenarios for the settings of topics, brokers and groups."""

from oracle import calls as c
from oracle.calls import APPEND, BROKER, DELETE, GROUP, SET, SUBTRACT, TOPIC
from oracle.servers import find
from oracle.session import scenario

# Values to try besides a setting's default, -2 and a word.
VALUES = {
    "cleanup.policy": ["compact", "delete, compact", ""],
    "compression.type": ["uncompressed", "gzip", "snappy", "lz4", "zstd", "GZIP"],
    "compression.gzip.level": ["9", "0"], "compression.lz4.level": ["17", "18"],
    "compression.zstd.level": ["22", "23"], "flush.messages": ["1", "0"],
    "leader.replication.throttled.replicas": ["*", "0:1,1:1"], "max.message.bytes": ["0", "10485760"],
    "message.timestamp.type": ["LogAppendTime", "logappendtime"], "min.insync.replicas": ["2", "0"],
    "min.cleanable.dirty.ratio": [".25", "1", "1.5"], "preallocate": ["true"],
    "remote.storage.enable": ["true"], "retention.ms": ["-1", " 5", "+5", "1.0", "9" * 19],
    "segment.bytes": ["1024", "1048576"], "unclean.leader.election.enable": [" TRUE", "1"],
}


@scenario
def topic_settings(s):
    """Tries every setting that Kafka describes."""
    t = c.create(s, s / "t")
    c.describe(s, TOPIC, t, tag="synonyms", synonyms=True)
    for config in find(c.describe(s, TOPIC, t, tag="defaults"), "Configs")[0]:
        name = config["Name"]
        for value in [config["Value"] or "", *VALUES.get(name, []), "-2", "word"]:
            if c.alter(s, TOPIC, t, (SET, name, value), tag=f"{name}={value}") and not s.diverged:
                c.describe(s, TOPIC, t, [name], f"{name}={value}")
        c.alter(s, TOPIC, t, (DELETE, name, None), tag=f"delete {name}")


@scenario
def config_changes(s):
    t = c.create(s, s / "t", configs=[("retention.ms", "5000000"), ("cleanup.policy", "compact")])
    c.describe(s, TOPIC, t, ["retention.ms", "unknown"], "synonyms", synonyms=True)
    for n, (tag, configs) in enumerate({
            "unknown": [("unknown", "1")], "null": [("retention.ms", None)],
            "twice": [("retention.ms", "1"), ("retention.ms", "2")],
            "lags": [("min.compaction.lag.ms", "9"), ("max.compaction.lag.ms", "5")],
            "spelling": [("unclean.leader.election.enable", " TRUE")]}.items()):
        c.create(s, s / f"n{n}", tag, configs=configs)
        s.send("AlterConfigs", tag, ValidateOnly=True,
               Resources=[{"ResourceType": TOPIC, "ResourceName": t, "Configs": c.pairs(configs)}])
        c.alter(s, TOPIC, t, *[(SET, *it) for it in configs], tag=tag, ValidateOnly=True)
    for tag, change in {"append": (APPEND, "cleanup.policy", "delete"),
                        "append again": (APPEND, "cleanup.policy", "delete"),
                        "subtract": (SUBTRACT, "cleanup.policy", "compact"),
                        "append to number": (APPEND, "retention.ms", "1"),
                        "delete unknown": (DELETE, "unknown", None)}.items():
        c.alter(s, TOPIC, t, change, tag=tag)
        c.describe(s, TOPIC, t, ["cleanup.policy", "retention.ms"], tag)
    s.send("AlterConfigs", Resources=[{"ResourceType": TOPIC, "ResourceName": t,
                                       "Configs": c.pairs([("segment.ms", "900000000")])}])
    c.describe(s, TOPIC, t, ["cleanup.policy", "retention.ms", "segment.ms"], "replaced")
    for tag, name in (("unknown topic", s / "unknown"), ("illegal name", "a/b")):
        c.describe(s, TOPIC, name, tag=tag)
        c.alter(s, TOPIC, name, (SET, "retention.ms", "1"), tag=tag)


@scenario
def broker_settings(s):
    t = c.create(s, s / "t")
    for name, of_topic, value in (("log.retention.ms", "retention.ms", "900000000"),
                                  ("message.max.bytes", "max.message.bytes", "2000000"),
                                  ("log.cleanup.policy", "cleanup.policy", "compact,delete"),
                                  ("compression.type", "compression.type", "gzip"),
                                  ("log.segment.bytes", "segment.bytes", "word"),
                                  ("log.retention.hours", "retention.ms", "200")):
        try:
            c.alter(s, BROKER, "", (SET, name, value), tag=name)
            c.describe(s, BROKER, "", [name], name)
            c.describe(s, BROKER, "1", [name], name)
            c.describe(s, TOPIC, t, [of_topic], name, synonyms=True)
        finally:
            # Defaults reach the topics of later scenarios.
            for server in s.servers:
                server.call("IncrementalAlterConfigs", 0, Resources=[
                    {"ResourceType": BROKER, "Configs": [{"Name": name, "ConfigOperation": DELETE}]}])
                server.await_metadata()
    c.describe(s, BROKER, "1", ["num.partitions", "default.replication.factor", "min.insync.replicas",
                                "transaction.max.timeout.ms", "offsets.retention.minutes"], "usual")
    c.alter(s, BROKER, "1", (SET, "message.max.bytes", "2000000"), tag="one broker", ValidateOnly=True)
    c.describe(s, BROKER, "word", tag="no id")
    for tag, change in {"level": (SET, "root", "WARN"), "no level": (SET, "root", "LOUD"),
                        "no logger": (SET, "unknown", "INFO"), "root": (c.DELETE, "root", None),
                        "append": (c.APPEND, "root", "INFO")}.items():
        c.alter(s, c.LOGGER, "1", change, tag=tag)
    c.describe(s, c.LOGGER, "1", ["root", "unknown"], "loggers")
    c.describe(s, c.LOGGER, "2", ["root"], "loggers of another broker")
    c.describe(s, c.METRICS, s / "m", ["unknown"], "client metrics")


@scenario
def throttles(s):
    """Cruise Control sets the rates and the throttled replicas, and deletes them. It reads each change back."""
    t = c.create(s, s / "t")
    rates, replicas = ([f"{side}.replication.throttled.{it}" for side in ("leader", "follower")]
                       for it in ("rate", "replicas"))
    for tag, how, rate, listed in (("set", SET, "5000000", "0:1,1:1"), ("deleted", DELETE, None, None)):
        for kind, name, keys, value in ((BROKER, "1", rates, rate), (TOPIC, t, replicas, listed)):
            c.describe(s, kind, name, keys, f"before {tag}")
            c.alter(s, kind, name, *((how, it, value) for it in keys), tag=tag)
            c.describe(s, kind, name, keys, tag)


@scenario
def settings_of_one_broker(s):
    for name in ("leader.replication.throttled.rate", "replica.alter.log.dirs.io.max.bytes.per.second",
                 "max.connections", "max.connections.per.ip", "max.connection.creation.rate"):
        for broker, how, value in (("", SET, "9000"), ("1", SET, "word"), ("1", SET, "8000"), ("1", DELETE, None),
                                   ("", DELETE, None)):
            tag = f"{name}={value} of '{broker}'"
            c.alter(s, BROKER, broker, (how, name, value), tag=tag)
            c.describe(s, BROKER, "1", [name], tag, synonyms=True)
    c.alter(s, BROKER, "1", (SET, "num.partitions", "2"), tag="read-only")


@scenario
def disks_cordoned(s):
    t = c.create(s, s / "t")
    c.produce(s, t)

    def move(tag, path):
        s.send("AlterReplicaLogDirs", tag, Dirs=[{"Path": path, "Topics": [{"Name": t, "Partitions": [0]}]}])

    move("before", "<directory b>")
    s.wait("DescribeLogDirs", lambda it: find(it, "IsFutureKey") == [False], Topics=[{"Topic": t, "Partitions": [0]}])
    c.alter(s, BROKER, "1", (SET, "cordoned.log.dirs", "/unknown"), tag="unknown")
    c.alter(s, BROKER, "1", (SET, "cordoned.log.dirs", "<directory a>"), tag="cordoned")
    c.describe(s, BROKER, "1", ["cordoned.log.dirs"], "cordoned")
    s.send("DescribeLogDirs", "cordoned", Topics=[])
    move("cordoned", "<directory a>")
    c.alter(s, BROKER, "1", (DELETE, "cordoned.log.dirs", None), tag="deleted")
    c.describe(s, BROKER, "1", ["cordoned.log.dirs"], "deleted")


@scenario
def delegation_tokens(s):
    for verb in ("Create", "Renew", "Expire", "Describe"):
        s.send(f"{verb}DelegationToken")


@scenario
def group_settings(s):
    g = s / "g"
    c.describe(s, GROUP, g, tag="defaults")
    for name, value in (("consumer.session.timeout.ms", "50000"), ("consumer.session.timeout.ms", "1"),
                        ("consumer.heartbeat.interval.ms", "6000"), ("consumer.heartbeat.interval.ms", "x"),
                        ("unknown", "1")):
        c.alter(s, GROUP, g, (SET, name, value), tag=f"{name}={value}")
        c.describe(s, GROUP, g, [name], f"{name}={value}", synonyms=True)
    c.subscribe(s, g, "m", c.create(s, s / "t"), "own interval")
    c.alter(s, GROUP, "", (SET, "consumer.session.timeout.ms", "50000"), tag="no name")


@scenario
def config_resources(s):
    c.create(s, s / "t")
    s.send("ListConfigResources", "all")
    c.alter(s, GROUP, s / "g", (SET, "consumer.session.timeout.ms", "50000"))
    for kind in (TOPIC, BROKER, c.LOGGER, c.METRICS, GROUP, 99):
        s.send("ListConfigResources", f"type {kind}", since=1, ResourceTypes=[kind])
