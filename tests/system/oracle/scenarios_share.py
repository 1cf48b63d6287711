"""Scenarios for share groups."""

from oracle import calls as c
from oracle.servers import find, succeeded
from oracle.session import scenario

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
CLOSE = -1


def configure(s, group, tag="", **settings):
    """Names have `_` for `.`."""
    return c.alter(s, c.GROUP, group, *((c.SET, name.replace("_", "."), it) for name, it in settings.items()), tag=tag)


def heartbeat(s, group, member, epoch, tag="", **fields):
    return s.send("ShareGroupHeartbeat", tag, GroupId=group, MemberId=member, MemberEpoch=epoch, **fields)


def join(s, group, member, topic):
    """Kafka assigns partitions only with a later heartbeat."""
    fields = {"GroupId": group, "MemberId": member, "MemberEpoch": 0, "SubscribedTopicNames": [topic]}
    s.wait("ShareGroupHeartbeat", lambda it: any(find(it, "TopicId")), **fields)
    return s.send("ShareGroupHeartbeat", **fields)


def offsets(s, group, *topics, tag=""):
    wanted = [{"TopicName": it, "Partitions": [0]} for it in topics] or None
    s.send("DescribeShareGroupOffsets", tag, Groups=[{"GroupId": group, "Topics": wanted}])


def alter(s, group, topic, offset, partition=0, tag=""):
    s.send("AlterShareGroupOffsets", tag, GroupId=group,
           Topics=[{"TopicName": topic, "Partitions": [{"PartitionIndex": partition, "StartOffset": offset}]}])


def delete_offsets(s, group, topic, tag=""):
    s.send("DeleteShareGroupOffsets", tag, GroupId=group, Topics=[{"TopicName": topic}])


class Member:
    """Reads partition 0, on a connection of its own."""

    def __init__(self, s, group, topic, number=1, joins=True):
        self.s, self.topic, self.epoch = s, topic, 0
        self.fields = {"GroupId": group, "MemberId": f"m{number}", "connection": number}
        if joins:
            join(s, group, f"m{number}", topic)

    def send(self, api, tag, batches, epoch=None, partition=0, **fields):
        batches = [{"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": list(types)}
                   for first, last, *types in batches]
        topics = [{"TopicId": f"<id of {self.topic}>",
                   "Partitions": [{"PartitionIndex": partition, "AcknowledgementBatches": batches}]}]
        epoch = self.epoch if epoch is None else epoch
        answer = self.s.send(api, tag, ShareSessionEpoch=epoch, Topics=topics, **self.fields | fields)
        if answer["ErrorCode"] == "NONE":
            self.epoch = epoch + 1
        return answer

    def fetch(self, *batches, tag="", **fields):
        limits = {"MaxWaitMs": 10_000, "MinBytes": 1, "MaxRecords": 100, "BatchSize": 100}
        return self.send("ShareFetch", tag, batches, **limits | fields)

    def nothing(self, *batches, tag="", **fields):
        return self.fetch(*batches, tag=tag, MaxWaitMs=100, **fields)

    def acknowledge(self, *batches, tag="", **fields):
        return self.send("ShareAcknowledge", tag, batches, **fields)


def queue(s, batches=1, name="t", **settings):
    """A group that begins at the start of a topic with batches of four records."""
    t, g = c.create(s, s / name, partitions=1), s / f"g-{name}"
    for _ in range(batches):
        c.produce(s, t, count=4)
    configure(s, g, **{"share_auto_offset_reset": "earliest"} | settings)
    return g, t


