"""The REST API, validation, the commands and the console."""

import json
import subprocess
import urllib.request
import uuid

import pytest
from confluent_kafka import KafkaError
from harness import tiers
from harness.registry import TOPIC, Registry, numbered
from mirror.source import Side
from schemas.peers import FILES, FORMATS

ORDER = {"number": 1, "items": ["tea"], "address": {"city": "Oslo"}}


@pytest.fixture(scope="module")
def cluster(start_module_cluster):
    return start_module_cluster("--nodes", "3")


@pytest.fixture
def registry(cluster):
    return Registry(cluster.nodes[1]["client"])


@pytest.fixture
def name():
    return f"t{uuid.uuid4().hex[:8]}"


def page(cluster, path, node=1):
    with urllib.request.urlopen(f"http://{cluster.node(node)['client']}{path}", timeout=30) as response:
        return response.read().decode()


def framed(number, payload):
    return b"\0" + number.to_bytes(4, "big") + payload


def produce(cluster, topic, values, **settings):
    """Writes one batch, and returns the error of each record."""
    errors, producer = [], Side(cluster.bootstrap).producer(**{"linger.ms": 10_000, **settings})
    producer.list_topics(topic, 30)
    for value in values:
        producer.produce(topic, value, partition=0, on_delivery=lambda error, _: errors.append(error and error.code()))
    assert producer.flush(30) == 0
    return errors


@pytest.mark.smoke
def test_a_subject_from_its_first_version_to_its_end(registry):
    at = "/subjects/life%2Fof"
    first, second = (registry.register("life%2Fof", numbered(f"life {it}"), references=None, id=0) for it in (1, 2))
    latest = registry.get(f"{at}/versions/latest")
    assert (latest["subject"], latest["version"], latest["id"]) == ("life/of", 2, second)
    assert registry.get(f"{at}/versions/-1/") == registry.call("POST", at, {"schema": latest["schema"]}) == latest
    assert registry.get(f"{at}/versions/2/schema") == numbered("life 2") == registry.get(f"/schemas/ids/{second}/schema")
    assert registry.get(f"/schemas/guids/{latest['guid']}")["schema"] == latest["schema"]
    assert registry.get(f"/schemas/guids/{latest['guid']}/ids") == [{"context": ".", "id": second}]
    assert registry.get(f"/schemas/ids/{first}/versions") == [{"subject": "life/of", "version": 1}]
    assert registry.get(f"/schemas/ids/{first}?fetchMaxId=true")["maxId"] == second
    assert [it["id"] for it in registry.get("/schemas?subjectPrefix=life&offset=1&limit=5")] == [second]
    assert registry.call("DELETE", f"{at}/versions/latest") == 2
    assert [registry.get(f"{at}/versions{it}") for it in ("", "?deleted=true", "?deletedOnly=true")] == [[1], [1, 2], [2]]
    assert registry.call("DELETE", at) == [1]
    assert [registry.get(f"/subjects?subjectPrefix=life{it}") for it in ("", "&deleted=true")] == [[], ["life/of"]]
    assert registry.get(f"/schemas/ids/{second}/subjects?deleted=true") == ["life/of"]
    assert registry.call("DELETE", f"{at}?permanent=true") == [1, 2]
    assert registry.refusal("GET", f"/schemas/ids/{second}") == 40403
    assert registry.register("life%2Fof", numbered("life 2")) > second


def test_refusals_have_confluents_codes(registry, name):
    registry.register(name, numbered(1))
    at = f"/subjects/{name}"
    for code, *request in [
        (40401, "GET", "/subjects/none/versions"), (40402, "GET", f"{at}/versions/2"),
        (40403, "POST", at, {"schema": '"int"'}), (40405, "DELETE", f"{at}?permanent=true"),
        (40408, "GET", f"/config/{name}"), (40409, "GET", f"/mode/{name}"),
        (40901, "POST", f"{at}/versions", {"schema": '"int"'}), (42201, "POST", f"{at}/versions", {"schema": "{"}),
        (42201, "POST", f"{at}/versions", {}), (42201, "POST", f"{at}/versions", {"schema": "{}", "schemaType": "XML"}),
        (42202, "GET", f"{at}/versions/0"), (42203, "PUT", "/config", {"compatibility": "some"}),
        (42203, "PUT", "/config", {"alias": "other"}), (42204, "PUT", "/mode", {"mode": "some"}),
        (42205, "PUT", f"/mode/{name}", {"mode": "IMPORT"}), (42208, "POST", "/subjects/a%0A/versions", {"schema": '"int"'}),
        (42209, "POST", f"{at}/versions", {"schema": " " * 2**20 + '"int"'}),
        (404, "GET", "/associations/other"), (405, "PUT", "/subjects"),
    ]:
        assert registry.refusal(*request) == code, request[:2]
    assert registry.get(f"/associations/resources/-/{name}?resourceType=topic") == []
    assert registry.call("PUT", f"/config/{name}", {"compatibility": "none"}) == {"compatibility": "NONE"}
    assert registry.call("DELETE", f"/config/{name}") == {"compatibilityLevel": "NONE"}
    assert registry.get(f"/config/{name}?defaultToGlobal=true") == {"compatibilityLevel": "BACKWARD"}


