"""Starts Kafka and Ottla, connects to them, and waits until they have applied a change."""

import contextlib
import functools
import hashlib
import itertools
import socket
import ssl
import struct
import subprocess
from pathlib import Path

import peers
from harness import TARGET, fail, free_ports, wait_for
from oracle.codec import Protocol

KAFKA = peers.KAFKA
TIMEOUT = 120
USER, PASSWORD = "alice", "secret-of-alice"
CLOSED = {"ErrorCode": "connection closed"}
MARKERS = itertools.count(10**9)
# Anonymous clients are super users, so one Kafka stands for both an open and a closed cluster.
PROPERTIES = """
process.roles=broker,controller
node.id=1
log.dirs={log_dirs}
listeners=PLAINTEXT://127.0.0.1:{0},SASL_PLAINTEXT://127.0.0.1:{1},CONTROLLER://127.0.0.1:{2}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:{2}
controller.quorum.append.linger.ms=0
broker.session.timeout.ms=600000
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config={scram}
listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config={scram}
listener.name.sasl_plaintext.plain.sasl.jaas.config=\
org.apache.kafka.common.security.plain.PlainLoginModule required user_{user}="{password}";
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
group.coordinator.append.linger.ms=0
group.consumer.assignment.interval.ms=0
group.consumer.assignor.offload.enable=false
group.share.assignment.interval.ms=0
group.share.assignor.offload.enable=false
share.coordinator.append.linger.ms=0
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
offsets.retention.check.interval.ms=86400000
log.initial.task.delay.ms=86400000
"""
TIERED = """
remote.log.storage.system.enable=true
remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage
rsm.config.dir={directory}
remote.log.metadata.manager.listener.name=PLAINTEXT
rlmm.config.remote.log.metadata.topic.num.partitions=1
rlmm.config.remote.log.metadata.topic.replication.factor=1
rlmm.config.remote.log.metadata.topic.min.isr=1
remote.fetch.max.wait.ms=60000
remote.log.manager.task.interval.ms=300
log.retention.check.interval.ms=300
log.initial.task.delay.ms=0
"""
# Kafka also expires the verification of a transactional batch, which can take seconds on a busy machine.
EXPIRING = """
producer.id.expiration.ms=5000
producer.id.expiration.check.interval.ms=200
"""
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
# What that Kafka has, by its file or as a default that it stores.
AS_KAFKA = {"min.insync.replicas": "1", "group.initial.rebalance.delay.ms": "0",
            "group.consumer.assignment.interval.ms": "0", "group.consumer.assignor.offload.enable": "false",
            "group.share.assignment.interval.ms": "0", "group.share.assignor.offload.enable": "false"}


until = functools.partial(wait_for, within=TIMEOUT, interval=0.002)


def find(value, suffix):
    """The values of all fields whose names end so, at any depth."""
    if isinstance(value, dict):
        return [found for name, it in value.items()
                for found in ([it] if name.endswith(suffix) else find(it, suffix))]
    return [found for it in value for found in find(it, suffix)] if isinstance(value, list) else []


def succeeded(answer):
    return set(find(answer, "ErrorCode")) <= {"NONE"}


class Connection:
    """Connects on first use, and again after the server has closed it."""

    def __init__(self, protocol, port, tls=None, login=False):
        self.protocol, self.port, self.tls, self.login, self.socket = protocol, port, tls, login, None

    def send(self, api, version, fields):
        if not self.socket:
            plain = socket.create_connection(("127.0.0.1", self.port), TIMEOUT)
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.socket = self.tls.wrap_socket(plain, server_hostname="127.0.0.1") if self.tls else plain
            if self.login:
                self.call("SaslHandshake", 1, Mechanism="PLAIN")
                if not succeeded(self.call("SaslAuthenticate", 2, AuthBytes=f"\0{USER}\0{PASSWORD}")):
                    fail(f"{USER} cannot log in at port {self.port}")
        data = self.protocol.request(api, version, fields)
        self.socket.sendall(struct.pack(">i", len(data)) + data)

    def receive(self, api, version):
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError), self.socket.makefile("rb") as stream:
            if size := stream.read(4):
                return self.protocol.response(api, version, stream.read(int.from_bytes(size)))
        self.close()
        return CLOSED

    def call(self, api, version, **fields):
        self.send(api, version, fields)
        return self.receive(api, version)

    def close(self):
        if self.socket:
            self.socket.close()
        self.socket = None


