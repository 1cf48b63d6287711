"""Short random sequences of requests on fresh names.

Nothing here depends on timing: a group has one member at most, no fetch waits, no timeout expires, and no
offset is looked up by a time from a broker's clock."""

from oracle import calls as c
from oracle.codec import GZIP
from oracle.compare import YESTERDAY

STEPS = 40
SETTINGS = {"retention.ms": ["-1", "900000000", "word"], "max.message.bytes": ["100", "5000", "-1"],
            "cleanup.policy": ["delete", "compact,delete", "word"], "segment.ms": ["900000000", "0"]}
RIGHTS = {"topic": ["all", "read", "write", "create", "delete", "alter", "describe", "describe configs",
                    "alter configs"],
          "group": ["all", "read", "delete", "describe"], "transaction": ["all", "write", "describe"]}
# Together, their versions select the transaction protocol.
COUPLED = {"Produce", "EndTxn", "TxnOffsetCommit", "AddPartitionsToTxn"}


class Sequence:
    def __init__(self, random, acls):
        self.random, self.acls, self.choice = random, acls, random.choice
        self.level = random.choice((0, -1))
        self.member = self.consumer = None
        self.in_transaction = False

    def pick(self, api, versions):
        return versions[self.level] if api in COUPLED else self.choice(versions)

    def run(self, s):
        self.s, self.producer = s, c.Producer(s, s / "x")
        c.create(s, s / "a")
        self.producer.init()
        if self.acls:
            rules = [c.acl(resource, s / "", it, ResourcePatternType=4) for resource, all_ in RIGHTS.items()
                     for it in all_ if self.random.random() < 0.4]
            denied = c.acl("topic", s / self.choice("ab"), self.choice(RIGHTS["topic"]), PermissionType=2)
            s.send("CreateAcls", Creations=[*rules, denied])
            s.who = "user"
        areas = [self.topics, self.configs, self.offsets, self.classic, self.consumers, self.transactions]
        areas = [self.records, *self.random.sample(areas, 2)]
        for _ in range(STEPS):
            topic, partition = s / self.choice("aaaaab"), self.choice((0, 0, 0, 1, 1, 2))
            self.choice(self.choice(areas)(s, topic, partition))()

    def topics(self, s, topic, _):
        return [lambda: c.create(s, topic, partitions=self.choice((1, 2, 3))),
                lambda: c.grow(s, topic, self.choice((2, 3, 4))),
                lambda: c.metadata(s, topic),
                # Only a topic that no group or transaction uses: their cleanup is asynchronous.
                lambda: self.choice((c.create, c.delete, c.produce, c.fetch))(s, s / "temporary")]

    def configs(self, s, topic, _):
        name = self.choice(list(SETTINGS))
        return [lambda: c.alter(s, c.TOPIC, topic, (c.SET, name, self.choice(SETTINGS[name]))),
                lambda: c.alter(s, c.TOPIC, topic, (c.DELETE, name, None)),
                lambda: c.describe(s, c.TOPIC, topic, list(SETTINGS))]

    def records(self, s, topic, n):
        offset, isolation = self.choice((0, 0, 1, 2, 3, 5, 9)), self.choice((0, 1))
        batch = {"count": self.choice((1, 2, 5)), "key": self.choice((b"k", b"k", b"", None)),
                 "value": self.choice((b"v", b"v" * 50, None)), "attributes": self.choice((0, GZIP)),
                 "time": YESTERDAY + self.random.randrange(20)}
        return [*[lambda: c.produce(s, topic, n, **batch)] * 3,
                lambda: c.fetch(s, topic, offset, (n,), IsolationLevel=isolation,
                                MaxBytes=self.choice((1, 1 << 20))),
                lambda: c.list_offsets(s, topic, self.choice((-1, -2, batch["time"])), (n,),
                                       IsolationLevel=isolation),
                # Not within a batch of an open transaction: see the scenario transaction_trimmed.
                lambda: c.delete_records(s, topic, self.choice((0 if self.in_transaction else offset, -1)), n)]

    def offsets(self, s, topic, n):
        group = s / "g"
        return [*[lambda: c.commit(s, group, c.offsets(topic, self.random.randrange(9), n))] * 2,
                lambda: c.committed(s, group, self.choice((topic, None)), RequireStable=n == 0),
                lambda: c.delete_offsets(s, group, topic, n),
                lambda: s.send("DeleteGroups", GroupsNames=[s / self.choice(("classic", "consumer"))]),
                lambda: s.send("ListGroups")]

    def classic(self, s, topic, n):
        group = s / "classic"

        def join():
            member = c.join(s, group, self.member[0] if self.member else "")
            self.member = member if member[1] > 0 else None

        def leave():
            if c.leave(s, group, member):
                self.member = None

        if not self.member:
            return [join]
        member, generation = self.choice([self.member] * 4 + [("m", 1), (self.member[0], 99)])
        return [join, leave, *[lambda: c.sync(s, group, member, generation)] * 2,
                lambda: c.heartbeat(s, group, member, generation),
                lambda: c.commit(s, group, c.offsets(topic, 3, n), "member", member, generation),
                lambda: s.send("DescribeGroups", Groups=[group], IncludeAuthorizedOperations=True)]

    def consumers(self, s, topic, n):
        group = s / "consumer"

        def note(answer):
            if answer["ErrorCode"] == "NONE":
                self.consumer = answer["MemberEpoch"] if answer["MemberEpoch"] != -1 else None

        if not self.consumer:
            return [lambda: note(c.subscribe(s, group, "m", topic))]
        epoch = self.choice((self.consumer, self.consumer, 99))
        return [lambda: note(c.beat(s, group, "m", self.choice((epoch, epoch, -1)))),
                lambda: c.commit(s, group, c.offsets(topic, 3, n), "member", "m", epoch, since=9),
                lambda: c.committed(s, group, topic),
                lambda: s.send("ConsumerGroupDescribe", GroupIds=[group], IncludeAuthorizedOperations=True)]

    def transactions(self, s, topic, n):
        producer = self.producer

        def write():
            if producer.add(topic, n):
                self.in_transaction = True
                producer.write(topic, n)

        def commit():
            if producer.add_group(s / "g"):
                self.in_transaction = True
                producer.commit(s / "g", c.offsets(topic, self.random.randrange(9), n))

        def end():
            self.in_transaction = not producer.end(self.choice((True, False)))

        return [write, write, commit, end if self.in_transaction else producer.init,
                lambda: s.send("DescribeTransactions", TransactionalIds=[producer.name]),
                lambda: s.send("DescribeProducers", Topics=c.indexes(topic, n))]
