"""Certificates, tokens and sessions as users of Kafka have them."""

import base64
import json
import socket
import ssl
import struct
import subprocess
import time

import pytest
from confluent_kafka import Producer
from harness import run, wait_for
from harness.nodes import certificate, jaas, write_properties


def call(connection, key, version, body=b""):
    """The response's body, or `None` if the broker closes the connection."""
    request = struct.pack(">hhih", key, version, 0, 0) + body
    connection.sendall(struct.pack(">i", len(request)) + request)
    with connection.makefile("rb") as stream:
        size = stream.read(4)
        return stream.read(int.from_bytes(size))[4:] if size else None


def test_certificates_are_verified_as_java_does(nodes):
    directory = nodes.directory
    files = {"signed": certificate(directory, "signed"), "self-signed": certificate(directory, "own", ca=None),
             "listed": certificate(directory, "listed", ca="other"),
             "foreign": certificate(directory, "foreign", ca="other"),
             "expired": certificate(directory, "expired", days=-1),
             "signed by a client": certificate(directory, "below", ca="signed")}
    with files["signed by a client"].open("a") as chain:
        chain.write((directory / "signed.crt").read_text())
    certificate(directory, "false-ca", "/CN=ca", None)
    files["forged"] = certificate(directory, "forged", ca="false-ca")
    trusted = directory / "trusted.pem"
    trusted.write_text("".join((directory / f"{it}.crt").read_text() for it in ("ca", "own", "listed")))
    nodes.protocols(client="SSL")
    nodes.settings |= {"ssl.keystore.location": certificate(directory, "elsewhere"),
                       "ssl.truststore.location": trusted, "ssl.client.auth": "required"}
    node = nodes.voters(1)[0].start().logs()

    def is_served(file, version):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.maximum_version = False, version
        context.load_verify_locations(trusted)
        context.load_cert_chain(file)
        try:
            with context.wrap_socket(socket.create_connection(("127.0.0.1", node.ports["CLIENT"]), 30)) as connection:
                return call(connection, 3, 0, bytes(4)) is not None
        except (ssl.SSLError, ConnectionError):
            return False

    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        assert [name for name, it in files.items() if is_served(it, version)] == ["signed", "self-signed", "listed"]

    def list_topics(algorithm):
        nodes.kafka("topics", "--list", "--command-config", write_properties(directory / "client.properties", {
            "security.protocol": "SSL", "ssl.keystore.location": files["signed"], "ssl.truststore.location": trusted,
            "ssl.endpoint.identification.algorithm": algorithm}))

    list_topics("")
    with pytest.raises(AssertionError, match="not valid for this address"):
        list_topics("https")


def test_a_session_ends_unless_its_client_logs_in_again(nodes):
    nodes.protocols(client="SASL_PLAINTEXT")
    nodes.settings |= {"sasl.enabled.mechanisms": "PLAIN", "connections.max.reauth.ms": 3000,
                       "listener.name.client.plain.sasl.jaas.config": jaas("a", accepts=["a"])}
    address = ("127.0.0.1", nodes.voters(1)[0].start().logs().ports["CLIENT"])

    def log_in(connection):
        call(connection, 17, 1, b"\0\5PLAIN")
        assert int.from_bytes(call(connection, 36, 1, b"\0\0\0\13\0a\0a-secret")[-8:]) == 3000

    with socket.create_connection(address, 30) as renewed, socket.create_connection(address, 30) as left:
        began = time.monotonic()
        log_in(renewed)
        log_in(left)
        wait_for("the session ends", lambda: log_in(renewed) or call(left, 3, 0, bytes(4)) is None)
        assert time.monotonic() - began > 2.9 and call(renewed, 3, 0, bytes(4))


def test_oauth_has_kafkas_setting_names(nodes):
    def encoded(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=").decode()

    key, keys = nodes.directory / "issuer.key", nodes.directory / "jwks.json"
    run("openssl", "genrsa", "-out", key, 2048)
    modulus = bytes.fromhex(run("openssl", "rsa", "-in", key, "-noout", "-modulus").partition("=")[2])
    keys.write_text(json.dumps({"keys": [{"kty": "RSA", "kid": "k", "n": encoded(modulus), "e": "AQAB"}]}))
    nodes.protocols(client="SASL_PLAINTEXT")
    nodes.settings |= {
        "sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": f"file://{keys}",
        "listener.name.client.sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.sub.claim.name": "who",
        "listener.name.client.oauthbearer.sasl.server.callback.handler.class":
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"}
    nodes.voters(1)[0].start().logs()

    def outcome(audience):
        claims, outcomes = {"who": "alice", "aud": audience, "exp": time.time() + 600}, []
        signed = ".".join(encoded(json.dumps(it).encode()) for it in ({"alg": "RS256", "kid": "k"}, claims))
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", key], input=signed.encode())
        producer = Producer(nodes.client() | {
            "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "error_cb": outcomes.append,
            "oauth_cb": lambda _: (f"{signed}.{encoded(signature)}", claims["exp"])})
        producer.produce("t", "x", on_delivery=lambda error, _: outcomes.append(error))
        return wait_for("an outcome", lambda: producer.poll(0.1) and outcomes)[0]

    assert outcome("kafka") is None
    assert outcome("another").name() == "_AUTHENTICATION"
