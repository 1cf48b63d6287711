"""The console's forms and its search over HTTP, without a browser."""

import html
import json
import re
import urllib.error
import urllib.request
from urllib.parse import urlencode

import pytest
from confluent_kafka import Producer
from harness import wait_for

ORDER = {"type": "record", "name": "Order", "fields": [{"name": "number", "type": "int"}]}


class Console:
    def __init__(self, cluster):
        self.cluster, self.root = cluster, f"http://{cluster.bootstrap.split(',')[0]}"

    def request(self, path, body=None, headers=None, status=200):
        try:
            response = urllib.request.urlopen(urllib.request.Request(self.root + path, body, headers or {}), timeout=60)
        except urllib.error.HTTPError as refusal:
            response = refusal
        text = response.read().decode()
        assert response.status == status, text
        return text

    def get(self, path, status=200, **query):
        return json.loads(self.request(f"/api/v1{path}?{urlencode(query)}", status=status))

    def post(self, path, status=200, **fields):
        return json.loads(self.request(f"/api/v1{path}", json.dumps(fields).encode(), {"content-type": "application/json"}, status))

    def submit(self, path, status=200, **fields):
        """Posts a form as a browser does, and returns the page."""
        return self.request(path, urlencode(fields).encode(), status=status)

    def create(self, name, records=0, **fields):
        self.post("/topics", name=name, **{"partitions": 1, **fields})
        self.cluster.produce(name, range(records))
        return f"/topics/{name}"

    def values(self, topic):
        return [it["value"] for it in self.get(f"{topic}/messages")["records"]]

    def changed_settings(self, topic):
        return {it["name"]: it["value"] for it in self.get(topic)["configs"] if it["is_set"]}


@pytest.fixture(scope="module")
def console(start_module_cluster):
    return Console(start_module_cluster("--nodes", "3"))


def test_topics_are_listed_with_size_records_and_consumers(console):
    console.create("list-a", 3, configs={"cleanup.policy": "delete"})
    console.create("list-b", 50)
    for topic in "list-a", "list-b":
        console.cluster.run("consume", topic, "--group", "both", "--from-beginning", "-n", "1")
    wait_for("the figures", lambda: [
        (it["name"], it["records"], it["consumer_groups"], it["cleanup_policy"]) for it in console.get("/topics", search="list-", sort="-size")["topics"]
    ] == [("list-b", 50, 1, "delete"), ("list-a", 3, 1, "delete")])
    assert [(it["name"], it["lag"]) for it in console.get("/topics/list-a/consumers")["groups"]] == [("both", 2)]
    console.get("/topics", 400, sort="colour")


def test_a_setting_that_deletes_records_is_confirmed_first(console):
    refused = console.submit("/topics", 400, name="kept-name", configs="retention.ms=soon")
    assert 'value="kept-name"' in refused and "retention.ms=soon" in refused
    topic = console.create("settings", 1, configs="retention.ms = 2d\r\n\r\n")
    for setting, value in ("retention.ms", "1d"), ("retention.ms", ""), ("cleanup.policy", "compact"):
        assert "Nothing has been changed yet" in console.submit(f"{topic}/settings", setting=setting, value=value, ask="true")
    assert console.changed_settings(topic) == {"retention.ms": "172800000"}
    console.submit(f"{topic}/settings", setting="retention.ms", value="3d", ask="true")
    assert console.changed_settings(topic) == {"retention.ms": "259200000"}


def test_each_setting_can_be_saved_as_its_field_shows_it(console):
    topic = console.create("unchanged")

    def values():
        return {it["name"]: it["value"] for it in console.get(topic)["configs"]}

    before = values()
    fields = dict(re.findall(r'<input name="value" aria-label="([^"]+)" value="([^"]+)"', console.request(f"{topic}/settings")))
    assert {"max.message.bytes", "retention.ms"} <= set(fields)
    for setting, shown in fields.items():
        console.post(f"{topic}/settings", setting=setting, value=html.unescape(shown))
    assert values() == before
    console.cluster.run("cluster", "alter", "--config", "leader.replication.throttled.rate=1048588")
    assert 'name="rate" value="1048588"' in console.request("/reassignments")
    console.post("/reassignments/throttle")


def test_an_empty_cleanup_policy_is_not_its_default(console):
    topic = console.create("kept")
    console.submit(f"{topic}/settings", setting="cleanup.policy", value="", ask="true")
    assert console.changed_settings(topic) == {"cleanup.policy": ""}
    console.post(f"{topic}/settings", setting="cleanup.policy")
    assert console.changed_settings(topic) == {}


