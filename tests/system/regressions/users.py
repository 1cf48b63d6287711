"""Users with passwords. Each user's password is its name and `-secret`, as in `harness.nodes.jaas`."""

import base64
import ssl

from harness import Cluster
from harness.nodes import AUTHORIZER, jaas

from regressions.kafka import soon

JAAS_CONFIG = "listener.name.client.plain.sasl.jaas.config"
PLAIN_LOGINS = {"sasl.enabled.mechanisms": "PLAIN", JAAS_CONFIG: jaas("admin", accepts=["admin"])}
ADMIN_IS_SUPER_USER = AUTHORIZER | {"super.users": "User:admin"}


def password(user):
    return f"{user}-secret"


def require_logins(nodes, settings):
    """Gives clients of these nodes SASL/PLAIN without TLS."""
    nodes.protocols(client="SASL_PLAINTEXT")
    nodes.settings |= PLAIN_LOGINS | settings


def sasl(user, mechanism="PLAIN", protocol="SASL_PLAINTEXT"):
    """Settings of librdkafka."""
    return {"security.protocol": protocol, "sasl.mechanism": mechanism, "sasl.username": user,
            "sasl.password": password(user)}


def mutual_tls(certs, pem=None):
    """Settings of librdkafka for a directory of `ottla certs`. The user is `admin`, or that of a PEM file."""
    return {"security.protocol": "SSL", "ssl.ca.location": certs / "ca.crt",
            "ssl.certificate.location": pem or certs / "admin/client.crt",
            "ssl.key.location": pem or certs / "admin/client.key"}


def authorization(user):
    """The header for HTTP and gRPC."""
    return {"authorization": "Basic " + base64.b64encode(f"{user}:{password(user)}".encode()).decode()}


def log_in(connection, user, secret=None):
    """Returns the error code of SASL/PLAIN."""
    if (error := connection.call("SaslHandshake", 1, Mechanism="PLAIN")["ErrorCode"]) != "NONE":
        return error
    return connection.call("SaslAuthenticate", 0, AuthBytes=f"\0{user}\0{secret or password(user)}")["ErrorCode"]


def tls_context(certs, user=None):
    """Trusts the CA in a directory of `ottla certs`, and shows the certificate of a user."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(certs / "ca.crt")
    if user:
        context.load_cert_chain(certs / user / "client.crt", certs / user / "client.key")
    return context


class Session(Cluster):
    """The commands of a user who logs in with a password."""

    def __init__(self, ottla, directory, bootstrap, user, ca=None):
        super().__init__(ottla, directory)
        self.bootstrap = bootstrap
        self.client_config = directory / f"{user}.toml"
        (directory / f"{user}.password").write_text(password(user))
        trust = f'authorities = "{ca}"\n' if ca else ""
        self.client_config.write_text(f'user = "{user}"\npassword_file = "{user}.password"\n{trust}')

    def logs_in(self):
        return self.attempt("topic", "list").returncode == 0


def admin_of(node):
    return Session(node.nodes.ottla, node.nodes.directory, node.address, "admin")


def add_user(admin, user, *rules):
    """Each rule has options of `ottla acl add`. Returns the user's session, once the broker knows of both."""
    for rule in rules:
        admin.run("acl", "add", "--allow", f"User:{user}", *rule.split())
    # Last, because a broker applies changes in order.
    admin.run("user", "add", user, input=password(user))
    ca = admin.data_dir / "certs/ca.crt" if admin.dev else None
    session = Session(admin.ottla, admin.data_dir, admin.bootstrap, user, ca)
    soon(f"{user} logs in", session.logs_in)
    return session
