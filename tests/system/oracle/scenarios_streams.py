"""Scenarios for streams groups (KIP-1071)."""

from oracle import calls as c
from oracle.servers import find, succeeded
from oracle.session import scenario

NO_TASKS = {"ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": []}


def group(s, name="g", **settings):
    """A group that assigns at once."""
    settings = {"initial_rebalance_delay_ms": 0, "assignment_interval_ms": 0} | settings
    c.alter(
        s,
        c.GROUP,
        s / name,
        *((c.SET, "streams." + key.replace("_", "."), str(it)) for key, it in settings.items()),
    )
    return s / name


def topology(*subtopologies, epoch=0):
    return {
        "Epoch": epoch,
        "Subtopologies": [{"SubtopologyId": str(n)} | it for n, it in enumerate(subtopologies)],
    }


def reading(*topics, log=None, **fields):
    return {
        "SourceTopics": list(topics),
        "StateChangelogTopics": [{"Name": log}] if log else [],
    } | fields


def heartbeat(s, g, member, epoch, tag="", **fields):
    return s.send(
        "StreamsGroupHeartbeat", tag, GroupId=g, MemberId=member, MemberEpoch=epoch, **fields
    )


def join(s, g, member, shape, tag="", **fields):
    usual = {"RebalanceTimeoutMs": 300_000, "Topology": shape, "ProcessId": member}
    return heartbeat(s, g, member, 0, tag, **usual | NO_TASKS | fields)


def confirm(s, g, member, answer, tag="", **fields):
    """Reports the tasks of an answer as owned."""
    return heartbeat(
        s, g, member, answer["MemberEpoch"], tag, **{it: answer[it] for it in NO_TASKS} | fields
    )


def describe(s, g, tag=""):
    s.send(
        "StreamsGroupDescribe",
        tag,
        GroupIds=[g],
        IncludeAuthorizedOperations=True,
        IncludeTopologyDescription=True,
    )


def await_topics(s, *topics):
    s.wait(
        "Metadata", succeeded, Topics=[{"Name": it} for it in topics], AllowAutoTopicCreation=False
    )
    for server in s.servers:
        server.await_metadata()


@scenario
def streams_group(s):
    t, g = c.create(s, s / "t", partitions=1), group(s, num_standby_replicas=1)
    shape = topology(reading(t, log=c.create(s, s / "log", partitions=1)))
    describe(s, g, "unknown")
    describe(s, "", "no group id")
    first = join(
        s,
        g,
        "first",
        shape,
        RackId="r",
        ClientTags=[{"Key": "zone", "Value": "a"}],
        UserEndpoint={"Host": "localhost", "Port": 1},
        EndpointInformationEpoch=-1,
    )
    offsets = [{"SubtopologyId": "0", "Partition": 0, "Offset": 7}]
    confirm(
        s,
        g,
        "first",
        first,
        TaskOffsets=offsets,
        TaskEndOffsets=offsets,
        EndpointInformationEpoch=-1,
    )
    s.send("DescribeGroups", Groups=[g])
    s.send("ConsumerGroupDescribe", GroupIds=[g])
    s.send("ListGroups", since=5, TypesFilter=["streams"])
    epoch = first["MemberEpoch"]
    for tag, *who in (
        ("", "first", epoch),
        ("newer epoch", "first", 99),
        ("older epoch", "first", 1),
        ("unknown member", "m", 1),
        ("outsider", "", -1),
    ):
        c.commit(s, g, c.offsets(t, 1), tag, *who, since=9)
    describe(s, g, "stable")
    c.committed(s, g, t)
    c.delete_offsets(s, g, t, tag="subscribed")
    s.send("DeleteGroups", "not empty", GroupsNames=[g])
    join(s, g, "second", shape, "standby", EndpointInformationEpoch=-1)
    describe(s, g, "reconciling")
    c.commit(s, g, c.offsets(t, 2), "epoch of its task", "first", 2, since=9)
    heartbeat(s, g, "m", 1, "unknown member")
    heartbeat(s, g, "first", 99, "newer epoch")
    for tag, task in {
        "unknown subtopology": {"SubtopologyId": "9", "Partitions": [0]},
        "unknown partition": {"SubtopologyId": "0", "Partitions": [1]},
    }.items():
        confirm(s, g, "first", first, tag, ActiveTasks=[task])
    heartbeat(s, g, "first", -1, "shutdown", ShutdownApplication=True)
    second = heartbeat(s, g, "second", 3, "takes over", EndpointInformationEpoch=-1)
    confirm(s, g, "second", second, "has taken over", EndpointInformationEpoch=-1)
    for tag in ("leave", "left"):
        heartbeat(s, g, "second", -1, tag)
    describe(s, g, "empty")
    c.delete_offsets(s, g, t, tag="empty")
    s.send("DeleteGroups", GroupsNames=[g])
    describe(s, g, "deleted")
    heartbeat(s, g, "m", 1, "unknown group")


