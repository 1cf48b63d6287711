"""The forms of the console, and records with a schema."""

import json
from html.parser import HTMLParser
from urllib.parse import urlencode

from harness.registry import Registry
from harness.web import request

ORDER = {"type": "record", "name": "Order", "fields": [{"name": "number", "type": "int"}]}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


class PostedFields(HTMLParser):
    """The fields of a page's forms that post, as a browser sends them if nobody touches them."""

    def __init__(self, page):
        super().__init__()
        self.fields = {}
        self.is_in_form = False
        self.select = None
        self.feed(page)

    def handle_starttag(self, tag, attrs):
        attributes = dict(attrs)
        value = attributes.get("value") or ""
        if tag == "form":
            self.is_in_form = (attributes.get("method") or "").lower() == "post"
        elif not self.is_in_form:
            return
        elif tag == "select":
            self.select = attributes.get("name")
        elif tag == "option" and (self.select not in self.fields or "selected" in attributes):
            self.fields[self.select] = value
        elif tag == "input" and "name" in attributes:
            if "checked" in attributes:
                self.fields[attributes["name"]] = value or "on"
            elif attributes.get("type") not in ("checkbox", "radio"):
                self.fields[attributes["name"]] = value


def decoded_records(cluster, topic):
    lines = cluster.run("consume", topic, "--from-beginning", "--until-end", "--decode").splitlines()
    return [json.loads(line) for line in lines]


def test_forms_of_the_console_work_behind_a_proxy_in_console_hosts(shared, name):
    """By default nginx sends the address of its upstream as Host, so only Origin has the name of the proxy."""
    browser = FORM | {"Origin": "https://kafka.example.com", "Sec-Fetch-Site": "same-origin"}
    status, page = request(shared.bootstrap, "/topics", urlencode({"name": name}), headers=browser)
    assert status < 400, page
    assert name in shared.topics()


def test_the_console_produces_with_the_schema_of_the_topic(shared, clients, name):
    """It shows the records of such a topic as JSON, so people type JSON into its form."""
    Registry(shared.bootstrap).register(f"{name}-value", ORDER)
    topic = clients.create_topic(name, config={"value.schema.validation": "payload"})
    path = f"/topics/{topic}/messages"
    _, page = request(shared.bootstrap, path)
    fields = PostedFields(page).fields | {"value": '{"number": 1}'}
    status, page = request(shared.bootstrap, path, urlencode(fields), headers=FORM)
    assert status < 400, page
    assert decoded_records(shared, topic) == [{"number": 1}]


def test_produce_with_a_subject_passes_over_blank_lines(shared, topic):
    """Files of JSON lines often end with one. A failure at the end invites a second run, which writes all twice."""
    Registry(shared.bootstrap).register(f"{topic}-value", ORDER)
    shared.produce(topic, ['{"number": 1}', "", '{"number": 2}', ""], "--subject", f"{topic}-value")
    assert decoded_records(shared, topic) == [{"number": 1}, {"number": 2}]
