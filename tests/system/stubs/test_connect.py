"""Unary calls with curl, and both protocols on a secured cluster."""

import base64
import json
import os
import re
import sys
from pathlib import Path

import grpc
import pytest
from harness import free_ports, run
from stubs.build import BUILT, PAGE, python
from stubs.calls import Log, Subscriber, pb, refusal

JSON = ("-H", "Content-Type: application/json")
PASSWORD = "correct horse battery"


def prepare(_):
    python()


def curl(url, call, body, *options):
    text = body if isinstance(body, str) else json.dumps(body)
    answer = run("curl", "-sS", "-w", "%{http_code}", "--data-binary", "@-", *options, f"{url}/ottla.v1.LogService/{call}", input=text)
    return int(answer[-3:]), answer[:-3]


def block(language, part):
    return next(it for it in re.findall(rf"(?s)```{language}\n(.*?)```", PAGE) if part in it)


def test_the_commands_of_the_page_print_what_it_shows(cluster):
    cluster.run("topic", "create", "greetings", "--partitions", "1")
    cluster.healthy()
    printed = run("bash", "-ec", block("sh", "curl").replace("127.0.0.1:9092", cluster.nodes[0]["client"]))
    varying = re.compile(r'\d{13}|(?<="topicId":")[^"]+')
    assert varying.sub("", printed) == varying.sub("", block("json", "positions"))


def test_null_in_json_is_stored_as_null(cluster, side, topic):
    headers = [{"key": "null", "value": None}, {"key": "empty"}]
    sent = [{"value": None, "headers": headers}, {"valueBytes": None}, {"value": "null", "valueBytes": None}, {}]
    assert curl(f"http://{cluster.nodes[0]['client']}", "Publish", {"topic": topic, "records": sent}, *JSON)[0] == 200
    stored = side.read(topic)
    assert ([it[4] for it in stored], stored[0][5]) == ([None, None, b"null", b""], [("null", None), ("empty", b"")])


def test_a_call_ends_at_its_timeout(cluster, side, topic):
    fetch = {"fetch": {"maxWaitMs": 20_000, "partitions": [{"partition": {"topic": topic}}]}}
    leader = cluster.node(side.partitions(topic)[0].leader)
    assert curl(f"http://{leader['client']}", "FetchOnce", fetch, *JSON, "-H", "Connect-Timeout-Ms: 500")[0] == 504


@pytest.mark.parametrize("version", ["--http1.1", "--http2-prior-knowledge"])
def test_a_bad_request_stores_nothing(cluster, side, topic, version):
    url, body = f"http://{cluster.nodes[0]['client']}", {"topic": topic, "partition": 0, "records": [{"value": "<ü>"}]}
    for call, sent, options, status, said in [
        ("Publish", body, (), 415, "Content-Type"), ("Publish", body, (*JSON, "-X", "PUT"), 405, "POST"),
        ("Publish", body, (*JSON, "-H", "Origin: https://example.com"), 403, "another site"),
        ("Publish", body, (*JSON, "-H", "Host: example.com"), 403, "console.hosts"),
        ("Publish", body | {"prodcuer": "x"}, JSON, 400, "prodcuer"), ("Publish", json.dumps(body) * 2, JSON, 400, "trailing"),
        ("Publish", " " * ((2 << 20) + 1), JSON, 400, "at most"), ("Publish", body | {"topic": "missing"}, JSON, 404, "UNKNOWN_TOPIC"),
        ("Publish", body, (*JSON, "-H", "Connect-Timeout-Ms: 0"), 504, "timeout"),
        ("Publish", body, (*JSON, "-H", "Connect-Timeout-Ms: +500"), 400, "number"),
        ("Publish", body, ("-H", "Content-Type: application/json; charset=iso-8859-1"), 415, "UTF-8"),
        ("Subscribe", {}, JSON, 501, "Read"), ("Missing", {}, JSON, 404, "unimplemented"),
    ]:
        answer = curl(url, call, sent, version, *options)
        assert answer[0] == status and said in answer[1], answer
    assert curl(url, "Publish", f"\ufeff{json.dumps(body)}", version, *JSON)[0] == 200
    assert curl(url, "Publish", pb.PublishRequest(**body).SerializeToString().decode(), version, "-H", "Content-Type: application/proto")[0] == 200
    assert side.values(topic) == ["<ü>"] * 2


