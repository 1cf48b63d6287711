"""Normalises answers, finds their differences, and looks those up in differences.toml."""

import hashlib
import re
import time
import tomllib
from collections import namedtuple
from fnmatch import fnmatchcase
from pathlib import Path

from oracle.codec import write_batch

START = int(time.time() * 1000)
# Records carry times from here on, so that those from a broker's clock stand out.
YESTERDAY = START - 86_400_000
KINDS = ("intended", "accepted", "open")
IGNORED = {"ErrorMessage", "BatchIndexErrorMessage", "StatusDetail", "Documentation", "ThrottleTimeMs"}
# Their numbers of partitions differ.
INTERNAL = ("__consumer_offsets", "__transaction_state")
# Of these, only whether they are set is compared.
MASKED = {"Host", "Port", "ClusterId", "TotalBytes", "UsableBytes", "FinalizedFeaturesEpoch",
          "GroupEpoch", "AssignmentEpoch", "ReplicaDirectoryId", "LogEndOffset", "LastFetchTimestamp",
          "LastCaughtUpTimestamp", "DescribeQuorum.HighWatermark", "DescribeQuorum.LeaderEpoch",
          "EndpointInformationEpoch"}
# Ids that a server invents.
IDS = {"ProducerId": "producer", "MemberId": "member", "Leader": "member", "SessionId": "session"}
# The first of these that an item has identifies it in its list.
KEYS = ("ApiKey", "Name", "Topic", "TopicName", "TopicId", "GroupId", "TransactionalId", "ResourceName",
        "Key", "User", "MemberId", "PartitionIndex", "Partition", "Index", "PartitionId", "FirstOffset",
        "BaseOffset", "ProducerId", "LogDir", "SubtopologyId", "StatusCode")
ORDERED = {"Synonyms", "Records", "FilterResults", "CreateAcls.Results"}
# The path of a difference names the item of these lists.
NAMED = {"ApiKeys", "SupportedFeatures", "FinalizedFeatures", "Configs"}

Difference = namedtuple("Difference", "api field kafka ottla")


def key(item):
    return next((item[it] for it in KEYS if it in item), None) if isinstance(item, dict) else None


class Names:
    """Translates between one server's ids and placeholders, such as `<producer 7>` for the producer id
    that request 7 returned. Scenarios see and send only placeholders."""

    def __init__(self, prefix, apis):
        self.prefix, self.apis, self.values, self.placeholders, self.request = prefix, apis, {}, {}, 0

    def learn(self, kind, value, placeholder):
        self.values[placeholder] = value
        return self.placeholders.setdefault((kind, value), placeholder)

    def resolve(self, value, field=None):
        if isinstance(value, dict):
            value = {name: self.resolve(it, name) for name, it in value.items()}
            return write_batch(**value) if field == "Records" else value
        if isinstance(value, list):
            return [self.resolve(it) for it in value]
        if field == "TopicId" and value not in self.values:
            self.learn("topic", hashlib.sha256(value.encode()).digest()[:16], value)
        return self.values.get(value, value)

    def foreign(self, item):
        """Whether an item of a list belongs to another scenario."""
        # The random bytes of a topic id may look like a prefix.
        found = isinstance(key(item), str) and re.search(r"s\d+-", key(item))
        return found and found[0] != self.prefix

    def normalise(self, api, value, field="", parent=None):
        if isinstance(value, dict):
            hidden = IGNORED | ({"Partitions"} if key(value) in INTERNAL else set())
            return {name: self.normalise(api, it, name, value) for name, it in value.items()
                    if name not in hidden}
        if isinstance(value, list):
            items = [self.normalise(api, it, field) for it in value if not self.foreign(it)]
            ordered = {field, f"{api}.{field}"} & ORDERED
            return items if ordered else sorted(items, key=lambda it: (str(key(it)), str(it)))
        if value in (None, "", bytes(16)) or isinstance(value, int) and value < 0:
            return value
        if field == "ApiKey":
            return self.apis.get(value, value)
        if field == "TopicId":
            return self.placeholders.get(("topic", value), "<topic id>")
        if field == "LogDir" or field == "Value" and ("directory", str(value)) in self.placeholders:
            return self.placeholders.get(("directory", value), "<set>")
        if field == "ProducerId" and parent.get("ErrorCode", "NONE") != "NONE":
            return value
        if field in IDS and (field, value) != ("SessionId", 0):
            kind = IDS[field]
            return self.placeholders.get((kind, value)) or self.learn(kind, value, f"<{kind} {self.request}>")
        if field == "MemberEpoch" and value > 0:
            member = self.normalise(api, parent["MemberId"], "MemberId")
            self.values[f"<epoch of {member}>"] = value
            return f"<epoch of {member}>"
        if {field, f"{api}.{field}"} & MASKED:
            return "<set>"
        if field.endswith(("Timestamp", "TimeMs")) and value >= YESTERDAY:
            return "<now>" if value >= START else f"<yesterday + {value - YESTERDAY}>"
        return value


