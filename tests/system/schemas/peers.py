"""Clients of the registry in three languages. Each call has a new client, whose caches are empty."""

import base64
import functools
import importlib
import json
import shutil
import subprocess
import sys
from pathlib import Path

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format
from harness import TARGET, run

HERE = Path(__file__).parent
FILES, BUILT = HERE / "files", TARGET / "clients" / "schemas"
# The extension of the files, and the name by which an order refers to the address.
FORMATS = {"AVRO": ("avsc", "shop.Address"), "PROTOBUF": ("proto", "address.proto"), "JSON": ("json", "address.json")}


@functools.cache
def build():
    """Returns the commands of the other two."""
    BUILT.mkdir(parents=True, exist_ok=True)
    run(sys.executable, "-m", "grpc_tools.protoc", "-I", FILES, f"--python_out={BUILT}", "--include_imports",
        f"--descriptor_set_out={BUILT}/order.bin", "order.proto", "address.proto")
    shutil.copytree(HERE / "js", BUILT, dirs_exist_ok=True)
    if not (BUILT / "node_modules").exists():
        run("npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", cwd=BUILT)
    run("go", "build", "-o", BUILT / "peer", ".", cwd=HERE / "go")
    sys.path.append(str(BUILT))
    return {"javascript": ["node", BUILT / "peer.js"], "go": [BUILT / "peer"]}


def texts(kind):
    extension, reference = FORMATS[kind]
    return {"reference": reference, **{it: (FILES / f"{it}.{extension}").read_text() for it in ("address", "order")}}


class Process:
    def __init__(self, cluster, command):
        self.process = cluster.spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def call(self, **call):
        print(json.dumps(call), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def write(self, urls, kind, topic, record):
        descriptors = base64.b64encode((BUILT / "order.bin").read_bytes()).decode()
        return base64.b64decode(self.call(urls=urls, format=kind, topic=topic, record=record, descriptors=descriptors,
                                          **texts(kind)))

    def read(self, urls, kind, topic, value):
        return self.call(urls=urls, format=kind, topic=topic, bytes=base64.b64encode(value).decode())


class Python:
    @staticmethod
    def order_type():
        build()
        return importlib.import_module("order_pb2").Order

    def write(self, urls, kind, topic, record, headers=None, **conf):
        client, given = SchemaRegistryClient({"url": ",".join(urls)}), texts(kind)
        context = SerializationContext(topic, MessageField.VALUE, headers)
        if kind == "PROTOBUF":
            message = json_format.ParseDict(record, self.order_type()())
            return ProtobufSerializer(self.order_type(), client, conf)(message, context)
        client.register_schema(given["reference"], Schema(given["address"], kind))
        schema = Schema(given["order"], kind, [SchemaReference(given["reference"], given["reference"], 1)])
        if kind == "AVRO":
            return AvroSerializer(client, schema, conf=conf)(record, context)
        return JSONSerializer(schema, client, conf=conf)(record, context)

    def read(self, urls, kind, topic, value, headers=None):
        client = SchemaRegistryClient({"url": ",".join(urls)})
        context = SerializationContext(topic, MessageField.VALUE, headers)
        if kind == "PROTOBUF":
            return json_format.MessageToDict(ProtobufDeserializer(self.order_type(), {}, client)(value, context))
        if kind == "AVRO":
            return AvroDeserializer(client)(value, context)
        return JSONDeserializer(None, schema_registry_client=client)(value, context)


def start(cluster):
    return {"python": Python(), **{name: Process(cluster, command) for name, command in build().items()}}