@scenario
def share_members(s):
    t, g = c.create(s, s / "t"), s / "g"
    for tag, fields in {"no topics": {}, "empty topics": {"SubscribedTopicNames": []},
                        "empty rack": {"SubscribedTopicNames": [t], "RackId": ""}}.items():
        heartbeat(s, g, "m", 0, tag, **fields)
    for tag, *who in ("no group id", "", "m", 1), ("no member id", g, "", 1), ("epoch", g, "m", -2), \
            ("unknown group", g, "m", 1), ("leaves unknown group", g, "m", -1):
        heartbeat(s, *who, tag)
    epoch = join(s, g, "m", t)["MemberEpoch"]
    heartbeat(s, g, "m", epoch, "unchanged")
    for tag, *who in ("newer epoch", "m", 99), ("unknown member", "other", 1), ("unknown leaves", "other", -1):
        heartbeat(s, g, *who, tag)
    c.commit(s, s / "offsets", c.offsets(t, 1))
    s.send("ShareGroupDescribe", GroupIds=[g, s / "unknown", s / "offsets"], IncludeAuthorizedOperations=True)
    heartbeat(s, s / "offsets", "m", 0, "other type", SubscribedTopicNames=[t])
    s.send("ListGroups", since=5, TypesFilter=["share"])
    s.send("DescribeGroups", Groups=[g])
    s.send("ConsumerGroupDescribe", GroupIds=[g])
    c.join(s, g, tag="share group")
    c.subscribe(s, g, "m", t, "share group")
    c.commit(s, g, c.offsets(t, 1), "share group", since=9)
    c.committed(s, g, t, "share group")
    c.delete_offsets(s, g, t, tag="share group")
    s.send("DeleteGroups", "not empty", GroupsNames=[g])
    heartbeat(s, g, "m", -1, "leaves")
    s.send("ShareGroupDescribe", "empty", GroupIds=[g])
    s.send("DeleteGroups", GroupsNames=[g])
    s.send("ShareGroupDescribe", "deleted", GroupIds=[g])


@scenario
def share_sessions(s):
    g, t = queue(s)
    m = Member(s, g, t)
    m.fetch(tag="no session", epoch=1)
    m.acknowledge(tag="no session", epoch=1)
    m.acknowledge(tag="closes none", epoch=CLOSE)
    m.acknowledge(tag="opens")
    m.fetch((0, 0, ACCEPT), tag="opens with acknowledgements")
    for member in "", "m" * 37:
        m.fetch(tag="member id", MemberId=member)
    m.fetch()
    m.fetch(tag="wrong epoch", epoch=7)
    m.acknowledge(tag="wrong epoch", epoch=7)
    m.acknowledge(tag="nothing")
    m.acknowledge((0, 0, ACCEPT), tag="unknown partition", partition=9)
    m.nothing((0, 0, ACCEPT), tag="acknowledges")
    m.acknowledge((1, 1, ACCEPT), tag="closes", epoch=CLOSE)
    m.fetch(tag="closed", epoch=1)
    m.fetch(tag="released by closing")
    m.nothing((2, 3, ACCEPT), tag="closes", epoch=CLOSE)
    m.fetch(tag="unknown partition", partition=9)
    Member(s, g, s / "unknown", 2, joins=False).fetch(tag="unknown topic")
    Member(s, s / "unknown", t, 3, joins=False).fetch(tag="unknown group")


@scenario
def share_acknowledgements(s):
    g, t = queue(s, 2, share_delivery_count_limit="2")
    first, second = Member(s, g, t), Member(s, g, t, 2)
    first.fetch(tag="finishes a batch", MaxRecords=1)
    second.fetch()
    for tag, *batches in (("reversed", (1, 0, ACCEPT)), ("out of order", (2, 3, ACCEPT), (0, 1, ACCEPT)),
                          ("no type", (0, 1)), ("too few types", (0, 2, ACCEPT, ACCEPT)), ("unknown type", (0, 0, 5)),
                          ("renewal", (0, 0, RENEW)), ("beyond", (0, 1, ACCEPT), (8, 9, ACCEPT)),
                          ("foreign", (0, 1, ACCEPT), (4, 4, ACCEPT))):
        first.acknowledge(*batches, tag=tag)
    offsets(s, g, tag="unchanged")
    first.acknowledge((0, 3, ACCEPT, RELEASE, REJECT, GAP))
    first.acknowledge((0, 0, ACCEPT), tag="below the start")
    first.acknowledge((1, 1, ACCEPT), tag="released")
    first.acknowledge((2, 2, ACCEPT), tag="finished")
    offsets(s, g, t)
    first.fetch(tag="again")
    first.acknowledge((1, 1, RELEASE), tag="limit")
    first.nothing(tag="limit")
    second.acknowledge((4, 7, ACCEPT))
    second.acknowledge((8, 8, ACCEPT), tag="nothing held")
    offsets(s, g, tag="finished")


