"""Sends each request of one scenario to both servers, and compares the answers."""

import itertools
from collections import Counter, defaultdict
from pprint import pformat

from oracle.codec import within
from oracle.compare import Known, Names, differences
from oracle.servers import find, succeeded

SCENARIOS = {}
CHANGES_METADATA = ("Create", "Alter", "IncrementalAlter", "DeleteTopics", "DeleteAcls", "UpdateFeatures")
READS = ("Describe", "List", "Fetch", "Metadata", "OffsetFetch", "OffsetFor", "ConsumerGroupDescribe")


def scenario(function):
    """Registers a written scenario. Those named `acl_*` run against the closed cluster, `disks_*`
    against one with two log directories, `tiered_*` against one with tiered storage, and `expiring_*`
    against one whose producers expire within seconds."""
    SCENARIOS[function.__name__] = function
    return function


class Unlisted(Exception):
    """The answers differ, and differences.toml does not say so."""


class Over(Exception):
    """The scenario cannot go on: Ottla lacks the API, or the servers' states have diverged."""


class Tally:
    def __init__(self, triage):
        self.triage, self.known, self.counts = triage, Known(), Counter()
        self.sent, self.unlisted, self.sessions = set(), defaultdict(set), itertools.count()


class Session:
    """`pick` chooses among the versions of an API that both servers serve."""

    def __init__(self, name, servers, tally, pick):
        self.name, self.servers, self.tally, self.pick = name, servers, tally, pick
        self.prefix = f"s{next(tally.sessions)}-"
        self.names = [Names(self.prefix, it.protocol.apis) for it in servers]
        for server, names in zip(servers, self.names):
            for directory, path in server.log_dirs.items():
                names.learn("directory", str(path), f"<directory {directory}>")
        self.who, self.connections, self.history, self.diverged = "admin", {}, [], False

    def __truediv__(self, name):
        """`session / "orders"` is a name that no other scenario uses."""
        return self.prefix + name

    def version(self, api, since=0):
        kafka, ottla = self.servers
        defined = kafka.protocol.messages[api + "Request"]["validVersions"]
        common = [it for it in kafka.versions.get(api, [])
                  if it in ottla.versions.get(api, []) and within(defined, it) and it >= since]
        if not common:
            raise Over
        return self.pick(api, common)

    def send(self, api, tag="", **fields):
        """Returns Kafka's normalised answer. The tag names the case in differences.toml."""
        return self.begin(api, tag, **fields)()

    def begin(self, api, tag="", since=0, connection=0, **fields):
        """Sends a request, and returns the function that waits for its answers."""
        version = self.version(api, since)
        for field in self.servers[0].protocol.messages[api + "Request"]["fields"]:
            if field["name"] in ("TimeoutMs", "timeoutMs"):
                fields.setdefault(field["name"], 60_000)
        both = self.connections.setdefault((self.who, connection),
                                           [it.connect(self.who) for it in self.servers])
        for one, names in zip(both, self.names):
            one.send(api, version, names.resolve(fields))
        return lambda: self.finish(api, version, tag, fields, self.receive(both, api, version, fields))

    def receive(self, connections, api, version, fields):
        kafka, ottla = (it.receive(api, version) for it in connections)
        # Kafka's DelayedRemoteListOffsets checks twice whether a lookup is done. A lookup that ends between
        # the checks is reported as a timeout, which leaves no result to compare. Ottla is never asked again.
        if api == "ListOffsets" and "REQUEST_TIMED_OUT" in find(kafka, "ErrorCode"):
            connections[0].send(api, version, self.names[0].resolve(fields))
            kafka = connections[0].receive(api, version)
        return [kafka, ottla]

    def finish(self, api, version, tag, fields, answers):
        self.history.append(f"{api} v{version} as {self.who}: {fields}")
        for server, names, answer in zip(self.servers, self.names, answers):
            names.request = len(self.history)
            if api.startswith(CHANGES_METADATA) and "NONE" in find(answer, "ErrorCode"):
                server.await_metadata()
                if api in ("CreateTopics", "CreatePartitions"):
                    for name, value in server.await_topics(it["Name"] for it in fields["Topics"]).items():
                        names.learn("topic", value, f"<id of {name}>")
            if api in ("EndTxn", "InitProducerId") and fields["TransactionalId"]:
                server.await_markers(fields["TransactionalId"])
        kafka, ottla = (names.normalise(api, it) for names, it in zip(self.names, answers))
        case, tally = f"{self.name}/{tag}", self.tally
        found = list(differences(api, kafka, ottla))
        unlisted = [it for it in found if not tally.known.lists(it, case)]
        tally.counts.update(requests=1, equal=not found)
        random = self.name.startswith("random")
        if not random:
            tally.sent.add(api)
        for it in unlisted:
            tally.unlisted[it].add(case)
        if unlisted and (random or not tally.triage):
            raise Unlisted("\n".join([
                *(f"  {case}: {it.field}: Kafka {it.kafka}, Ottla {it.ottla}" for it in unlisted),
                *(f"  before: {it:.400}" for it in self.history[-31:-1] if random),
                f"  request: {self.history[-1]}",
                *(f"  {name}:\n{pformat(it, width=110, compact=True, sort_dicts=False):.4000}"
                  for name, it in (("Kafka", kafka), ("Ottla", ottla)))]))
        self.diverged = succeeded(kafka) != succeeded(ottla)
        if random and self.diverged and not api.startswith(READS):
            raise Over
        return kafka

    def wait(self, api, done, **fields):
        """Repeats a request, without comparing, until each server's answer meets the condition."""
        for server, names in zip(self.servers, self.names):
            server.wait(api, self.version(api), done, **names.resolve(fields))

    def close(self):
        for connection in itertools.chain(*self.connections.values()):
            connection.close()
