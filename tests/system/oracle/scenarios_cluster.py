"""Scenarios for the cluster, topics, ACLs, users and quotas."""

from oracle import calls as c
from oracle.servers import PASSWORD, USER, credential, find, succeeded
from oracle.session import scenario


@scenario
def cluster(s):
    s.send("ApiVersions", ClientSoftwareName="oracle", ClientSoftwareVersion="1")
    s.send("DescribeCluster", IncludeClusterAuthorizedOperations=True)
    for kind in (2, 9):
        s.send("DescribeCluster", f"endpoint type {kind}", since=1, EndpointType=kind)
    for tag, name in (("", "__cluster_metadata"), ("other topic", s / "t")):
        s.send("DescribeQuorum", tag, Topics=[{"TopicName": name, "Partitions": [{"PartitionIndex": 0}]}])
    s.send("UnregisterBroker", "unknown", BrokerId=99)
    for kind in (0, 1, 9):
        s.send("FindCoordinator", f"type {kind}", Key=s / "g", CoordinatorKeys=[s / "g"], KeyType=kind)


@scenario
def voters(s):
    voter = {"VoterId": 9, "VoterDirectoryId": b"directory-of-9.."}
    s.send("AddRaftVoter", "other cluster", ClusterId="other", **voter,
           Listeners=[{"Name": "CONTROLLER", "Host": "127.0.0.1", "Port": 1}])
    s.send("AddRaftVoter", "no listener", ClusterId=None, **voter)
    s.send("RemoveRaftVoter", "other cluster", ClusterId="other", **voter)
    s.send("RemoveRaftVoter", "unknown", ClusterId=None, **voter)


@scenario
def features(s):
    for name, level, how in (("unknown", 1, 1), ("transaction.version", 2, 1), ("transaction.version", 9, 1),
                             ("transaction.version", -1, 2), ("group.version", 1, 1), ("", 1, 1),
                             ("transaction.version", 1, 1), ("transaction.version", 2, 0)):
        update = {"Feature": name, "MaxVersionLevel": level, "UpgradeType": how}
        s.send("UpdateFeatures", f"{name}={level} type {how}", FeatureUpdates=[update])
    s.send("UpdateFeatures", "validate downgrade", since=1, ValidateOnly=True,
           FeatureUpdates=[{"Feature": "transaction.version", "MaxVersionLevel": 1, "UpgradeType": 2}])


@scenario
def topics(s):
    t = c.create(s, s / "t")
    c.create(s, t, "exists")
    c.create(s, s / "a.b")
    for tag, name in {"collision": s / "a_b", "empty": "", "dots": "..", "slash": s / "a/b",
                      "long": s / ("x" * 250), "underscores": "__" + s / "own",
                      "metadata": "__cluster_metadata"}.items():
        c.create(s, name, tag)
    c.metadata(s, "__" + s / "own", tag="underscores")
    c.produce(s, "__" + s / "own", tag="underscores")
    c.delete(s, "__" + s / "own", tag="underscores")
    unset, placed = {"partitions": -1, "ReplicationFactor": -1}, [{"PartitionIndex": 0, "BrokerIds": [1]}]
    for n, (tag, fields) in enumerate({
            "defaults": unset, "no partitions": {"partitions": 0}, "no replicas": {"ReplicationFactor": 0},
            "two replicas": {"ReplicationFactor": 2}, "assigned": unset | {"Assignments": placed},
            "assigned and counted": {"partitions": 1, "Assignments": placed},
            "unknown broker": unset | {"Assignments": [{"PartitionIndex": 0, "BrokerIds": [9]}]},
            "gap": unset | {"Assignments": [{"PartitionIndex": 1, "BrokerIds": [1]}]}}.items()):
        c.create(s, s / f"n{n}", tag, **fields)
    s.send("CreateTopics", "twice", Topics=[c.new_topic(s / "twice")] * 2)
    s.send("CreateTopics", "validate", Topics=[c.new_topic(s / "unknown")], validateOnly=True)
    for tag, count, assignments in (("", 3, None), ("same", 3, None), ("fewer", 1, None),
                                    ("unknown broker", 4, [{"BrokerIds": [9]}]),
                                    ("assigned", 4, [{"BrokerIds": [1]}])):
        c.grow(s, t, count, tag, assignments)
    c.grow(s, s / "unknown", 3, "unknown")
    c.grow(s, s / "a.b", 3, "no assignments", [])
    s.send("CreatePartitions", "twice", Topics=[{"Name": s / "a.b", "Count": 5, "Assignments": None}] * 2)
    c.metadata(s, t, s / "unknown", "a/b", "__consumer_offsets")
    c.metadata(s, t, t, tag="twice")
    for name in (t, s / "unknown"):
        s.send("Metadata", "by id", since=12, Topics=[c.named(name) | {"Name": None}])
    for tag, fields in {"": {}, "limit": {"ResponsePartitionLimit": 1},
                        "cursor": {"Cursor": {"TopicName": t, "PartitionIndex": 2}},
                        "cursor outside": {"Cursor": {"TopicName": "z", "PartitionIndex": 0}}}.items():
        s.send("DescribeTopicPartitions", tag, Topics=[{"Name": t}], **fields)
    s.send("DescribeTopicPartitions", "unknown", Topics=[{"Name": s / "unknown"}])
    c.delete(s, t, s / "unknown")
    c.delete(s, s / "n0", s / "n0", tag="twice")
    for _ in range(2):
        s.send("DeleteTopics", "by id", since=6, Topics=[c.named(s / "a.b") | {"Name": None}])