@pytest.mark.smoke
def test_users_acls_and_quotas_apply(start_cluster):
    cluster = start_cluster("--nodes", "3", "--secure", "--base-port", str(free_ports(6)[0]))
    cluster.run("topic", "create", "orders", "--partitions", "3")
    for user in "shop", "other":
        cluster.run("user", "add", user, input=PASSWORD)
        cluster.run("acl", "add", "--allow", f"User:{user}", "--operation", "write", "--topic", "orders")
    cluster.run("quota", "set", "--user", "shop", "--producer-byte-rate=1000")
    address, ca = cluster.nodes[0]["client"], f"{cluster.data_dir}/certs/admin/ca.crt"

    def call(user, name, body, *options):
        return curl(f"https://{address}", name, body, "--cacert", ca, *JSON, *(["-u", f"{user}:{PASSWORD}"] if user else []), *options)

    python()
    imports = block("python", "log.Ack(").partition("\nlog = ")[0]
    program = f"{imports}\n" + block("python", "grpc.secure_channel(").replace("ca.crt", ca)
    producer = run(sys.executable, "-c", f"{program}print(log.CreateProducer(pb.CreateProducerRequest()).producer)", address,
                   cwd=BUILT, env=os.environ | {"PASSWORD": PASSWORD}).strip()
    body = {"topic": "orders", "producer": producer, "sequence": 1, "records": [{"key": str(it), "value": "x" * 9_000} for it in range(20)]}
    assert [call(it, "Read", {"topic": "orders"})[0] for it in (None, "unknown", "shop")] == [401, 401, 403]
    assert "another user" in call("other", "Publish", body)[1]
    assert call("shop", "Publish", body)[0] == 200
    status, said = call("shop", "Publish", body | {"sequence": 2}, "-H", "Connect-Timeout-Ms: 2000")
    assert status == 503 and "THROTTLING_QUOTA_EXCEEDED" in said


def test_a_subscriber_gets_no_record_after_an_acl_is_revoked(start_cluster):
    cluster = start_cluster("--nodes", "1", "--secure", "--base-port", str(free_ports(2)[0]))
    cluster.run("user", "add", "shop", input=PASSWORD)
    login = [("authorization", "Basic " + base64.b64encode(f"shop:{PASSWORD}".encode()).decode())]
    tls = grpc.ssl_channel_credentials(Path(cluster.data_dir, "certs/admin/ca.crt").read_bytes())
    log = Log(cluster.bootstrap, grpc.composite_channel_credentials(tls, grpc.metadata_call_credentials(lambda _, done: done(login, None))))
    for revoked in "group", "topic":
        cluster.run("topic", "create", revoked, "--partitions", "1")
        for resource in "--group", "--topic":
            cluster.run("acl", "add", "--allow", "User:shop", "--operation", "read", resource, revoked)
        cluster.produce(revoked, ["allowed"])
        subscriber = Subscriber(log, topic=revoked, group=revoked, earliest=True)
        token = subscriber.next().ack_token
        cluster.run("acl", "add", "--deny", "User:shop", "--operation", "read", f"--{revoked}", revoked)
        assert "PERMISSION_DENIED" in refusal(log.Ack, ack_tokens=[token])
        cluster.produce(revoked, ["secret"])
        assert subscriber.next().code() == grpc.StatusCode.PERMISSION_DENIED


def test_a_refusal_reaches_a_client_whose_body_is_late(cluster):
    late = "(sleep 0.2; echo '{}') | curl -sS -X POST -T - --http2-prior-knowledge \"$0\""
    assert "Content-Type must be" in run("bash", "-c", late, f"http://{cluster.nodes[0]['client']}/ottla.v1.LogService/Publish")
