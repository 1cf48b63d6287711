"""A real S3 server on loopback, behind a proxy that makes it slow and unreliable."""

import contextlib
import hashlib
import hmac
import http.client
import http.server
import os
import random
import shutil
import ssl
import subprocess
import threading
import time
from collections import Counter

from .base import TARGET, fail, free_ports, run, wait_for

KEY, SECRET, BUCKET, REGION = "tester", "secret-of-the-tests", "events", "us-east-1"
FAULTS = ("503", "cut body", "lost response")


def install():
    folder = TARGET / "minio"
    if not (folder / "complete").exists():
        shutil.rmtree(folder, ignore_errors=True)
        run("micromamba", "create", "-y", "-q", "-p", folder, "-c", "conda-forge", "minio-server")
        (folder / "complete").touch()
    return folder / "bin/minio"


def connect(port, ca):
    if ca:
        return http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=ssl.create_default_context(cafile=ca))
    return http.client.HTTPConnection("127.0.0.1", port, timeout=60)


def request(port, method, path, ca=None, **headers):
    """The body of the response to a request with Signature Version 4."""
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    signed = {"host": f"127.0.0.1:{port}", "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
    names, scope = ";".join(signed), f"{now[:8]}/{REGION}/s3/aws4_request"
    canonical = "\n".join([method, path, "", *map(":".join, signed.items()), "", names, "UNSIGNED-PAYLOAD"])
    signature = f"AWS4{SECRET}".encode()
    for it in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"]:
        signature = hmac.digest(signature, it.encode(), "sha256")
    signed["authorization"] = (f"AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={names}, "
                               f"Signature={signature.hex()}")
    with contextlib.closing(connect(port, ca)) as connection:
        connection.request(method, path, headers=signed | headers)
        response = connection.getresponse()
        if response.status >= 300:
            raise OSError(f"{method} {path}: {response.status}")
        return response.read()


class Forward(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def forward(self):
        s3, length = self.server.s3, int(self.headers.get("content-length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionError
        fault = s3.dice.choice(FAULTS) if s3.dice.random() < s3.failing else None
        s3.counts.update([fault, "LIST" if "list-type" in self.path else self.command])
        s3.answers.wait()
        time.sleep(s3.delay)
        status, headers, content = 503, [], b"<Error><Code>SlowDown</Code></Error>"
        if fault != "503":
            with contextlib.closing(connect(s3.direct_port, s3.ca)) as server:
                server.request(self.command, self.path, body, dict(self.headers))
                response = server.getresponse()
                status, headers, content = response.status, response.getheaders(), response.read()
        s3.before_response(self.command, self.path)
        if fault == "lost response" or fault == "cut body" and not content:
            raise ConnectionError
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("content-length", len(content))
        self.end_headers()
        self.wfile.write(content[:len(content) // 2] if fault == "cut body" else content)
        self.close_connection |= fault == "cut body"

    do_GET = do_PUT = do_POST = do_DELETE = forward

    def handle(self):
        with contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()


class Proxy(http.server.ThreadingHTTPServer):
    request_queue_size = 256


class S3(contextlib.ExitStack):
    """MinIO with one bucket. Each request takes `delay` seconds longer, waits while `answers` is clear,
    and meets one of the faults with the probability `failing`."""

    def __init__(self, directory, seed=0):
        super().__init__()
        self.directory, self.dice, self.counts = directory, random.Random(seed), Counter()
        self.delay, self.failing, self.answers = 0.05, 0.0, threading.Event()
        self.port, self.direct_port = free_ports(2)
        self.answers.set()
        self.ca = None
        self.before_response = lambda method, path: None

    def with_tls(self):
        """On `direct_port`. Nodes need `ca` in SSL_CERT_FILE."""
        certs = self.directory / ".minio/certs"
        certs.mkdir(parents=True)
        self.ca = certs / "public.crt"
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
            "-subj", "/CN=minio", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE",
            "-keyout", certs / "private.key", "-out", self.ca)
        return self

    def start(self):
        settings = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_UPDATE": "off",
                    "MINIO_BROWSER": "off", "HOME": str(self.directory), "PATH": os.environ["PATH"]}
        log = self.directory / "minio.log"
        with log.open("w") as output:
            self.process = subprocess.Popen(
                [install(), "server", "--quiet", "--address", f"127.0.0.1:{self.direct_port}", self.directory / "minio"],
                env=settings, stdout=output, stderr=output)
        self.callback(self.process.wait)
        self.callback(self.process.kill)

        def has_bucket():
            if self.process.poll() is not None:
                fail(f"MinIO did not start:\n{log.read_text()}")
            with contextlib.suppress(OSError):
                return request(self.direct_port, "PUT", f"/{BUCKET}", self.ca) == b""

        wait_for("MinIO", has_bucket)
        proxy = self.enter_context(Proxy(("127.0.0.1", self.port), Forward))
        proxy.s3 = self
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        self.callback(proxy.shutdown)
        self.callback(self.answers.set)
        return self

    def options(self, port=None):
        scheme = "https" if self.ca and port == self.direct_port else "http"
        return (f"AWS_ENDPOINT={scheme}://127.0.0.1:{port or self.port}\n"
                f"AWS_ACCESS_KEY_ID={KEY}\nAWS_SECRET_ACCESS_KEY={SECRET}\n")

    def attach(self, cluster, port=None):
        options = self.directory / "s3.properties"
        options.write_text(self.options(port))
        cluster.set_object_store(url=f"s3://{BUCKET}/prefix", options_file=options)

    def paths(self):
        """Of the objects of topics, as requests name them."""
        data = str(self.directory / "minio")
        return sorted(it.removeprefix(data) for it, _, files in os.walk(f"{data}/{BUCKET}")
                      if "xl.meta" in files and "/topics/" in it)