def test_a_misspelt_field_does_not_count_as_missing(console):
    topic = console.create("misspelt", 2, configs={"retention.ms": "-1"})
    console.cluster.run("consume", "misspelt", "--group", "misspelt", "--from-beginning", "-n", "1")
    console.post("/register-schema", subject="misspelt", schema=ORDER)
    for path, fields, wrong in [
        (f"{topic}/settings", {"setting": "retention.ms"}, {"new": "365d"}),
        (f"{topic}/messages", {"key": "k"}, {"payload": "v"}),
        (f"{topic}/messages", {"value": "v"}, {"header": {"a": "b"}}),
        ("/groups/misspelt/reset", {"to": "end"}, {"topics": "other"}),
        ("/topics", {"name": "never"}, {"partition": 3}),
        ("/topics", {"name": "never"}, {"config": {"retention.ms": "-1"}}),
        ("/restore-topic", {"topic": "misspelt"}, {"newName": "copy"}),
        ("/register-schema", {"subject": "never", "schema": ORDER}, {"normalise": True}),
        ("/registry/misspelt/delete", {}, {"only": 2}),
        ("/schema-compatibility", {"level": "NONE"}, {"name": "misspelt"}),
        ("/reassignments/throttle", {}, {"limit": "1MiB"}),
        ("/mirrors/old/pause", {}, {"topics": "orders"}),
    ]:
        assert f"no field '{next(iter(wrong))}'" in console.post(path, 400, **fields, **wrong)["error"]
    assert "did you mean 'partition'?" in console.get(f"{topic}/delete-records", 400, before="end", partitions=0)["error"]
    for path in ["/topics", f"{topic}/messages", "/charts", "/groups", "/history", "/access", "/access/users", "/quorum"]:
        assert "no field 'serch'" in console.get(path, 400, serch="x")["error"]
    malformed = console.request("/api/v1/topics", b'{"name": "never",}', {"content-type": "application/json"}, 400)
    assert "trailing comma" in json.loads(malformed)["error"]
    assert console.changed_settings(topic) == {"retention.ms": "-1"}
    assert console.values(topic) == ["0", "1"]
    assert console.get("/groups/misspelt")["partitions"][0]["committed"] == 1


def test_nulls_and_repeated_headers_are_produced_as_sent(console):
    records = f"{console.create('nulls')}/messages"
    listed = [{"key": "a", "value": "1"}, {"key": "a", "value": None}, {"key": "b", "value_base64": "/w=="}]
    console.post(records, key="k", value=None, headers={"null": None})
    console.post(records, key="k", value="", headers=listed)
    for bad in {"name": "a"}, {"key": "a", "value_base64": "?"}, {"key": "a", "value": "", "value_base64": ""}:
        console.post(records, 400, value="v", headers=[bad])
    assert [(it["value"], it["headers"]) for it in console.get(records)["records"]] == [
        (None, [{"key": "null", "value": None}]), ("", listed)]


@pytest.mark.smoke
def test_records_are_produced_in_each_format(console):
    records = f"{console.create('formats')}/messages"
    console.post("/register-schema", subject="formats-value", schema=ORDER)
    console.post(records, value='{"number": 1}')
    console.post(records, value={"number": 2}, value_format="schema", headers={"a": "b=c"})
    console.post(records, key="/w==", key_format="base64", value_format="null")
    console.submit(records, value="a\r\nb", value_format="text", is_browser="true")
    assert "does not match schema" in console.post(records, 400, value={"number": "x"}, value_format="schema")["error"]
    console.post(records, 400, value="lost", value_format="null")
    plain, encoded, tombstone, lines = console.get(records)["records"]
    assert (plain["value"], lines["value"]) == ('{"number": 1}', "a\nb")
    assert (encoded["value_decoded"], encoded["headers"]) == ({"number": 2}, [{"key": "a", "value": "b=c"}])
    assert (tombstone["key_base64"], tombstone["value"]) == ("/w==", None)
    assert [it["offset"] for it in console.get(records, match="value.number >= 1 or value = null")["records"]] == [0, 1, 2]


def test_a_search_reaches_the_oldest_record_past_transaction_markers(console):
    records = f"{console.create('search', partitions=3)}/messages"
    producer = Producer({"bootstrap.servers": console.cluster.bootstrap, "transactional.id": "search"})
    producer.init_transactions(60)
    producer.begin_transaction()
    for number in range(9_000):
        producer.produce("search", f"{number} needle" if number % 1_000 == 0 else "hay", partition=number % 3)
    producer.commit_transaction(60)
    console.cluster.transactions_end()
    pages = [console.get(records, filter="needle", limit=4)]
    while pages[-1]["previous"]:
        assert len(pages[-1]["records"]) == 4 or pages[-1]["timed_out"]
        pages.append(console.get(records, filter="needle", limit=4, before=pages[-1]["previous"]))
    assert sorted(it["value"] for page in pages for it in page["records"]) == [f"{it} needle" for it in range(0, 9_000, 1_000)]
    console.get(records, 404, partition=3)


def test_only_the_planned_records_are_deleted(console):
    topic = console.create("trimmed", 3)
    plan = console.get(f"{topic}/delete-records", before="end")
    confirmed = {"offsets": plan["offsets"], "topic_id": plan["topic_id"]}
    console.post(f"{topic}/messages", value="later")
    console.post(f"{topic}/delete-records", 400, name="other", **confirmed)
    console.post(f"{topic}/delete-records", name="trimmed", **confirmed)
    assert console.values(topic) == ["later"]
    console.post(f"{topic}/delete", name="trimmed")
    console.create("trimmed", 3)
    console.post(f"{topic}/delete-records", 409, name="trimmed", **confirmed)
    assert console.values(topic) == ["0", "1", "2"]