@scenario
def discovery(s):
    s.send("Metadata", Topics=[{"Name": c.create(s, s / "t")}])
    s.send("Metadata", "all", since=1, Topics=None)
    s.send("Metadata", "auto-create", Topics=[{"Name": s / "new"}])
    s.wait("Metadata", succeeded, Topics=[{"Name": s / "new"}])


@scenario
def replicas(s):
    t = c.create(s, s / "t")
    c.produce(s, t)
    for tag, topic, n in (("", t, 0), ("unknown partition", t, 9), ("unknown topic", s / "unknown", 0)):
        wanted = [{"Topic": topic, "Partitions": [n]}]
        for kind in (0, 1):
            s.send("ElectLeaders", tag, ElectionType=kind, TopicPartitions=wanted)
        s.send("DescribeLogDirs", tag, Topics=wanted)
        s.send("AlterReplicaLogDirs", tag,
               Dirs=[{"Path": "/nonexistent", "Topics": [{"Name": topic, "Partitions": [n]}]}])
        for brokers in ([1], None, [9], [], [1, 1]):
            s.send("AlterPartitionReassignments", f"{tag} to {brokers}".strip(),
                   Topics=[{"Name": topic, "Partitions": [{"PartitionIndex": n, "Replicas": brokers}]}])
        s.send("ListPartitionReassignments", tag, Topics=c.indexes(topic, n))


@scenario
def disks_moves(s):
    t = c.create(s, s / "t")
    c.produce(s, t)
    both = [{"Topic": t, "Partitions": [0, 1]}]

    def move(tag, *targets, topic=t):
        s.send("AlterReplicaLogDirs", tag,
               Dirs=[{"Path": path, "Topics": [{"Name": topic, "Partitions": partitions}]}
                     for path, partitions in targets])

    def settled(tag, **counts):
        """Waits until the directories have so many of the replicas, and no copies."""
        def done(answer):
            found = {it["LogDir"].rpartition("/")[2]: find(it, "IsFutureKey") for it in answer["Results"]}
            return found == {name: [False] * count for name, count in counts.items()}
        s.wait("DescribeLogDirs", done, Topics=both)
        s.send("DescribeLogDirs", tag, Topics=both)
        c.produce(s, t, tag=tag)
        c.fetch(s, t, tag=tag)

    a, b = "<directory a>", "<directory b>"
    move("to one", (b, [0, 1]))
    settled("in one", a=0, b=2)
    move("where it is", (b, [0]))
    move("to both", (a, [0]), (b, [1]))
    settled("in both", a=1, b=1)
    move("named twice", (a, [1]), (a, [1]))
    settled("named twice", a=2, b=0)
    move("unknown partition", (a, [9]))
    move("unknown topic", (a, [0]), topic=s / "unknown")
    for path in ("/nonexistent", "relative", ""):
        move(f"path '{path}'", (path, [0]))
    move("nothing")
    s.who = "user"
    move("denied", (b, [0]))
    s.who = "admin"
    settled("denied", a=2, b=0)
    move("before a deletion", (b, [0]))
    c.delete(s, t)
    s.wait("DescribeLogDirs", lambda it: not find(it, "IsFutureKey"), Topics=both)


@scenario
def quotas(s):
    entity = [{"EntityType": "user", "EntityName": s / "u"}]
    for key, value, remove in (("producer_byte_rate", 1e6, False), ("consumer_byte_rate", -1, False),
                               ("unknown", 1, False), ("producer_byte_rate", 0, True)):
        s.send("AlterClientQuotas", f"{key}={value}",
               Entries=[{"Entity": entity, "Ops": [{"Key": key, "Value": value, "Remove": remove}]}])
        s.send("DescribeClientQuotas", Components=[{"EntityType": "user", "Match": s / "u"}], Strict=True)
    s.send("AlterClientQuotas", "fraction",
           Entries=[{"Entity": entity, "Ops": [{"Key": "producer_byte_rate", "Value": 1000.5}]}])
    s.send("DescribeClientQuotas", "unknown type", Components=[{"EntityType": "unknown", "Match": "x"}])


