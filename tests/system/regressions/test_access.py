"""What users may do and use, on nodes with Kafka's configuration, SASL/PLAIN and ACLs."""

import contextlib
import json
import os
import select
import signal
import socket
from pathlib import Path

import grpc
import pytest
from harness import pause
from harness.nodes import Nodes
from harness.registry import Registry
from harness.web import metric, request
from oracle.calls import TOPIC
from oracle.servers import CLOSED, find
from plugin import kept_on_failure
from stubs.calls import pb, services

from regressions import kafka
from regressions.kafka import TIMEOUT, Clients, connect, host_and_port, soon
from regressions.users import (
    ADMIN_IS_SUPER_USER,
    add_user,
    admin_of,
    authorization,
    log_in,
    require_logins,
    sasl,
)

prepare = kafka.prepare

share_pb, share_services = grpc.protos_and_services("ottla/v1/share.proto")


@pytest.fixture(scope="module")
def node(request, ottla):
    with kept_on_failure(request) as directory, Nodes(ottla, directory) as nodes:
        require_logins(nodes, ADMIN_IS_SUPER_USER)
        yield nodes.voters(1)[0].start().logs()


@pytest.fixture(scope="module")
def admin(node):
    return admin_of(node)


def test_a_removed_user_loses_its_grpc_calls(node, admin):
    """Behind a gRPC proxy, several users share one connection."""
    admin.run("topic", "create", "calls")
    admin.produce("calls", ["first"])
    for user in ("staying", "subscriber", "receiver"):
        add_user(admin, user, "--operation read --topic calls --group jobs")

    def as_user(user):
        return {"metadata": list(authorization(user).items()), "timeout": TIMEOUT}

    def subscribe(user):
        wanted = pb.SubscribeRequest(topic="calls", earliest=True)
        stream = services.LogServiceStub(proxy).Subscribe(wanted, **as_user(user))
        records = (record for response in stream for record in response.records)
        assert next(records).offset == 0
        return records

    def receive(member, wait_ms):
        wanted = share_pb.ReceiveRequest(group="jobs", member=member, topics=["calls"], max_wait_ms=wait_ms)
        return share_services.ShareServiceStub(own).Receive.future(wanted, **as_user("receiver"))

    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
    with grpc.insecure_channel(node.address, options) as proxy, grpc.insecure_channel(node.address, options) as own:
        removed_records = subscribe("subscriber")
        staying_records = subscribe("staying")
        receive("waiting", 100).result()
        waiting = receive("waiting", 30_000)
        # A connection delivers its calls in order, so the broker has the first when it answers the second.
        receive("other", 100).result()
        assert not waiting.done()
        admin.run("user", "remove", "subscriber")
        admin.run("user", "remove", "receiver")
        with pytest.raises(grpc.RpcError, match="User:subscriber was removed"):
            next(removed_records)
        with pytest.raises(grpc.RpcError, match="User:receiver was removed"):
            waiting.result()
        admin.produce("calls", ["later"])
        assert next(staying_records).offset == 1


def test_a_removed_user_stays_out_of_a_broker_that_restarts(nodes):
    """The broker starts while no controller answers, and has only the metadata that it saved before the removal."""
    require_logins(nodes, ADMIN_IS_SUPER_USER)
    (controller,) = nodes.voters(1, "controller")
    staying = nodes.add("broker")
    restarting = nodes.add("broker")
    nodes.start()
    admin = admin_of(staying)
    add_user(admin, "bob")
    admin.run("acl", "add", "--allow", "User:bob", "--operation", "read", "--topic", "salaries")
    image = restarting.data / "broker/metadata-image"
    soon("the broker has saved the user and its rule", lambda: image.exists() and b"salaries" in image.read_bytes())
    restarting.process.terminate()
    restarting.process.wait(TIMEOUT)
    admin.run("user", "remove", "bob")
    admin.run("acl", "remove", "--allow", "User:bob")
    pause(controller.process.pid)
    restarting.start()

    def has_recovered():
        with contextlib.suppress(ConnectionError):
            return "not registered with the controllers" in request(restarting.address, "/readyz")[1]

    soon("the broker has recovered its logs and metadata", has_recovered)
    with connect(restarting.address) as connection:
        assert log_in(connection, "bob") == CLOSED["ErrorCode"]
    os.kill(controller.process.pid, signal.SIGCONT)
    restarting.logs()
    with connect(restarting.address) as connection:
        assert log_in(connection, "bob") == "SASL_AUTHENTICATION_FAILED"