def text(value):
    return "null" if value is None else re.sub(r"s\d+-", "", str(value))


def differences(api, kafka, ottla, path=""):
    """Where the error code or the codec of a struct differs, its other fields are not compared."""
    if kafka == ottla:
        return
    if isinstance(kafka, dict) and isinstance(ottla, dict):
        decisive = [it for it in ("ErrorCode", "Codec") if kafka.get(it) != ottla.get(it)]
        for name in decisive or kafka | ottla:
            yield from differences(api, kafka.get(name, "absent"), ottla.get(name, "absent"),
                                   f"{path}.{name}".lstrip("."))
    elif isinstance(kafka, list) and isinstance(ottla, list) and isinstance((kafka + ottla)[0], dict):
        if path.endswith("Synonyms"):
            chains = (map("{Name}@{Source}={Value}".format_map, side) for side in (kafka, ottla))
            yield Difference(api, path, *map(" ".join, chains))
            return
        for name in dict.fromkeys(map(key, kafka + ottla)):
            ours, theirs = ([it for it in side if key(it) == name] for side in (kafka, ottla))
            place = f"{path}({name})" if path.rpartition(".")[2] in NAMED else path
            if len(ours) != len(theirs):
                yield Difference(api, place, f"{len(ours)} items", f"{len(theirs)} items")
                continue
            for pair in zip(ours, theirs):
                yield from differences(api, *pair, place)
    else:
        yield Difference(api, path, text(kafka), text(ottla))


class Known:
    """The entries of differences.toml, and which of their patterns the written scenarios have met."""

    def __init__(self):
        self.entries = tomllib.loads(Path(__file__).with_name("differences.toml").read_text())["difference"]
        self.met, self.matches = set(), []
        for entry in self.entries:
            if set(entry) != {"kind", "reason", "matches"} or entry["kind"] not in KINDS:
                raise ValueError(f"malformed entry in differences.toml: {entry}")
            self.matches += [dict(zip((*Difference._fields, "case"), it, strict=True), reason=entry["reason"])
                             for it in entry["matches"]]

    @staticmethod
    def patterns(entry, part):
        return entry[part] if isinstance(entry[part], list) else [entry[part]]

    def lists(self, difference, case):
        listed = False
        for n, entry in enumerate(self.matches):
            if entry["api"] != difference.api:
                continue
            hits = [{(n, part, it) for it in self.patterns(entry, part)
                     if it == value or fnmatchcase(value, it)}
                    for part, value in (difference._asdict() | {"case": case}).items()]
            if all(hits):
                listed = True
                self.met.update(*[] if case.startswith("random") else hits)
        return listed

    def stale(self):
        """The entries with a field or a written case that no longer differs."""
        for n, entry in enumerate(self.matches):
            unmet = [it for part in ("field", "case") for it in self.patterns(entry, part)
                     if (n, part, it) not in self.met and not it.startswith("random") and entry["case"] != "random*"]
            if unmet:
                yield f"{entry['api']} {unmet}: {entry['reason']}"
