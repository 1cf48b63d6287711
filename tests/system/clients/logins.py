"""How other people's clients log in."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

from harness import fail
from harness.java import QUICK_JVM, compile_client

from clients import scenarios

HERE = Path(__file__).resolve().parent
TOPIC = "login"
PASSWORD = "correct horse battery staple"
LOGIN_SECONDS_MAX = 150
# The clients' own timeouts. A refused client may wait for all of its timeout. A served one must not
# reach it on a busy machine, where a JVM takes half a minute to connect.
REFUSED_TIMEOUT = 15
SERVED_TIMEOUT = 60


def commands(folder):
    """The programs that log in. Java's finds its credentials in the folder."""
    python = sys.executable
    scenarios.install("kafkajs")
    (scenarios.FOLDER / "js" / "login.js").write_text((HERE / "js" / "login.js").read_text())
    [go] = scenarios.install("sarama")
    classpath = compile_client(HERE / "java" / "Login.java")
    java = ["java", *QUICK_JVM, "-Xmx256m", "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="
            f"{(folder / 'token').as_uri()}", "-cp", classpath, "Login"]
    return {
        "librdkafka": [python, HERE / "python" / "login.py", "librdkafka"],
        "kafka-python": [python, HERE / "python" / "login.py", "kafka-python"],
        "kafkajs": ["node", scenarios.FOLDER / "js" / "login.js"],
        "sarama": [go, "login"],
        "java": [*java, folder / "login.properties"],
    }


def properties(login, folder):
    """What Apache's client is told of a login."""
    mechanism = login.get("mechanism")
    lines = {"security.protocol": "SASL_SSL" if mechanism else "SSL",
             "ssl.truststore.type": "PEM", "ssl.truststore.location": login["ca"]}
    if login.get("certificate"):
        both = folder / "login.pem"
        texts = [Path(login[part]).read_text() for part in ("key", "certificate")]
        both.write_text("".join(texts))
        lines |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": both}
    module = "org.apache.kafka.common.security."
    if mechanism == "OAUTHBEARER":
        (folder / "token").write_text(login["token"])
        module += "oauthbearer.OAuthBearerLoginModule"
        handler = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"
        lines |= {"sasl.jaas.config": f"{module} required;",
                  "sasl.login.callback.handler.class": handler,
                  "sasl.oauthbearer.token.endpoint.url": (folder / "token").as_uri()}
    elif mechanism:
        module += "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
        user, password = login["user"], login["password"]
        lines["sasl.jaas.config"] = f'{module} required username="{user}" password="{password}";'
    if mechanism:
        lines["sasl.mechanism"] = mechanism
    return "".join(f"{name}={value}\n" for name, value in lines.items())


def log_in_as_admin(cluster):
    """Clients that are started from now on use SASL_SSL, as the cluster's super user."""
    folder = cluster.data_dir
    (folder / "password").write_text(PASSWORD)
    cluster.run("user", "add", "admin", "--password-file", str(folder / "password"))
    login = {"ca": str(folder / "certs" / "ca.crt"), "mechanism": "SCRAM-SHA-256", "user": "admin",
             "password": PASSWORD}
    (folder / "login.properties").write_text(properties(login, folder))
    os.environ.update(LOGIN=json.dumps(login), LOGIN_PROPERTIES=str(folder / "login.properties"))


class Logins:
    def __init__(self, cluster):
        self.folder, self.commands = cluster.data_dir, commands(cluster.data_dir)
        self.bootstrap = cluster.bootstrap

    def log_in(self, client, login, timeout):
        """The errors of a client that logs in; `None` if it could write and read."""
        (self.folder / "login.properties").write_text(properties(login, self.folder))
        command = [*map(str, self.commands[client]), self.bootstrap, TOPIC]
        environment = os.environ | {"LOGIN": json.dumps(login), "LOGIN_TIMEOUT": str(timeout)}
        try:
            done = subprocess.run(command, capture_output=True, text=True, env=environment,
                                  timeout=LOGIN_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            fail(f"{client} was neither served nor refused within {LOGIN_SECONDS_MAX} s")
        return None if done.returncode == 0 else (done.stdout + done.stderr)[-3000:]

    def serves(self, client, login):
        began = time.monotonic()
        error = self.log_in(client, login, SERVED_TIMEOUT)
        what = login.get("mechanism") or "a certificate"
        if error:
            fail(f"{client} cannot log in with {what}: {error}")
        print(f"{client}: {what} in {time.monotonic() - began:.1f} s", flush=True)

    def refuses(self, client, login, why):
        if self.log_in(client, login, REFUSED_TIMEOUT) is None:
            fail(f"{client} was served with {why}")
        print(f"{client}: {why} is refused", flush=True)
