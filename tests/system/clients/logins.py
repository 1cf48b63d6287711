#!/usr/bin/env python3
"""Other people's clients log in to a closed cluster with every mechanism, and are refused where they
must be.

    tests/clients/security.py [--ottla target/release/ottla]"""

import argparse
import json
import os
import subprocess
import time
from pathlib import Path

import run
from harness import fail, running_cluster

HERE = Path(__file__).resolve().parent
TOPIC = "login"
PASSWORD = "correct horse battery staple"
ISSUER = "https://id.example.com"
MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", None]
LOGIN_SECONDS_MAX = 90


def commands(folder):
    """The programs that log in."""
    python = run.install_python(folder)
    run.js_client(folder)
    (folder / "js" / "login.js").write_text((HERE / "js" / "login.js").read_text())
    [go] = run.go_client(folder)
    classpath = run.peers.kafka(folder / "kafka")
    classes = folder / "java"
    subprocess.run(["javac", "-cp", classpath, "-d", classes, HERE / "java" / "Login.java"],
                   check=True)
    java = ["java", "-Xmx256m", "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="
            f"{(folder / 'token').as_uri()}", "-cp", f"{classes}:{classpath}", "Login"]
    return {
        "librdkafka": [python, HERE / "python" / "login.py", "librdkafka"],
        "kafka-python": [python, HERE / "python" / "login.py", "kafka-python"],
        "kafkajs": ["node", folder / "js" / "login.js"],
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
    def __init__(self, cluster, folder):
        self.cluster, self.folder, self.commands = cluster, folder, commands(folder)
        self.bootstrap = cluster.bootstrap

    def log_in(self, client, login):
        """The errors of a client that logs in; `None` if it could write and read."""
        (self.folder / "login.properties").write_text(properties(login, self.folder))
        command = [*map(str, self.commands[client]), self.bootstrap, TOPIC]
        environment = os.environ | {"LOGIN": json.dumps(login)}
        try:
            done = subprocess.run(command, capture_output=True, text=True, env=environment,
                                  timeout=LOGIN_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            fail(f"{client} was neither served nor refused within {LOGIN_SECONDS_MAX} s")
        return None if done.returncode == 0 else (done.stdout + done.stderr)[-3000:]

    def serves(self, client, login):
        began = time.monotonic()
        error = self.log_in(client, login)
        what = login.get("mechanism") or "a certificate"
        if error:
            fail(f"{client} cannot log in with {what}: {error}")
        print(f"{client}: {what} in {time.monotonic() - began:.1f} s", flush=True)

    def refuses(self, client, login, why):
        if self.log_in(client, login) is None:
            fail(f"{client} was served with {why}")
        print(f"{client}: {why} is refused", flush=True)


def accept_tokens(cluster, keys):
    section = (f'\n[security.tokens]\nkeys = "{keys}"\nissuer = "{ISSUER}"\n'
               'audiences = ["ottla"]\n')
    for node in cluster.nodes:
        config = Path(node["config"])
        config.write_text(config.read_text() + section)
        cluster.stop_node(node["id"])
        cluster.restart(node)
        cluster.healthy()


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--ottla", default=run.ROOT / "target" / "release" / "ottla")
    options = parser.parse_args()
    folder = Path(os.environ.get("CARGO_TARGET_DIR", run.ROOT / "target")) / "clients"
    folder.mkdir(parents=True, exist_ok=True)
    with running_cluster(options.ottla, "ottla-security-", "--nodes", "3", "--secure") as cluster:
        logins = Logins(cluster, folder)
        tokens = [folder / "python" / "bin" / "python", HERE / "python" / "token_of.py"]
        keys = cluster.data_dir / "keys.json"
        subprocess.run([*tokens, "keys", keys], check=True)

        def token(**claims):
            claims = {"iss": ISSUER, "aud": "ottla", "sub": "ann"} | claims
            signed = [*tokens, "token", keys, json.dumps(claims)]
            return subprocess.run(signed, check=True, capture_output=True, text=True).stdout.strip()

        accept_tokens(cluster, keys)
        password = cluster.data_dir / "password"
        password.write_text(PASSWORD)
        cluster.run("user", "add", "ann", "--password-file", str(password))
        cluster.run("topic", "create", TOPIC)
        for operation in ("read", "write"):
            cluster.run("acl", "add", "--allow", "User:ann", "--operation", operation, "--topic",
                        TOPIC)
        # librdkafka looks for a coordinator, although it assigns partitions itself.
        cluster.run("acl", "add", "--allow", "User:ann", "--operation", "read", "--group", "unused")
        certs = cluster.data_dir / "certs"
        cluster.local("certs", "user", certs, "ann")
        cluster.local("certs", "user", certs, "eve")
        cluster.local("certs", "init", cluster.data_dir / "foreign")
        cluster.local("certs", "user", cluster.data_dir / "foreign", "ann")

        known = {"ca": str(certs / "ca.crt"), "user": "ann", "password": PASSWORD,
                 "token": token()}

        def certificate(folder):
            return {"ca": known["ca"], "certificate": str(folder / "client.crt"),
                    "key": str(folder / "client.key")}

        for client in logins.commands:
            for mechanism in MECHANISMS:
                login = known | {"mechanism": mechanism} if mechanism else certificate(certs / "ann")
                logins.serves(client, login)
        for client in logins.commands:
            wrong = known | {"mechanism": "SCRAM-SHA-256", "password": "wrong"}
            logins.refuses(client, wrong, "a wrong password")
        refused = [
            (known | {"mechanism": "PLAIN", "password": "wrong"}, "a wrong password in plain text"),
            (known | {"mechanism": "PLAIN", "user": "nobody"}, "an unknown user"),
            (certificate(certs / "eve"), "the certificate of a user without rights"),
            (certificate(cluster.data_dir / "foreign" / "ann"), "a foreign certificate"),
            ({"ca": known["ca"]}, "no proof at all"),
        ]
        for claims, why in [({"alg": "none"}, "a token without signature"),
                            ({"aud": "other"}, "a token for another audience"),
                            ({"iss": "https://evil.example.com"}, "a token of another issuer"),
                            ({"exp": int(time.time()) - 60}, "an expired token")]:
            login = known | {"mechanism": "OAUTHBEARER", "token": token(**claims)}
            refused.append((login, why))
        for login, why in refused:
            logins.refuses("librdkafka", login, why)
    print("security: ok")


if __name__ == "__main__":
    main()
