"""Scenarios for committed offsets and for groups of both protocols."""

from oracle import calls as c
from oracle.servers import find
from oracle.session import scenario


def describe(s, group, tag=""):
    s.send("DescribeGroups", tag, Groups=[group], IncludeAuthorizedOperations=True)
    s.send("ConsumerGroupDescribe", tag, GroupIds=[group], IncludeAuthorizedOperations=True)
    s.send("ListGroups", tag)


@scenario
def offsets(s):
    t, g = c.create(s, s / "t"), s / "g"
    c.committed(s, g, t, "unknown group")
    c.delete_offsets(s, g, t, tag="unknown group")
    c.commit(s, g, c.offsets(t, 1), "unknown group", "m", 1)
    for tag, topics in {"": c.offsets(t, 5, note="note"), "null note": c.offsets(t, 6, 1, None),
                        "negative": c.offsets(t, -5), "long note": c.offsets(t, 7, note="x" * 5000),
                        "unknown partition": c.offsets(t, 1, 9),
                        "unknown topic": c.offsets(s / "unknown", 1)}.items():
        c.commit(s, g, topics, tag)
        c.committed(s, g, tag=tag)
    c.commit(s, g, c.offsets(t, 1), "no members", "m", 1)
    describe(s, g)
    for tag, topic, n in (("", t, 0), ("unknown partition", t, 9), ("unknown topic", s / "unknown", 0)):
        c.delete_offsets(s, g, topic, n, tag)
    c.committed(s, g, t)
    c.commit(s, "", c.offsets(t, 3), "empty group id")
    c.committed(s, "", t, "empty group id")
    s.send("ListGroups", "empty group id")
    s.send("DeleteGroups", "empty group id", GroupsNames=[""])
    c.commit(s, s / "h", c.offsets(t, 1))
    s.send("DeleteGroups", GroupsNames=[s / "h", s / "unknown"])
    describe(s, s / "h", "deleted")
    c.delete(s, t)
    c.committed(s, g, c.create(s, t), "topic recreated")


@scenario
def classic_group(s):
    t, g = c.create(s, s / "t"), s / "g"
    for tag, fields in {"session timeout": {"SessionTimeoutMs": 1}, "no protocols": {"Protocols": []},
                        "no type": {"ProtocolType": ""}, "unknown member": {"member": "m"}}.items():
        c.join(s, s / tag, tag=tag, **fields)
        s.send("DeleteGroups", tag, GroupsNames=[s / tag])
    c.join(s, "", tag="no group id")
    c.heartbeat(s, "", "m", 1, "no group id")
    c.heartbeat(s, g, "m", 1, "unknown group")
    c.sync(s, g, "m", 1, "unknown group")
    c.leave(s, g, "m", "unknown group")
    member, generation = c.join(s, g)
    describe(s, g, "before sync")
    c.heartbeat(s, g, member, generation, "before sync")
    c.commit(s, g, c.offsets(t, 1), "before sync", member, generation)
    for tag, *who in (("", member, generation), ("generation", member, 9), ("unknown member", "m", 1)):
        c.sync(s, g, *who, tag)
        c.heartbeat(s, g, *who, tag)
        c.commit(s, g, c.offsets(t, 1), tag, *who)
    c.sync(s, g, member, generation, "other protocol", ProtocolName="other")
    c.join(s, g, tag="other type", ProtocolType="connect")
    c.commit(s, g, c.offsets(t, 1), "outsider")
    c.delete_offsets(s, g, t, tag="not subscribed")
    s.send("DeleteGroups", "not empty", GroupsNames=[g])
    s.send("ListGroups", "filter", StatesFilter=["stable"], TypesFilter=["Classic"])
    describe(s, g, "stable")

    required = s.version("JoinGroup") >= 4
    second = s.send("JoinGroup", **c.joining(g))["MemberId"] if required else ""
    joined = s.begin("JoinGroup", "second", connection=1, **c.joining(g, second))
    s.wait("DescribeGroups", lambda it: find(it, "GroupState") == ["PreparingRebalance"], Groups=[g])
    c.heartbeat(s, g, member, generation, "rebalance")
    member, generation = c.join(s, g, member, "rebalance")
    second = joined()["MemberId"]
    c.sync(s, g, member, generation)
    c.sync(s, g, second, generation, "follower", Assignments=[])
    for it in (second, member, member):
        c.leave(s, g, it)
    describe(s, g, "empty")