def test_nothing_deletes_the_registrys_records(cluster, registry):
    registry.get("/subjects")
    for command in [("topic", "alter", TOPIC, "--config", "cleanup.policy=delete"), ("topic", "delete", TOPIC),
                    ("topic", "trim", TOPIC, "--all"), ("produce", TOPIC)]:
        refused = cluster.attempt(*command, input="x\n")
        assert refused.returncode != 0 and "internal" in refused.stderr, refused
    cluster.run("topic", "create", "_schemas")


@pytest.mark.parametrize("compression", ["none", "zstd"])
def test_each_step_of_validation(cluster, registry, name, compression):
    own, foreign = registry.register(f"{name}-value", numbered(name)), registry.register("other", numbered("other"))
    values = {"valid": framed(own, b"\2"), "null": None, "payload": framed(own, b"\2 more" * 50), "no_id": b"{}" * 50,
              "unknown_id": framed(2**30, b"\2"), "wrong_subject": framed(foreign, b"\2")}
    cluster.run("topic", "create", name, "--partitions", "1")
    side, settings = Side(cluster.bootstrap), {"compression.type": compression, "client.id": f"<{name}>"}
    for step, accepted in ("report", 6), ("id", 3), ("payload", 2):
        cluster.run("topic", "alter", name, "--config", f"value.schema.validation={step}")
        errors = [produce(cluster, name, [it], **settings)[0] for it in values.values()]
        assert errors == [None] * accepted + [KafkaError.INVALID_RECORD] * (6 - accepted), step
    end = side.range(name)[1]
    errors = produce(cluster, name, [values["valid"], values["no_id"]], **settings)
    assert errors[1] == KafkaError.INVALID_RECORD and errors[0] and side.range(name)[1] == end
    listed = json.loads(cluster.run("schema", "violations", name, "-o", "json"))["violations"]
    assert cluster.attempt("schema", "violations", "no-such-topic").returncode == 4
    counts = {refused: {it["reason"]: it["records"] for it in listed if it["refused"] == refused} for refused in (False, True)}
    assert counts[False] == {"payload": 1, "no_id": 1, "unknown_id": 1, "wrong_subject": 1}
    assert counts[True] == {"payload": 1, "no_id": 3, "unknown_id": 2, "wrong_subject": 2}
    assert {it["client_id"] for it in listed} == {f"<{name}>"} and f"&lt;{name}&gt;" in page(cluster, "/registry")
    line = f'ottla_schema_violations_total{{outcome="reported",reason="no_id",topic="{name}"}} 1\n'
    assert line in page(cluster, "/metrics", cluster.leading_broker(name))
    # What was refused a moment ago passes as soon as it is registered.
    registry.register(f"{name}-value", numbered("other"))
    assert produce(cluster, name, [values["wrong_subject"]]) == [None]


def test_confluents_settings_and_a_payload_that_never_ends(cluster, registry, name):
    recursive = {"type": "record", "name": name, "fields": [{"name": "next", "type": ["null", name]}]}
    number = registry.register(f"{name}-value", recursive)
    cluster.run("topic", "create", name, "--partitions", "1", *tiers.options({
        "confluent.value.schema.validation": "true",
        "confluent.value.subject.name.strategy": "io.confluent.kafka.serializers.subject.RecordNameStrategy"}))
    endless = framed(number, b"\2" * 100_000)
    assert produce(cluster, name, [endless]) == [KafkaError.INVALID_RECORD]
    registry.register(name, recursive)
    assert produce(cluster, name, [endless]) == [None]
    cluster.run("topic", "alter", name, "--config", "value.schema.validation=payload")
    assert produce(cluster, name, [endless]) == [KafkaError.INVALID_RECORD]


