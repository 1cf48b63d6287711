"""Consumer groups and their offsets."""

from confluent_kafka import OFFSET_INVALID, TopicPartition
from oracle.calls import SUBSCRIPTION, joining, offsets
from oracle.raw import call
from oracle.servers import succeeded

from regressions import kafka
from regressions.kafka import (
    CONSUMER_PROTOCOL,
    Clients,
    assigned_topics,
    committed_offset,
    poll_until,
    results,
    soon,
)

prepare = kafka.prepare

# The epoch of a static member that has left, and may return.
LEFT_FOR_NOW = -2


def await_commit(cluster, group, topic):
    """Commits from outside the group, as soon as its coordinator serves."""
    def commits():
        call(cluster.bootstrap, "FindCoordinator", 3, Key=group)
        return succeeded(call(cluster.bootstrap, "OffsetCommit", 8, GroupId=group, Topics=offsets(topic, 0)))

    soon(f"the coordinator of {group} takes a commit", commits)


def test_a_group_that_is_too_large_does_not_stop_other_groups(shared, topic, name):
    """A group whose state exceeds 1 MiB may be refused. Other groups of its coordinator must not notice."""
    def join(group, user_data):
        subscription = bytes(6) + len(user_data).to_bytes(4) + user_data
        protocols = [{"Name": "range", "Metadata": subscription}]
        joined = call(shared.bootstrap, "JoinGroup", 2, **joining(group, Protocols=protocols))
        assert joined["ErrorCode"] == "NONE"
        return {"GroupId": group, "MemberId": joined["MemberId"], "GenerationId": joined["GenerationId"],
                "Assignments": [{"MemberId": joined["MemberId"], "Assignment": SUBSCRIPTION}]}

    # The cluster has one coordinator for all groups.
    await_commit(shared, name, topic)
    small = join(f"{name}-small", b"")
    large = join(f"{name}-large", bytes(1_200_000))
    assert call(shared.bootstrap, "SyncGroup", 0, **large)["ErrorCode"] != "NOT_COORDINATOR"
    # A coordinator that had loaded its log again by now would have forgotten the small group's member.
    await_commit(shared, name, topic)
    assert call(shared.bootstrap, "SyncGroup", 0, **small)["ErrorCode"] == "NONE"


def test_an_unused_member_id_does_not_hold_up_an_empty_group(shared, topic, name):
    """librdkafka sometimes asks for a member id twice, and uses only the second."""
    await_commit(shared, name, topic)
    for _ in range(2):
        offered = call(shared.bootstrap, "JoinGroup", 4, **joining(name))
        assert offered["ErrorCode"] == "MEMBER_ID_REQUIRED"
    # The unused id expires with its session, later than this call gives up.
    assert call(shared.bootstrap, "JoinGroup", 4, **joining(name, offered["MemberId"]))["ErrorCode"] == "NONE"