def test_replicas_are_removed_and_reassigned(console):
    topic = console.create("moved", 1)

    def replicas():
        return console.get(topic)["partitions"][0]["replicas"]

    assert "will be deleted" in console.submit(f"{topic}/replication-factor", replication_factor=2, ask="true")
    console.post(f"{topic}/replication-factor", replication_factor=2)
    wait_for("two replicas", lambda: len(replicas()) == 2)
    wanted = [6 - sum(replicas()), replicas()[0]]
    for bad in "1", "1,1", "1,9", "a,b", ",":
        console.post("/reassignments/new", 400, **{"replicas:moved-0": bad})
    console.post("/reassignments/new", **{"replicas:moved-0": wanted})
    wait_for("the move", lambda: replicas() == wanted)
    assert console.values(topic) == ["0"]


def test_schemas_are_checked_configured_and_deleted(console):
    changed = {"subject": "a/b", "schema": '"string"'}
    console.post("/register-schema", subject="a/b", schema=ORDER)
    assert not console.post("/check-schema", **changed)["is_compatible"]
    console.post("/register-schema", 409, **changed)
    console.post("/schema-compatibility", subject="a/b", level="NONE")
    assert console.post("/register-schema", **changed)["version"] == 2
    console.post("/schema-compatibility", subject="a/b", level="INHERIT")
    console.post("/registry/a%2Fb/delete", version=2, permanent=False)
    assert "Delete permanently" in console.request("/registry/a%2Fb/delete?version=2")
    console.post("/registry/a%2Fb/delete", 400, version=2, permanent=True)
    console.post("/registry/a%2Fb/delete", version=2, permanent=True, name="a/b")
    subject = console.get("/registry/a%2Fb")
    assert (subject["versions"], subject["config"]["compatibilityLevel"]) == ([1], "BACKWARD")


def test_a_deleted_topic_is_restored_with_its_offsets(start_cluster):
    console = Console(start_cluster("--nodes", "1"))
    topic = console.create("orders", 3, configs="remote.storage.enable=true")
    console.cluster.run("consume", "orders", "--group", "billing", "--from-beginning", "-n", "1")
    console.cluster.run("cluster", "backup", "--now")
    console.post(f"{topic}/delete", name="orders")
    assert "3 offsets" in console.request("/restore-topic?topic=orders")
    console.get(topic, 404)
    for _ in "sent", "sent again after a timeout":
        assert console.post("/restore-topic", topic="orders", group_offsets=True, request_id=7)["group_errors"] == []
    assert console.values(topic) == ["0", "1", "2"]
    assert console.get("/groups/billing")["partitions"][0]["committed"] == 1


def hidden_fields(page):
    return dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', page))


def test_a_confirmation_applies_to_what_its_page_has_shown(console):
    topic = console.create("shown", 2)
    console.cluster.run("consume", "shown", "--group", "shown", "--from-beginning", "-n", "1")
    reset, trim, deletion = (hidden_fields(console.request(it)) for it in (
        "/groups/shown/reset?to=end", f"{topic}/delete-records?before=end", f"{topic}/delete"))
    console.post(f"{topic}/messages", value="later")
    console.submit("/groups/shown/reset", **reset)
    assert console.get("/groups/shown")["partitions"][0]["committed"] == 2
    assert hidden_fields(console.submit(f"{topic}/delete-records", 400, name="typo", **trim)) == trim
    assert "for a time, write @" in console.request(f"{topic}/delete-records?before=1798930000000", status=400)
    assert "for a time, write @" in console.request("/groups/shown/reset?to=1798930000000")
    console.submit(f"{topic}/delete", name="shown", **deletion)
    console.create("shown")
    console.submit(f"{topic}/delete", 409, name="shown", **deletion)


def test_a_page_names_offline_partitions_and_shows_the_others(start_cluster):
    console = Console(start_cluster("--nodes", "3"))
    topic = console.create("spread", partitions=3, replication_factor=1)
    led_by = {it["leader"]: it["partition"] for it in console.get(topic)["partitions"]}
    console.post(f"{topic}/messages", value="reachable", partition=led_by[1])
    console.cluster.stop_node(3)
    wait_for("all brokers know", lambda: all(
        json.loads(console.cluster.local("topic", "list", "-o", "json", "--bootstrap", it["client"]))[0]["leaderless"] for it in console.cluster.nodes[:2]))
    page = console.request(f"{topic}/messages?filter=able")
    assert "reachable" in page and f"have no leader: {led_by[3]}." in page


def test_deeply_nested_json_does_not_inflate_a_page(console):
    records, nested = f"{console.create('nested')}/messages", "[" * 120 + "]" * 120
    console.post(records, key=nested, value=nested, headers={str(it): nested for it in range(100)})
    page = console.request(records)
    assert len(page) < 100_000
    assert page.count(f"<pre>{nested}</pre>") == 102