@pytest.mark.parametrize("kind", FORMATS)
def test_the_commands_and_the_console(cluster, directory, name, kind):
    (extension, reference), subject = FORMATS[kind], f"{name}-value"
    cluster.run("schema", "register", f"address-{kind}", FILES / f"address.{extension}")
    text, options = (FILES / f"order.{extension}").read_text(), ["--reference", f"{reference}=address-{kind}"]
    file = directory / f"order.{extension}"
    printed = set()
    for saved in [text.encode(), text.encode("utf-8-sig"), text.replace("\n", "\r\n").encode("utf-16"),
                  text.replace("  ", "\t").encode()]:
        file.write_bytes(saved)
        printed.add(cluster.run("schema", "register", subject, file, *options))
    assert len(printed) == 1 and cluster.run("schema", "diff", subject, "--file", file, *options) == ""
    assert len({cluster.run("schema", "get", subject, *it) for it in ([], ["--version=1"], ["--version=latest"])}) == 1

    cluster.run("topic", "create", name, "--partitions", "1", "--config", "value.schema.validation=payload")
    other = ORDER | {"number": 2, "address": {"city": "<b>"}}
    encoding = ["--subject", subject, *["--message", "Order"] * (kind == "PROTOBUF")]
    cluster.produce(name, map(json.dumps, [ORDER, other]), *encoding)
    refused = cluster.attempt("produce", name, *encoding, input='{"numbr": 1}\n')
    assert refused.returncode == 1 and "record 1" in refused.stderr
    read = ["consume", name, "--from-beginning", "-n", "1"]
    assert json.loads(cluster.run(*read, "--where", "address.city=<b>")) == other
    assert json.loads(cluster.run(*read, "--group", name, "--decode", "-o", "json"))["value_decoded"] == ORDER
    assert "no field town" in cluster.attempt("consume", name, "--offset", "0:end", "--where", "town=Oslo").stderr
    assert subprocess.check_output(cluster.command(*read))[0] == 0
    shown = page(cluster, f"/topics/{name}/messages?where=number=2")
    assert "&lt;b&gt;" in shown and "Oslo" not in shown
    assert [it["value_decoded"] for it in json.loads(page(cluster, f"/api/v1/topics/{name}/messages?filter=Oslo"))["records"]] == [ORDER]

    file.write_text(text.replace('"int"', '"string"').replace("int32", "string").replace('"integer"', '"string"'))
    checked = cluster.attempt("schema", "check", subject, file, *options)
    assert checked.returncode == 3 and "number: version 1" in checked.stdout
    assert cluster.run("schema", "config", subject, "--compatibility", "none") == "NONE\n"
    cluster.run("schema", "register", subject, file, *options)
    assert len([it for it in cluster.run("schema", "diff", subject).splitlines()[2:] if it[0] in "+-"]) == 2
    assert 'class="good">+' in page(cluster, f"/registry/{subject}") and subject in page(cluster, "/registry")
    assert cluster.run("schema", "get", subject) != cluster.run("schema", "get", subject, "--version", "1")
    assert cluster.run("schema", "config", subject, "--reset") == "BACKWARD\n"
    assert cluster.attempt("schema", "delete", subject, "--permanent").returncode == 2
    assert cluster.attempt("schema", "delete", subject, "--permanent", "--yes").returncode == 1
    cluster.run("schema", "delete", subject)
    assert "soft-deleted" in cluster.attempt("schema", "get", subject, "--version", "1").stderr
    assert cluster.attempt("schema", "get", subject).returncode == 4 and subject not in cluster.run("schema", "list")
    assert json.loads(cluster.run(*read, "--decode")) == ORDER


def test_references_are_resolved_on_request(registry, name):
    registry.register(f"{name}-r", numbered(1))
    number = registry.register(name, {"type": "array", "items": "R"}, references=[{"name": "R", "subject": f"{name}-r", "version": 1}])
    assert json.loads(registry.get(f"/schemas/ids/{number}?format=resolved")["schema"])["items"] == numbered(1)


def test_metadata_needs_no_schema_and_settings_end_with_the_last_version(registry, name):
    path, metadata = f"/subjects/{name}", {"properties": {"owner": "shop"}}
    registry.register(name, {"type": "string"}, schemaType="JSON")
    added = registry.call("POST", f"{path}/versions", {"metadata": metadata})
    assert (added["version"], added["schemaType"], added["schema"]) == (2, "JSON", '{"type":"string"}')
    assert registry.call("POST", path, added | {"metadata": metadata | {"tags": {}}})["version"] == 2
    assert registry.refusal("POST", f"{path}/versions", {"metadata": "junk"}) == 42201
    assert registry.refusal("GET", "/schemas?ruleType=ENCRYPT") == 400
    assert registry.refusal("PUT", f"/config/{name}", {"compatibility": "NONE", "validateFields": True}) == 42203
    registry.call("PUT", f"/config/{name}", {"compatibility": "NONE"})
    for version in "1", "2", "1?permanent=true", "2?permanent=true":
        registry.call("DELETE", f"{path}/versions/{version}")
    assert registry.refusal("GET", f"/config/{name}") == 40408