def test_a_static_member_restarts_without_a_rebalance(clients, name):
    """Its new subscription differs from the stored one, which names the partitions that it owned."""
    topic = clients.create_topic(name, 4)

    def start(instance):
        consumer = clients.consumer(name, {"group.instance.id": instance, "heartbeat.interval.ms": 100,
                                           "partition.assignment.strategy": "cooperative-sticky"})
        consumer.subscribe([topic])
        return consumer

    def await_even_shares(*members):
        poll_until("the members have even shares",
                   lambda _: all(len(member.assignment()) == 4 // len(members) for member in members), *members)

    restarting = start("restarting")
    await_even_shares(restarting)
    staying = start("staying")
    await_even_shares(restarting, staying)
    generation = staying.consumer_group_metadata()
    restarting.close()
    await_even_shares(start("restarting"), staying)
    # The coordinator accepts this only from the current generation.
    staying.commit(offsets=[TopicPartition(topic, 0, 0)], asynchronous=False)
    assert staying.consumer_group_metadata() == generation


def test_a_static_member_returns_after_its_coordinator_restarted(single_node):
    clients = single_node.enter_context(Clients(single_node.bootstrap))
    topic = clients.create_topic("orders")
    errors = []
    static = CONSUMER_PROTOCOL | {"group.instance.id": "one", "error_cb": errors.append}

    def has_left():
        (group,) = call(single_node.bootstrap, "ConsumerGroupDescribe", 0, GroupIds=["shop"])["Groups"]
        return [member["MemberEpoch"] for member in group["Members"]] == [LEFT_FOR_NOW]

    for _ in range(2):
        clients.member("shop", topic, static).close()
        soon("the member has left", has_left)
    # The coordinator writes in order, so the leave is stored, too.
    await_commit(single_node, "another", topic)
    single_node.stop_node(1)
    single_node.restart_broker(single_node.node(1))
    clients.member("shop", topic, static)
    assert not errors


def test_a_static_member_that_returns_as_classic_loses_its_pattern(clients, name):
    """After a rollback from group.protocol=consumer, it must not get the topics of its pattern (KAFKA-19720)."""
    orders = clients.create_topic(f"{name}.orders", 2)
    refunds = clients.create_topic(f"{name}.refunds", 2)
    other = clients.member(name, orders, CONSUMER_PROTOCOL)
    static = clients.consumer(name, CONSUMER_PROTOCOL | {"group.instance.id": "one"})
    static.subscribe([rf"^{name}\..*"])
    poll_until("the pattern is assigned", lambda _: refunds in assigned_topics(static), other, static)
    static.close()
    classic = clients.consumer(name, {"group.protocol": "classic", "group.instance.id": "one",
                                      "heartbeat.interval.ms": 100})
    classic.subscribe([orders])
    poll_until("the classic member has only its topic", lambda _: assigned_topics(classic) == [orders], other, classic)


def test_burrow_can_read_the_members_of_a_classic_group(clients, topic, name):
    """Like other lag monitors, it knows versions 0 to 3 of the group's record. Kafka 4.4 writes version 3."""
    clients.member(name, topic, {"group.protocol": "classic", "client.id": "the-owner"})
    group_key = b"\0\2" + len(name).to_bytes(2) + name.encode()
    *_, latest = (record.value() for record in clients.read("__consumer_offsets") if record.key() == group_key)
    assert int.from_bytes(latest[:2]) <= 3
    assert b"the-owner" in latest


def test_offsets_of_a_deleted_topic_are_forgotten(clients, topic, name):
    """A group reads a topic that was created again from its start, not from the old topic's offset."""
    def consume():
        member = clients.consumer(name)
        member.subscribe([topic])
        records = poll_until("the last record", lambda records: records and records[-1].value() == b"last", member)
        member.commit(asynchronous=False)
        member.close()
        return len(records)

    clients.write(topic, ["old"] * 6 + ["last"])
    assert consume() == 7
    results(clients.admin.delete_topics([topic]))
    observer = clients.consumer(name)
    soon("the offset is gone", lambda: committed_offset(observer, topic) == OFFSET_INVALID)
    clients.create_topic(topic)
    clients.write(topic, ["new"] * 9 + ["last"])
    assert consume() == 10


def test_offsets_of_a_topic_that_a_live_group_dropped_can_be_deleted(shared, clients, topic, name):
    dropped = clients.create_topic(f"{name}-dropped")
    await_commit(shared, name, dropped)
    member = clients.member(name, topic)
    wanted = [{"Name": dropped, "Partitions": [{"PartitionIndex": 0}]}]
    assert succeeded(call(shared.bootstrap, "OffsetDelete", 0, GroupId=name, Topics=wanted))
    assert committed_offset(member, dropped) == OFFSET_INVALID


def test_the_settings_of_a_group_can_be_described(clients, name):
    """`kafka-configs --entity-type groups --describe` asks for them."""
    assert "consumer.session.timeout.ms" in clients.config("group", name)


def test_offsets_are_replicated_though_a_consumer_came_before_the_brokers(toml_cluster):
    settings = {"offsets.topic.num.partitions": 3}
    toml_cluster.add("controller", "broker", cluster=settings)
    clients = toml_cluster.enter_context(Clients(toml_cluster.launch_all().bootstrap))
    clients.member("early", clients.create_topic("orders"))

    def replica_counts():
        return {len(partition.replicas) for partition in clients.partitions("__consumer_offsets")}

    assert replica_counts() == {1}
    for _ in range(2):
        toml_cluster.launch(toml_cluster.add("broker", cluster=settings))
    soon("offsets have three replicas", lambda: replica_counts() == {3})