@scenario
def streams_requests(s):
    t, g = c.create(s, s / "t"), group(s)
    shape = topology(reading(t), epoch=1)
    for tag, fields in {
        "no timeout": {"RebalanceTimeoutMs": -1},
        "no topology": {"Topology": None},
        "no list": {"ActiveTasks": None},
        "empty instance": {"InstanceId": ""},
        "owns": {"StandbyTasks": [{"SubtopologyId": "0", "Partitions": [0]}]},
        "empty rack": {"RackId": ""},
    }.items():
        join(s, g, "m", shape, tag, **fields)
    join(s, g, "", shape, "no member id")
    join(s, "", "m", shape, "no group id")
    for tag, it in {
        "pattern": reading(SourceTopicRegex=["t.*"]),
        "bad name": reading("a b"),
        "internal topic": reading("__consumer_offsets"),
        "no source": reading(),
        "changelog": reading(t, StateChangelogTopics=[{"Name": s / "log", "Partitions": 2}]),
        "no sink": reading(t, RepartitionSourceTopics=[{"Name": s / "r"}]),
    }.items():
        join(s, g, "m", topology(it), tag)
    describe(s, g, "refused")
    epoch = join(s, g, "m", shape)["MemberEpoch"]
    heartbeat(s, g, "m", epoch, "topology again", Topology=shape)
    heartbeat(s, g, "m", epoch, "one list", ActiveTasks=[])
    for epoch in (-2, -3):
        heartbeat(s, g, "m", epoch, f"epoch {epoch}")
    for tag, other in {
        "other topology": topology(reading(t), reading(s / "u"), epoch=1),
        "newer topology": shape | {"Epoch": 2},
        "stale topology": shape | {"Epoch": 0},
    }.items():
        join(s, g, "other", other, tag)
    s.send("StreamsGroupTopologyDescriptionUpdate", GroupId=g, MemberId="m")
    join(s, group(s, "delayed", initial_rebalance_delay_ms=300_000), "m", shape, "delayed")
    describe(s, s / "delayed", "delayed")
    join(s, group(s, "tags", rack_aware_assignment_tags="zone"), "m", shape, "missing tag")


@scenario
def streams_topics(s):
    a, b, r, log, g = s / "a", s / "b", s / "r", s / "log", group(s)
    configs = [{"Key": "cleanup.policy", "Value": "compact"}]
    shape = topology(
        reading(a, RepartitionSinkTopics=[r]),
        reading(
            b,
            RepartitionSourceTopics=[{"Name": r, "ReplicationFactor": 1}],
            StateChangelogTopics=[{"Name": log, "TopicConfigs": configs}],
            CopartitionGroups=[{"SourceTopics": [0], "RepartitionSourceTopics": [0]}],
        ),
    )
    epoch = join(s, g, "m", shape, "missing sources")["MemberEpoch"]
    describe(s, g, "not ready")
    s.send("ListGroups", "not ready")
    c.create(s, a)
    c.create(s, b, partitions=3)
    heartbeat(s, g, "m", epoch, "missing internal topics")
    await_topics(s, r, log)
    c.describe(s, c.TOPIC, log, ["cleanup.policy"])
    heartbeat(s, g, "m", epoch, "ready")
    describe(s, g, "ready")
    c.grow(s, b, 4)
    heartbeat(s, g, "m", epoch, "grown")
    describe(s, g, "grown")
    join(
        s,
        group(s, "h"),
        "n",
        topology(reading(a, b, CopartitionGroups=[{"SourceTopics": [0, 1]}])),
        "not co-partitioned",
    )