@scenario
def static_member(s):
    g, instance = s / "g", {"since": 5, "GroupInstanceId": "i"}
    old, generation = c.join(s, g, **instance)
    c.sync(s, g, old, generation, since=3, GroupInstanceId="i")
    new, generation = c.join(s, g, tag="restart", **instance)
    for tag, member in (("fenced", old), ("", new)):
        c.heartbeat(s, g, member, generation, tag, since=3, GroupInstanceId="i")
    s.send("LeaveGroup", since=3, GroupId=g, Members=[{"GroupInstanceId": "i"}])


@scenario
def consumer_group(s):
    t, g = c.create(s, s / "t"), s / "g"
    epoch = c.subscribe(s, g, "first", t)["MemberEpoch"]
    owned = [{"TopicId": f"<id of {t}>", "Partitions": [0, 1]}]
    c.beat(s, g, "first", epoch, TopicPartitions=owned)
    describe(s, g, "stable")
    for tag, *who in (("", "first", epoch), ("newer epoch", "first", 99), ("unknown member", "m", 1)):
        c.commit(s, g, c.offsets(t, 1), tag, *who, since=9)
    c.commit(s, g, c.offsets(t, 1), "old version", "first", epoch)
    c.commit(s, g, c.offsets(t, 1), "outsider")
    c.delete_offsets(s, g, t, tag="subscribed")
    s.send("DeleteGroups", "not empty", GroupsNames=[g])
    c.beat(s, g, "m", 1, "unknown member")
    c.beat(s, s / "unknown", "m", 1, "unknown group")
    c.subscribe(s, g, "second", t, "second")
    c.beat(s, g, "second", -1, "leave")
    c.beat(s, g, "first", 99, "newer epoch")
    c.beat(s, g, "first", -1, "leave")
    describe(s, g, "empty")
    for tag, fields in {"assignor": {"ServerAssignor": "unknown"}, "no timeout": {"RebalanceTimeoutMs": -1},
                        "no topics": {"SubscribedTopicNames": None}, "no list": {"TopicPartitions": None},
                        "owns": {"TopicPartitions": owned}, "empty instance": {"InstanceId": ""},
                        "bad pattern": {"SubscribedTopicRegex": "(", "since": 1}}.items():
        c.subscribe(s, s / tag, "m", t, tag, **fields)
    c.subscribe(s, s / "static", "first", t, "static", InstanceId="i")
    c.subscribe(s, s / "static", "second", t, "instance in use", InstanceId="i")
    c.beat(s, s / "static", "first", -2, "static leave", InstanceId="i")
    c.subscribe(s, s / "static", "second", t, "instance released", InstanceId="i")


@scenario
def acl_precedence(s):
    """Requests with two faults, and what a group keeps."""
    t, g, unknown, producer = c.create(s, s / "t"), s / "g", s / "unknown", c.Producer(s, s / "x")
    c.alter(s, c.TOPIC, unknown, (c.SET, "retention.ms", "word"), tag="value and topic")
    c.commit(s, s / "emptied", c.offsets(t, 1))
    for _ in range(2):
        c.delete_offsets(s, s / "emptied", t, tag="emptied")
    s.send("ListGroups", "emptied")
    member, generation = c.join(s, g)
    for who in ((member, generation), (member, 9), ("m", 1)):
        c.commit(s, g, c.offsets(unknown, 1), "member and topic", *who)
    c.sync(s, g, member, generation)
    c.commit(s, g, c.offsets(t, 1), "", member, generation)
    c.join(s, g, member)
    s.send("DescribeGroups", "joined again", Groups=[g])
    c.subscribe(s, s / "h", "m", t)
    c.commit(s, s / "h", c.offsets(unknown, 1), "member and topic", "m", 99, since=9)
    producer.init()
    s.send("CreateAcls", Creations=[c.acl("group", g, "read"), c.acl("group", unknown, "delete"),
                                    c.acl("topic", unknown, "write")])
    s.who = "user"
    c.committed(s, g, t, "topic denied")
    c.delete_offsets(s, unknown, t, tag="group and topic")
    for version in range(10):
        c.join(s, s / "h", tag="denied", since=version)
    producer.add(unknown, tag="id and topic")
    producer.add_group(s / "h", "id and group")
