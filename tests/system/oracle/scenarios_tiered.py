"""Scenarios for tiered storage."""

from oracle import calls as c
from oracle.calls import DELETE, SET, TOPIC
from oracle.compare import YESTERDAY
from oracle.servers import find
from oracle.session import scenario

ENABLE = "remote.storage.enable"
# The first version of ListOffsets with all positions.
ALL_POSITIONS = 11
COMBINATIONS = [
    "cleanup.policy=compact", "cleanup.policy=compact,delete", "cleanup.policy=",
    "remote.log.copy.disable=true", f"{ENABLE}=false", f"{ENABLE}=false remote.log.delete.on.disable=true",
    f"{ENABLE}=false remote.log.delete.on.disable=true retention.ms=5 local.retention.ms=6",
    *(it.replace("UNIT", unit) for unit in ("ms", "bytes") for total in (-1, 5) for it in [
        *(f"retention.UNIT={total} local.retention.UNIT={local}" for local in (-2, -1, 0, 5, 6)),
        *(f"retention.UNIT={total} local.retention.UNIT={local} remote.log.copy.disable=true" for local in (-1, 4, 5)),
        *(f"retention.UNIT={total} local.retention.UNIT={local} remote.copy.lag.UNIT={lag}"
          for local in (-2, 4) for lag in (-1, 4, 5, 6))])]


@scenario
def tiered_settings(s):
    t = c.create(s, s / "t", partitions=1, configs=[(ENABLE, "true")])
    for tag in COMBINATIONS:
        configs = ({ENABLE: "true"} | dict(it.split("=") for it in tag.split())).items()
        s.send("CreateTopics", tag, Topics=[c.new_topic(s / "new", configs=configs)], validateOnly=True)
        c.alter(s, TOPIC, t, *[(SET, *it) for it in configs], tag=tag, ValidateOnly=True)
    c.alter(s, TOPIC, t, (DELETE, ENABLE, None), tag="unset", ValidateOnly=True)


def await_offset(s, topic, position, offset):
    for server in s.servers:
        server.wait("ListOffsets", ALL_POSITIONS, lambda it: find(it, "Offset") == [offset], ReplicaId=-1,
                    Topics=[{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Timestamp": position}]}])


def positions(s, topic, state):
    for it in [-1, -2, -3, -4, -5, -6, 0, 15, 25, 10**9]:
        c.list_offsets(s, topic, it if it < 0 else YESTERDAY + it, tag=f"{state} {it}", since=ALL_POSITIONS)


@scenario
def tiered_offsets(s):
    t = c.create(s, s / "t", partitions=1, configs=[(ENABLE, "true")])
    positions(s, t, "empty")
    for later in 10, 30, 20:
        c.produce(s, t, time=YESTERDAY + later)
    # Kafka searches by time only once it has loaded the list of remote segments.
    await_offset(s, t, YESTERDAY, 0)
    positions(s, t, "local")
    c.alter(s, TOPIC, t, (SET, "local.retention.ms", "1"))
    await_offset(s, t, -4, 6)
    positions(s, t, "remote")
    c.alter(s, TOPIC, t, (DELETE, "local.retention.ms", None))
    c.produce(s, t, time=YESTERDAY + 40)
    positions(s, t, "both")
    for offset in 0, 3, 6, 9:
        c.fetch(s, t, offset, tag=f"both {offset}")
    c.delete_records(s, t, 3)
    positions(s, t, "trimmed")
    for offset in 2, 3:
        c.fetch(s, t, offset, tag=f"trimmed {offset}")
    c.alter(s, TOPIC, t, (SET, ENABLE, "false"), (SET, "remote.log.delete.on.disable", "true"))
    await_offset(s, t, -2, 6)
    positions(s, t, "disabled")
