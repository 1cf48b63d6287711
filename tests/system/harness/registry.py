"""The REST API of the schema registry."""

import http.client
import json
import ssl

from .base import fail
from .cluster import find_partitions

TOPIC = "__schema_registry"


class Registry:
    """One connection to a broker."""

    def __init__(self, address, ca=None, **headers):
        self.headers = {"Content-Type": "application/vnd.schemaregistry.v1+json", **headers}
        self.connection = (http.client.HTTPSConnection(address, timeout=30, context=ssl.create_default_context(cafile=ca))
                           if ca else http.client.HTTPConnection(address, timeout=30))

    def attempt(self, method, path, body=None):
        """The status and the JSON of the response."""
        try:
            self.connection.request(method, path, body if body is None else json.dumps(body).encode(), self.headers)
            response = self.connection.getresponse()
            return response.status, json.loads(response.read())
        except (OSError, http.client.HTTPException):
            self.connection.close()
            raise

    def call(self, method, path, body=None):
        status, body = self.attempt(method, path, body)
        return body if status == 200 else fail(f"{method} {path}: {status} {body}")

    def get(self, path):
        return self.call("GET", path)

    def refusal(self, method, path, body=None):
        """The error code."""
        status, body = self.attempt(method, path, body)
        if status == 200 or not str(body["error_code"]).startswith(str(status)) or not body["message"]:
            fail(f"{method} {path}: {status} {body}")
        return body["error_code"]

    def register(self, subject, schema, **more):
        """The id."""
        text = schema if isinstance(schema, str) else json.dumps(schema)
        return self.call("POST", f"/subjects/{subject}/versions", {"schema": text, **more})["id"]


def numbered(number):
    """Avro schemas that are all compatible with each other."""
    return {"type": "record", "name": "R", "doc": str(number), "fields": [{"name": "n", "type": "int"}]}


def replicas_of_registry(cluster):
    (partition,) = find_partitions(json.loads(cluster.run("topic", "describe", TOPIC, "-o", "json")))
    return partition["replicas"]