class Server:
    """`admin` and `user` are the port and TLS context for a super user and for SASL. `log_dirs` has
    the paths of the directories by name, if there are several."""

    def __init__(self, protocol, admin, user, log_dirs):
        self.protocol, self.admin, self.user, self.log_dirs = protocol, admin, user, log_dirs
        self.call = self.connect("admin").call
        self.versions = {protocol.apis[it["ApiKey"]]: range(it["MinVersion"], it["MaxVersion"] + 1)
                         for it in self.call("ApiVersions", 0)["ApiKeys"]}
        keys = [str(n) for n in range(500)]
        for kind in (0, 1):
            self.wait("FindCoordinator", 3, Key="any", KeyType=kind)
        self.wait("OffsetFetch", 8, Groups=[{"GroupId": key, "Topics": None} for key in keys])
        self.wait("DescribeTransactions", 0, TransactionalIds=keys,
                  done=lambda it: set(find(it, "ErrorCode")) == {"TRANSACTIONAL_ID_NOT_FOUND"})
        self.wait("InitProducerId", 0, TransactionalId=None)

    def connect(self, who):
        """A connection of `admin`, of `user`, or of a `guest` who has yet to log in."""
        return Connection(self.protocol, *(self.admin if who == "admin" else self.user), login=who == "user")

    def wait(self, api, version, done=succeeded, **fields):
        until(f"{api} {fields} at port {self.admin[0]}", lambda: done(self.call(api, version, **fields)))

    def await_metadata(self):
        """Writes two markers to the metadata log. Once the first is visible, so is every earlier change;
        once the second is, the broker has also passed those to its partitions and coordinators."""
        for marker in itertools.islice(MARKERS, 2):
            self.call("AlterClientQuotas", 0, Entries=[{
                "Entity": [{"EntityType": "client-id", "EntityName": "marker"}],
                "Ops": [{"Key": "producer_byte_rate", "Value": marker}]}])
            self.wait("DescribeClientQuotas", 0, lambda it, marker=marker: find(it, "Value") == [marker],
                      Components=[{"EntityType": "client-id", "Match": "marker"}])

    def await_topics(self, names):
        """Waits for the leaders of those topics that exist; returns their ids."""
        topics = self.call("Metadata", 12, Topics=[{"Name": it} for it in names],
                           AllowAutoTopicCreation=False)["Topics"]
        topics = {it["Name"]: it for it in topics if it["Partitions"]}
        self.wait("ListOffsets", 1, ReplicaId=-1, Topics=[
            {"Name": name, "Partitions": [{"PartitionIndex": n, "Timestamp": -1}
                                          for n in range(len(it["Partitions"]))]}
            for name, it in topics.items()])
        return {name: it["TopicId"] for name, it in topics.items()}

    def await_markers(self, transactional_id):
        self.wait("DescribeTransactions", 0, lambda it: "Prepare" not in find(it, "TransactionState")[0],
                  TransactionalIds=[transactional_id])


def credential(name):
    salted = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), b"salt" * 4, 4096)
    return {"Name": name, "Mechanism": 1, "Iterations": 4096, "Salt": b"salt" * 4, "SaltedPassword": salted}


def jars():
    return peers.server_jars(TARGET)


@functools.cache
def kafka_protocol():
    return Protocol(jars() / f"kafka-clients-{KAFKA}.jar")


def tiering_jars():
    """The folder of Kafka's plugin that tiers into a directory."""
    folder = TARGET / f"kafka-{KAFKA}" / "tiering"
    if not (folder / f"kafka-storage-{KAFKA}-test-fixtures.jar").exists():
        peers.run("mvn", "-q", "-B", "dependency:copy", f"-DoutputDirectory={folder}",
                  f"-Dartifact=org.apache.kafka:kafka-storage:{KAFKA}:jar:test-fixtures")
    return folder


@contextlib.contextmanager
def kafka(directory, disks=(), tiered=False, expiring=False):
    libs, log_dirs = jars(), {it: Path(directory, it) for it in disks}
    java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dlog4j2.level=INFO",
            "-cp", f"{libs}/*:{tiering_jars()}/*" if tiered else f"{libs}/*"]
    ports, config, log = free_ports(3), Path(directory, "server.properties"), Path(directory, "log")
    config.write_text(PROPERTIES.format(*ports, user=USER, password=PASSWORD, scram=SCRAM,
                                        log_dirs=",".join(f"{directory}/{it}" for it in disks or ["data"]))
                      + TIERED.format(directory=directory) * tiered + EXPIRING * expiring)
    peers.run(*java, "kafka.tools.StorageTool", "format", "-t", "b3R0bGEtb3JhY2xlLTAwMQ", "-c", config)
    with log.open("w") as output:
        process = subprocess.Popen([*java, "kafka.Kafka", config], stdout=output, stderr=output)
    try:
        protocol = kafka_protocol()
        until("Kafka", lambda: process.poll() is not None or "Kafka Server started" in log.read_text())
        if process.poll() is not None:
            fail(f"Kafka did not start:\n{log.read_text()[-3000:]}")
        yield Server(protocol, (ports[0], None), (ports[1], None), log_dirs)
    finally:
        process.kill()
        process.wait()


def ottla(start_cluster, protocol, secure, disks=(), tiered=False, expiring=False):
    port, admin, user = free_ports(2)[0], None, None
    cluster = start_cluster("--nodes", "1", "--base-port", str(port), *["--secure"] * secure)
    if secure:
        certs = Path(cluster.client_config).parent
        admin, user = (ssl.create_default_context(cafile=certs / "ca.crt") for _ in range(2))
        admin.load_cert_chain(certs / "client.crt", certs / "client.key")
    if tiered:
        cluster.run("cluster", "alter", "--config=remote.fetch.max.wait.ms=60000")
    else:
        cluster.set_object_store()
    if expiring:
        cluster.reconfigure_brokers({"producer_expiration_ms": 1_000})
    log_dirs = cluster.set_log_dirs(cluster.nodes[0], disks) if disks else {}
    server = Server(protocol, (port, admin), (port, user), log_dirs)
    server.call("IncrementalAlterConfigs", 1, Resources=[{"ResourceType": 4, "ResourceName": "", "Configs": [
        {"Name": name, "ConfigOperation": 0, "Value": value} for name, value in AS_KAFKA.items()]}])
    if secure:
        server.call("AlterUserScramCredentials", 0, Upsertions=[credential(USER)])
    server.await_metadata()
    return server
