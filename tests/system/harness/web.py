"""Single HTTP requests to a node, and its metrics."""

import contextlib
import http.client

from .base import fail


def request(address, path, body=None, *, headers=None, tls=None):
    """The status and the text of the response to a GET, or with a body to a POST."""
    connection = (http.client.HTTPSConnection(address, timeout=60, context=tls) if tls
                  else http.client.HTTPConnection(address, timeout=60))
    with contextlib.closing(connection):
        connection.request("GET" if body is None else "POST", path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read().decode()


def metric(address, name, *, headers=None, tls=None, **labels):
    """The sum of a metric's samples that have these labels."""
    status, page = request(address, "/metrics", headers=headers, tls=tls)
    if status != 200:
        fail(f"/metrics of {address}: {status} {page}")
    samples = [line for line in page.splitlines() if line.startswith((f"{name} ", f"{name}{{"))]
    return sum(float(sample.split()[-1]) for sample in samples
               if all(f'{label}="{value}"' in sample for label, value in labels.items()))
