"""Requests that scenarios and random sequences share. Each has the fields of all its versions."""

from oracle.codec import TRANSACTIONAL
from oracle.compare import YESTERDAY
from oracle.servers import USER, succeeded

TOPIC, BROKER, LOGGER, METRICS, GROUP = 2, 4, 8, 16, 32
SET, DELETE, APPEND, SUBTRACT = range(4)
RESOURCES = {"topic": 2, "group": 3, "cluster": 4, "transaction": 5}
OPERATIONS = {"all": 2, "read": 3, "write": 4, "create": 5, "delete": 6, "alter": 7, "describe": 8,
              "describe configs": 10, "alter configs": 11}
# A classic consumer's subscription to no topics.
SUBSCRIPTION = bytes(6) + b"\xff" * 4


def named(topic, field="Name"):
    return {field: topic, "TopicId": f"<id of {topic}>"}


def indexes(topic, *partitions):
    return [{"Name": topic, "PartitionIndexes": list(partitions)}]


def pairs(configs):
    return [{"Name": name, "Value": value} for name, value in configs]


def new_topic(name, partitions=2, configs=(), **fields):
    return {"Name": name, "NumPartitions": partitions, "ReplicationFactor": 1,
            "Configs": pairs(configs)} | fields


def create(s, name, tag="", **fields):
    s.send("CreateTopics", tag, Topics=[new_topic(name, **fields)])
    return name


def delete(s, *topics, tag=""):
    s.send("DeleteTopics", tag, TopicNames=list(topics), Topics=[{"Name": it} for it in topics])


def grow(s, topic, count, tag="", assignments=None):
    s.send("CreatePartitions", tag, Topics=[{"Name": topic, "Count": count, "Assignments": assignments}])


def metadata(s, *topics, tag=""):
    s.send("Metadata", tag, since=4, Topics=[{"Name": it} for it in topics], AllowAutoTopicCreation=False,
           IncludeTopicAuthorizedOperations=True)


def describe(s, kind, name, keys=None, tag="", synonyms=False):
    return s.send("DescribeConfigs", tag, IncludeSynonyms=synonyms,
                  Resources=[{"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": keys}])


def alter(s, kind, name, *changes, tag="", **fields):
    configs = [{"Name": key, "ConfigOperation": how, "Value": value} for how, key, value in changes]
    return succeeded(s.send("IncrementalAlterConfigs", tag, **fields,
                            Resources=[{"ResourceType": kind, "ResourceName": name, "Configs": configs}]))


def produce(s, topic, partition=0, tag="", acks=-1, transaction=None, **batch):
    data = [{"Index": partition, "Records": {"time": YESTERDAY} | batch}]
    return succeeded(s.send("Produce", tag, Acks=acks, TransactionalId=transaction,
                            TopicData=[named(topic) | {"PartitionData": data}]))


def fetch(s, topic, offset=0, partitions=(0,), tag="", each=(), **fields):
    wanted = [{"Partition": it, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20} | dict(each)
              for it in partitions]
    return s.send("Fetch", tag, Topics=[named(topic, "Topic") | {"Partitions": wanted}], **fields)


def list_offsets(s, topic, time, partitions=(0,), tag="", epoch=-1, **fields):
    wanted = [{"PartitionIndex": it, "Timestamp": time, "CurrentLeaderEpoch": epoch} for it in partitions]
    s.send("ListOffsets", tag, ReplicaId=-1, Topics=[{"Name": topic, "Partitions": wanted}], **fields)


def delete_records(s, topic, offset, partition=0, tag=""):
    s.send("DeleteRecords", tag,
           Topics=[{"Name": topic, "Partitions": [{"PartitionIndex": partition, "Offset": offset}]}])


def offsets(topic, offset, partition=0, note=""):
    return [named(topic) | {"Partitions": [
        {"PartitionIndex": partition, "CommittedOffset": offset, "CommittedMetadata": note}]}]


def commit(s, group, topics, tag="", member="", generation=-1, **fields):
    s.send("OffsetCommit", tag, GroupId=group, Topics=topics, MemberId=member,
           GenerationIdOrMemberEpoch=generation, **fields)


def committed(s, group, topic=None, tag="", **fields):
    """Fetches a group's offsets of one topic, or of all."""
    topics = topic and indexes(topic, 0, 1)
    s.send("OffsetFetch", tag, since=0 if topic else 2, GroupId=group, Topics=topics, **fields,
           Groups=[{"GroupId": group, "Topics": topic and [topics[0] | named(topic)]}])