def test_refusals_of_one_client_do_not_silence_the_audit_log(node, admin):
    add_user(admin, "noisy")
    add_user(admin, "ann")
    admin.run("topic", "create", "audited")
    earlier_lines = len(node.log().splitlines())

    def is_logged(*words):
        return any(all(word in line for word in words) for line in node.log().splitlines()[earlier_lines:])

    with connect(node.address) as noisy, connect(node.address) as guesser, connect(node.address) as ann:
        assert log_in(noisy, "noisy") == log_in(ann, "ann") == "NONE"
        denied = [{"ResourceType": TOPIC, "ResourceName": f"topic-{number}", "ConfigurationKeys": None}
                  for number in range(5000)]
        noisy.call("DescribeConfigs", 1, Resources=denied)
        assert log_in(guesser, "admin", "a guess") == "SASL_AUTHENTICATION_FAILED"
        deletion = ann.call("DeleteTopics", 1, TopicNames=["audited"], TimeoutMs=1000)
        assert find(deletion, "ErrorCode") == ["TOPIC_AUTHORIZATION_FAILED"]
    soon("the wrong password is logged", lambda: is_logged("authentication failed", "admin"))
    soon("the denied deletion is logged", lambda: is_logged("denied", "User:ann"))


def test_the_plan_of_a_redrive_names_the_topics_that_it_reads(node, admin):
    """Headers direct a redrive, and a group's user may write them. The operator must see that a topic is foreign."""
    admin.run("topic", "create", "salaries")
    admin.produce("salaries", ["a-salary"])
    admin.run("topic", "create", "retry")
    admin.run("topic", "create", "dlq.jobs", "--config", "errors.deadletterqueue.group.enable=true")
    worker = add_user(admin, "worker", "--operation all --topic retry --group workers",
                      "--operation write --topic dlq.jobs")
    worker.run("group", "alter", "workers", "--config", "errors.deadletterqueue.topic.name=dlq.jobs")
    origin = {"group": "workers", "topic": "salaries", "partition": "0", "offset": "0"}
    producer = Clients(node.address, sasl("worker")).producer()
    producer.produce("dlq.jobs", headers={f"__dlq.errors.{key}": value for key, value in origin.items()})
    assert producer.flush(TIMEOUT) == 0
    plan = admin.attempt("group", "redrive", "workers", "--to-topic", "retry")
    assert "salaries" in plan.stdout + plan.stderr


def unread_bytes(port):
    """What the kernel has received on the connections to this port, and the server has not read."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    queues = [queue for _, local_address, _, _, queue, *_ in rows if local_address.endswith(f":{port:04X}")]
    return sum(int(queue.partition(":")[2], 16) for queue in queues)


def test_stalled_uploads_hold_up_neither_the_registry_nor_metrics(node, admin):
    """A user without any ACL begins requests and does not finish their bodies, as behind a broken link."""
    add_user(admin, "nobody")
    schema_id = Registry(node.address, **authorization("admin")).register("stalled", '"int"')
    assert request(node.address, "/subjects", headers=authorization("nobody"))[0] == 200
    with contextlib.ExitStack() as stack:
        uploads = []
        for path in ["/subjects/other/versions"] * 64 + ["/api/v1/topics"] * 32:
            upload = stack.enter_context(socket.create_connection(host_and_port(node.address), TIMEOUT))
            upload.sendall(f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n"
                           f"Authorization: {authorization('nobody')['authorization']}\r\n\r\n{{".encode())
            uploads.append(upload)
        soon("the node has read the beginnings", lambda: unread_bytes(node.ports["CLIENT"]) == 0)
        for path in (f"/schemas/ids/{schema_id}", "/metrics", "/livez"):
            assert request(node.address, path, headers=authorization("admin"))[0] == 200
        # So these answers have not waited until the uploads timed out.
        answered, _, _ = select.select(uploads, [], [], 0)
        assert not answered


def test_the_schema_registry_counts_towards_quotas(node, admin):
    """`request_percentage` is the time of all threads of a broker."""
    admin.run("quota", "set", "--user", "limited", "--request-percentage", "0.1")
    add_user(admin, "limited", "--operation read,write --subject wide")
    fields = [{"name": f"field{number}", "type": "int"} for number in range(3000)]
    schema = json.dumps({"type": "record", "name": "Wide", "fields": fields})
    Registry(node.address, **authorization("admin")).register("wide", schema)
    registry = Registry(node.address, **authorization("limited"))

    def paused_seconds():
        return metric(node.address, "ottla_quota_pause_seconds_total", headers=authorization("admin"))

    def is_throttled():
        status, _ = registry.attempt("POST", "/compatibility/subjects/wide/versions/1", {"schema": schema})
        assert status in (200, 429)
        return status == 429 or paused_seconds() > paused_before

    paused_before = paused_seconds()
    soon("the user is throttled", is_throttled)