@scenario
def streams_static_member(s):
    g, shape = group(s), topology(reading(c.create(s, s / "t")))
    static = {"InstanceId": "i", "ProcessId": "p"}
    join(s, g, "first", shape, **static)
    join(s, g, "second", shape, "instance in use", **static)
    heartbeat(s, g, "first", -2, "static leave", **static)
    describe(s, g, "away")
    join(s, g, "second", shape, "instance released", **static)
    describe(s, g, "replaced")
    heartbeat(s, g, "first", 2, "fenced", **static)
    heartbeat(s, g, "second", 2, "unknown instance", InstanceId="j")
    heartbeat(s, g, "second", -1, "leave", **static)


@scenario
def streams_other_types(s):
    t = c.create(s, s / "t")
    g, shape = group(s), topology(reading(t))
    c.subscribe(s, s / "consumers", "c", t, "streams")
    join(s, s / "consumers", "m", shape, "consumer group")
    describe(s, s / "consumers", "consumer group")
    member, _ = c.join(s, g)
    join(s, g, "m", shape, "classic group")
    c.leave(s, g, member)
    join(s, g, "m", shape, "empty classic group")
    c.join(s, g, tag="streams group")
    c.heartbeat(s, g, "m", 2, "streams group")
    c.sync(s, g, "m", 2, "streams group")
    c.leave(s, g, "m", "streams group")
    c.subscribe(s, g, "c", t, "streams group")
    heartbeat(s, g, "m", -1)
    c.subscribe(s, g, "c", t, "empty streams group")
    c.join(s, g, tag="empty streams group")
    s.send("ListGroups")


@scenario
def streams_settings(s):
    for name, values in {
        "session.timeout.ms": (1, 50_000, 90_000),
        "heartbeat.interval.ms": (1, 6_000, 20_000),
        "num.standby.replicas": (-1, 2, 3),
        "assignment.interval.ms": (0, 20_000),
        "initial.rebalance.delay.ms": (-1, 0),
        "assignor.name": ("sticky", "unknown"),
        "rack.aware.assignment.tags": ("a,b",),
    }.items():
        for value in values:
            c.alter(
                s, c.GROUP, s / "g", (c.SET, f"streams.{name}", str(value)), tag=f"{name}={value}"
            )
        c.describe(s, c.GROUP, s / "g", [f"streams.{name}"], name)
    join(s, s / "g", "m", topology(reading(c.create(s, s / "t"))), "own interval")


@scenario
def acl_streams(s):
    """A user gains one ACL after the other."""
    t, log, g = c.create(s, s / "t"), s / "log", group(s)
    shape = topology(reading(t, log=log))
    for tag, acl in {
        "no rights": c.acl("group", g, "read"),
        "group": c.acl("topic", t, "describe"),
        "source": c.acl("topic", log, "describe"),
        "describe": c.acl("topic", log, "create"),
    }.items():
        s.who = "user"
        answer = join(s, g, "m", shape, tag)
        describe(s, g, tag)
        s.send("StreamsGroupTopologyDescriptionUpdate", tag, GroupId=g, MemberId="m")
        s.who = "admin"
        assert find(
            s.send("Metadata", tag, since=4, Topics=[{"Name": log}], AllowAutoTopicCreation=False),
            "Partitions",
        ) == [[]]
        s.send("CreateAcls", Creations=[acl])
    s.who = "user"
    heartbeat(s, g, "m", answer["MemberEpoch"], "create")
    await_topics(s, log)
    heartbeat(s, g, "m", answer["MemberEpoch"], "created")
    s.who = "admin"
    join(s, group(s, "h"), "n", topology(reading(s / "hidden")))
    s.send("CreateAcls", Creations=[c.acl("group", s / "h", "describe")])
    s.who = "user"
    describe(s, s / "h", "hidden topic")