def delete_offsets(s, group, topic, partition=0, tag=""):
    s.send("OffsetDelete", tag, GroupId=group,
           Topics=[{"Name": topic, "Partitions": [{"PartitionIndex": partition}]}])


def joining(group, member="", **fields):
    return {"GroupId": group, "MemberId": member, "SessionTimeoutMs": 300_000, "RebalanceTimeoutMs": 300_000,
            "ProtocolType": "consumer", "Protocols": [{"Name": "range", "Metadata": SUBSCRIPTION}]} | fields


def join(s, group, member="", tag="", **fields):
    """Joins a classic group; returns the member id and the generation."""
    answer = s.send("JoinGroup", tag, **joining(group, member, **fields))
    if answer["ErrorCode"] == "MEMBER_ID_REQUIRED":
        return join(s, group, answer["MemberId"], tag, **fields)
    return answer.get("MemberId"), answer.get("GenerationId")


def sync(s, group, member, generation, tag="", **fields):
    s.send("SyncGroup", tag, GroupId=group, MemberId=member, GenerationId=generation,
           **{"ProtocolType": "consumer", "ProtocolName": "range",
              "Assignments": [{"MemberId": member, "Assignment": SUBSCRIPTION}]} | fields)


def heartbeat(s, group, member, generation, tag="", **fields):
    s.send("Heartbeat", tag, GroupId=group, MemberId=member, GenerationId=generation, **fields)


def leave(s, group, member, tag=""):
    return succeeded(s.send("LeaveGroup", tag, GroupId=group, MemberId=member,
                            Members=[{"MemberId": member}]))


def beat(s, group, member, epoch, tag="", **fields):
    return s.send("ConsumerGroupHeartbeat", tag, GroupId=group, MemberId=member, MemberEpoch=epoch, **fields)


def subscribe(s, group, member, topic, tag="", **fields):
    """Joins a group with the consumer protocol."""
    usual = {"RebalanceTimeoutMs": 300_000, "SubscribedTopicNames": [topic], "TopicPartitions": []}
    return beat(s, group, member, 0, tag, **usual | fields)


def acl(resource, name, operation, **fields):
    return {"ResourceType": RESOURCES[resource], "ResourceName": name, "Principal": f"User:{USER}",
            "Host": "*", "Operation": OPERATIONS[operation], "PermissionType": 3} | fields


class Producer:
    """A transactional producer. With the versions of transaction protocol 2, `add` is optional."""

    def __init__(self, s, name):
        self.s, self.name, self.id, self.epoch, self.sequences = s, name, -1, -1, {}

    def identity(self, skew=0):
        return {"TransactionalId": self.name, "ProducerId": self.id, "ProducerEpoch": self.epoch + skew}

    def adopt(self, answer):
        if succeeded(answer) and answer.get("ProducerId", -1) != -1:
            self.id, self.epoch, self.sequences = answer["ProducerId"], answer["ProducerEpoch"], {}
        return succeeded(answer)

    def init(self, tag="", **fields):
        usual = {"TransactionalId": self.name, "TransactionTimeoutMs": 600_000}
        return self.adopt(self.s.send("InitProducerId", tag, **usual | fields))

    def add(self, topic, partition=0, tag="", skew=0):
        fields = self.identity(skew) | {"Topics": [{"Name": topic, "Partitions": [partition]}]}
        answer = self.s.send("AddPartitionsToTxn", tag, Transactions=[fields],
                             **{"V3AndBelow" + name: it for name, it in fields.items()})
        return succeeded(answer)

    def write(self, topic, partition=0, tag="", skew=0):
        sequence = self.sequences.get((topic, partition), 0)
        if produce(self.s, topic, partition, tag, transaction=self.name, attributes=TRANSACTIONAL,
                   producer=self.id, epoch=self.epoch + skew, sequence=sequence):
            self.sequences[topic, partition] = sequence + 2

    def add_group(self, group, tag="", skew=0):
        return succeeded(self.s.send("AddOffsetsToTxn", tag, GroupId=group, **self.identity(skew)))

    def commit(self, group, topics, tag="", skew=0, **fields):
        self.s.send("TxnOffsetCommit", tag, GroupId=group, Topics=topics, **self.identity(skew), **fields)

    def end(self, committed, tag="", skew=0):
        return self.adopt(self.s.send("EndTxn", tag, Committed=committed, **self.identity(skew)))