@scenario
def share_version_2(s):
    s.pick = lambda _, versions: versions[-1]
    g, t = queue(s)
    m = Member(s, g, t)
    m.fetch(tag="record limit", MaxRecords=3, ShareAcquireMode=1)
    m.acknowledge((0, 2, RENEW), IsRenewAck=True)
    m.fetch((0, 0, RENEW), tag="renews and waits", IsRenewAck=True)
    m.fetch((0, 1, ACCEPT, RENEW), tag="renews", IsRenewAck=True, MaxWaitMs=0, MinBytes=0, MaxBytes=0, MaxRecords=0)
    configure(s, g, share_renew_acknowledge_enable="false")
    m.acknowledge((1, 1, RENEW), tag="disabled", IsRenewAck=True)


@scenario
def share_offsets(s):
    g, t = queue(s, 2)
    offsets(s, g, t, s / "unknown", tag="unknown group")
    offsets(s, g, tag="unknown group")
    delete_offsets(s, g, t, "unknown group")
    m = Member(s, g, t)
    offsets(s, g, tag="not fetched")
    m.fetch()
    m.acknowledge((0, 7, ACCEPT), epoch=CLOSE)
    alter(s, g, t, 2, tag="not empty")
    delete_offsets(s, g, t, "not empty")
    heartbeat(s, g, "m1", -1)
    alter(s, g, t, 2, 9, "unknown partition")
    alter(s, g, s / "unknown", 2, tag="unknown topic")
    alter(s, g, t, 6)
    offsets(s, g, t, tag="altered")
    alter(s, s / "new", t, 5, tag="creates a group")
    Member(s, s / "new", t, 2).fetch(tag="altered")
    heartbeat(s, s / "new", "m2", -1)
    for topic in s / "unknown", t, t:
        delete_offsets(s, s / "new", topic)
    offsets(s, s / "new", tag="deleted")


@scenario
def share_settings(s):
    for name, values in {
            "share_auto_offset_reset": ["none", "by_duration:PT1H", "by_duration:1H", "by_duration"],
            "share_isolation_level": ["read_committed", "committed"],
            "share_record_lock_duration_ms": ["14999", "15000", "60001"],
            "share_delivery_count_limit": ["1", "10", "11"], "share_partition_max_record_locks": ["99", "4000", "4001"],
            "share_session_timeout_ms": ["44999", "60000"], "share_heartbeat_interval_ms": ["4999", "15000"],
            "errors_deadletterqueue_topic_name": ["__t", "t", ""]}.items():
        for value in values:
            configure(s, s / "g", f"{name}={value}", **{name: value})
    c.describe(s, c.GROUP, s / "g", ["share.delivery.count.limit"], synonyms=True)


@scenario
def share_dead_letters(s):
    letters = c.create(s, "dlq." + s / "t", partitions=1, configs=[("errors.deadletterqueue.group.enable", "true")])
    g, t = queue(s, errors_deadletterqueue_topic_name=letters, share_delivery_count_limit="2",
                 errors_deadletterqueue_copy_record_enable="true")
    m = Member(s, g, t)
    m.fetch()
    for offset, (batch, again) in enumerate([((0, 0, REJECT), False), ((1, 1, RELEASE), True)]):
        m.acknowledge(batch)
        if again:
            m.fetch()
            m.acknowledge(batch)
        c.fetch(s, letters, offset, MaxWaitMs=20_000, MinBytes=1)


@scenario
def acl_share(s):
    g, t = queue(s)
    join(s, g, "m1", t)
    for resource, name, operation in (None, None, None), ("group", g, "read"), ("topic", t, "describe"), \
            ("group", g, "delete"), ("topic", t, "read"):
        s.who, tag = "admin", f"{resource} {operation}"
        s.send("CreateAcls", Creations=[c.acl(resource or "topic", name or s / "other", operation or "read")])
        s.who = "user"
        if not succeeded(s.send("ShareGroupDescribe", tag, GroupIds=[g])):
            heartbeat(s, g, "m2", 0, tag, SubscribedTopicNames=[t])
        offsets(s, g, t, tag=tag)
        offsets(s, g, tag=tag)
        m = Member(s, g, t, joins=False)
        m.fetch(tag=tag)
        m.acknowledge((0, 3, RELEASE), tag=tag, epoch=1)
        alter(s, g, t, 0, tag=tag)
        delete_offsets(s, g, t, tag)
