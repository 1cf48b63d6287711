"""Emulators of three clouds' object stores, on loopback and with static keys."""

import base64
import contextlib
import hmac
import http.client
import http.server
import json
import os
import re
import threading
import urllib.request
from email.utils import formatdate

from harness import TARGET, fail, free_ports, run, wait_for
from harness.s3 import BUCKET, KEY, SECRET, Proxy, request

PROGRAMS = TARGET / "emulators"
AZURITE, FAKE_GCS = "azurite@3.38.0", "github.com/fsouza/fake-gcs-server@v1.56.1"


def install():
    PROGRAMS.mkdir(exist_ok=True)
    if not (PROGRAMS / "node_modules/.bin/azurite-blob").exists():
        run("npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", PROGRAMS, AZURITE)
    if not (PROGRAMS / "fake-gcs-server").exists():
        run("go", "install", FAKE_GCS, env=os.environ | {"GOBIN": str(PROGRAMS)})
    if not (PROGRAMS / "seaweedfs/bin/weed").exists():
        run("micromamba", "create", "-y", "-q", "-p", PROGRAMS / "seaweedfs", "-c", "conda-forge", "seaweedfs")


def call(url, method="GET", data=None, headers=None):
    with urllib.request.urlopen(urllib.request.Request(url, data, headers or {}, method=method), timeout=30) as response:
        return response.read().decode()


class Emulator:
    """Ends with the cluster. A subclass has `url`, `create_bucket`, `objects`, and `start`, which returns the options."""

    def __init__(self, cluster, directory):
        self.cluster, self.directory, self.ports = cluster, directory, free_ports(8)
        self.endpoint = f"http://127.0.0.1:{self.ports[0]}"

    def serve(self, *command, **variables):
        log = self.directory / "emulator.log"
        with log.open("w") as output:
            process = self.cluster.spawn(list(map(str, command)), stdout=output, stderr=output, cwd=self.directory,
                                         env={"PATH": os.environ["PATH"], "HOME": str(self.directory), **variables})

        def has_bucket():
            if process.poll() is not None:
                fail(f"the emulator did not start:\n{log.read_text()}")
            with contextlib.suppress(OSError):
                return self.create_bucket() is not None

        wait_for("the emulator", has_bucket, detail=log.read_text)


class Azurite(Emulator):
    url, key = f"az://{BUCKET}/prefix", base64.b64encode(SECRET.encode()).decode()

    def start(self):
        self.serve(PROGRAMS / "node_modules/.bin/azurite-blob", "--blobHost", "127.0.0.1", "--blobPort", self.ports[0],
                   "--disableTelemetry", "--skipApiVersionCheck", "--silent", AZURITE_ACCOUNTS=f"{KEY}:{self.key}")
        return f"AZURE_STORAGE_ENDPOINT={self.endpoint}/{KEY}\nAZURE_STORAGE_ACCOUNT_NAME={KEY}\nAZURE_STORAGE_ACCOUNT_KEY={self.key}\n"

    def signed(self, method, **query):
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        text = "\n".join([method, *[""] * 11, *map(":".join, headers.items()), f"/{KEY}/{KEY}/{BUCKET}", *map(":".join, query.items())])
        signature = base64.b64encode(hmac.digest(SECRET.encode(), text.encode(), "sha256")).decode()
        return call(f"{self.endpoint}/{KEY}/{BUCKET}?{'&'.join(map('='.join, query.items()))}", method,
                    headers=headers | {"Authorization": f"SharedKey {KEY}:{signature}"})

    def create_bucket(self):
        return self.signed("PUT", restype="container")

    def objects(self):
        return re.findall("<Name>(.*?)</Name>", self.signed("GET", comp="list", restype="container"))


class XmlUploads(http.server.BaseHTTPRequestHandler):
    """fake-gcs-server takes a PUT of the XML API only as a signed URL, and answers without an ETag."""

    def forward(self):
        body, is_put = self.rfile.read(int(self.headers.get("content-length", 0))), self.command == "PUT"
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server.emulator_port, timeout=60)) as emulator:
            emulator.request(self.command, self.path + "?X-Goog-Algorithm=none" * is_put, body, dict(self.headers))
            response = emulator.getresponse()
            content = response.read()
        self.send_response_only(response.status)
        headers = {name.lower(): value for name, value in response.getheaders() if name.lower() != "transfer-encoding"}
        for header in ({"etag": '"0"'} | headers | {"content-length": len(content), "connection": "close"}).items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_DELETE = forward


class FakeGcs(Emulator):
    url = f"gs://{BUCKET}/prefix"

    def start(self):
        self.serve(PROGRAMS / "fake-gcs-server", "-scheme", "http", "-host", "127.0.0.1", "-port", self.ports[0], "-backend", "memory",
                   "-public-host", "127.0.0.1")
        proxy = self.cluster.enter_context(Proxy(("127.0.0.1", self.ports[1]), XmlUploads))
        proxy.emulator_port = self.ports[0]
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        self.cluster.callback(proxy.shutdown)
        key = self.directory / "key.json"
        key.write_text(json.dumps({"gcs_base_url": f"http://127.0.0.1:{self.ports[1]}",
                                   "disable_oauth": True, "client_email": "", "private_key": "", "private_key_id": ""}))
        return f"GOOGLE_SERVICE_ACCOUNT={key}\nALLOW_HTTP=true\n"

    def create_bucket(self):
        return call(f"{self.endpoint}/storage/v1/b", "POST", json.dumps({"name": BUCKET}).encode(), {"Content-Type": "application/json"})

    def objects(self):
        return [it["name"] for it in json.loads(call(f"{self.endpoint}/storage/v1/b/{BUCKET}/o")).get("items", [])]


class SeaweedFs(Emulator):
    url = f"s3://{BUCKET}/prefix"

    def start(self):
        names = [f"-{part}.port{kind}" for kind in ("", ".grpc") for part in ("s3", "master", "volume", "filer")]
        self.serve(PROGRAMS / "seaweedfs/bin/weed", "server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", f"-dir={self.directory}",
                   "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=32", "-s3.port.iceberg=0",
                   *(f"{name}={port}" for name, port in zip(names, self.ports)), AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET)
        return f"AWS_ENDPOINT={self.endpoint}\nAWS_ACCESS_KEY_ID={KEY}\nAWS_SECRET_ACCESS_KEY={SECRET}\n"

    def create_bucket(self):
        return request(self.ports[0], "PUT", f"/{BUCKET}")

    def objects(self):
        return re.findall("<Key>(.*?)</Key>", request(self.ports[0], "GET", f"/{BUCKET}").decode())