@scenario
def acl_users(s):
    for tag, fields in {"": {}, "few iterations": {"Iterations": 1}, "mechanism": {"Mechanism": 9},
                        "no name": {"Name": ""}}.items():
        s.send("AlterUserScramCredentials", tag, Upsertions=[credential(s / "u") | fields])
    for tag in ("", "deleted"):
        s.send("DescribeUserScramCredentials", tag, Users=[{"Name": s / "u"}])
        s.send("AlterUserScramCredentials", tag, Deletions=[{"Name": s / "u", "Mechanism": 1}])
    s.send("SaslAuthenticate", "no handshake", AuthBytes=b"")
    s.who = "guest"
    s.send("SaslHandshake", "unknown", Mechanism="UNKNOWN")
    for tag, password in (("", PASSWORD), ("wrong password", "wrong")):
        s.send("SaslHandshake", since=1, connection=password, Mechanism="PLAIN")
        s.send("SaslAuthenticate", tag, connection=password, AuthBytes=f"\0{USER}\0{password}")


@scenario
def acl_rules(s):
    rule = c.acl("topic", s / "t", "read")
    for tag, fields in {"": {}, "again": {}, "prefix": {"ResourceName": s / "", "ResourcePatternType": 4},
                        "deny": {"PermissionType": 2}, "no name": {"ResourceName": ""},
                        "no principal type": {"Principal": "bob"}, "other cluster": {"ResourceType": 4},
                        "group principal": {"ResourceName": s / "x", "Principal": "Group:staff"},
                        "host name": {"ResourceName": s / "x", "Host": "localhost"},
                        "write on group": c.acl("group", s / "x", "write")}.items():
        s.send("CreateAcls", tag, Creations=[rule | fields])
    for pattern in (3, 2, 4, 1):
        wanted = {"ResourceTypeFilter": 2, "ResourceNameFilter": s / "t", "PatternTypeFilter": pattern,
                  "PrincipalFilter": None, "HostFilter": None, "Operation": 1, "PermissionType": 1}
        s.send("DescribeAcls", **wanted)
    for pattern in (3, 2, 2):
        s.send("DeleteAcls", Filters=[wanted | {"PatternTypeFilter": pattern}])


@scenario
def acl_create_only(s):
    s.send("CreateAcls", Creations=[c.acl("topic", s / "t", "create")])
    s.who = "user"
    c.create(s, s / "t")


@scenario
def acl_denied(s):
    """A user without rights, then with those to describe."""
    t, g, producer = c.create(s, s / "t"), s / "g", c.Producer(s, s / "x")
    producer.init()
    for tag in ("no rights", "describe"):
        s.who = "user"
        for topic in (t, s / "unknown"):
            c.create(s, topic, tag)
            c.metadata(s, topic, tag=tag)
            c.grow(s, topic, 3, tag)
            c.describe(s, c.TOPIC, topic, tag=tag)
            c.alter(s, c.TOPIC, topic, (c.SET, "retention.ms", "-1"), tag=tag)
            c.produce(s, topic, tag=tag)
            c.fetch(s, topic, tag=tag)
            c.list_offsets(s, topic, -1, tag=tag)
            c.delete_records(s, topic, 0, tag=tag)
            c.commit(s, g, c.offsets(topic, 1), tag)
            c.committed(s, g, topic, tag)
            c.delete_offsets(s, g, topic, tag=tag)
            c.delete(s, topic, tag=tag)
        c.join(s, g, tag=tag)
        c.subscribe(s, g, "m", t, tag)
        s.send("DescribeGroups", tag, Groups=[g], IncludeAuthorizedOperations=True)
        s.send("ConsumerGroupDescribe", tag, GroupIds=[g])
        s.send("DeleteGroups", tag, GroupsNames=[g])
        s.send("DescribeTransactions", tag, TransactionalIds=[producer.name])
        s.send("DescribeProducers", tag, Topics=c.indexes(t, 0))
        producer.init(tag)
        producer.add(t, tag=tag)
        producer.end(False, tag)
        s.send("CreateAcls", tag, Creations=[c.acl("topic", t, "all")])
        s.send("DescribeLogDirs", tag, Topics=None)
        s.send("ListPartitionReassignments", tag)
        s.who = "admin"
        s.send("CreateAcls", Creations=[c.acl(it, s / "", "describe", ResourcePatternType=4)
                                        for it in ("topic", "group", "transaction")])
