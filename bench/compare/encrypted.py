"""Both systems with TLS for clients and between nodes, from the same certificates."""

import subprocess
from pathlib import Path
from typing import Any

from systems import NODES, Kafka, Node, Ottla


class OttlaTls(Ottla):
    """Its clients authenticate with certificates (mTLS)."""

    name = "ottla-tls"
    label = "Ottla, TLS"

    def __init__(self, folder: Path, base_port: int, tools: dict[str, Any], nodes: int = NODES) -> None:
        self.certs = tools["certs"]
        super().__init__(folder, base_port, tools, nodes)

    def configure(self, node: Node) -> None:
        super().configure(node)
        own = self.certs / f"node-{node.number}"
        with open(node.folder / "ottla.toml", "a") as config:
            config.write(f'[security]\ncertificate = "{own}/node.crt"\nkey = "{own}/node.key"\n'
                         f'authorities = "{own}/ca.crt"\n')

    def environment(self) -> dict[str, str]:
        return {**super().environment(),
                "OTTLA_CLIENT_CONFIG": str(self.certs / "admin" / "client.toml")}


class KafkaTls(Kafka):
    """All listeners encrypt, with the same certificates."""

    name = "kafka-tls"
    label = "Kafka, TLS"

    def __init__(self, folder: Path, base_port: int, tools: dict[str, Any], nodes: int = NODES) -> None:
        self.certs = tools["certs"]
        trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.certs / "ca.crt"}
        self.client_settings = {"security.protocol": "SSL", **trust}
        super().__init__(folder, base_port, tools, nodes)

    def configure(self, node: Node) -> None:
        super().configure(node)
        own = self.certs / f"node-{node.number}"
        store = node.folder / "keystore.pem"
        store.write_text((own / "node.key").read_text() + (own / "node.crt").read_text())
        path = node.folder / "server.properties"
        text = path.read_text().replace("PLAINTEXT:PLAINTEXT", "PLAINTEXT:SSL")
        settings = {**self.client_settings, "inter.broker.listener.name": "PLAINTEXT",
                    "ssl.client.auth": "required", "ssl.keystore.type": "PEM",
                    "ssl.keystore.location": store}
        del settings["security.protocol"]
        text = text.replace("CONTROLLER:PLAINTEXT", "CONTROLLER:SSL")
        path.write_text(text + "".join(f"{key}={value}\n" for key, value in settings.items()))


def certificates(ottla: str, folder: Path, nodes: int) -> Path:
    """A CA, a certificate for each node, and one for the load."""
    if not folder.exists():
        def certs(*arguments: str | Path) -> None:
            subprocess.run([ottla, "certs", *arguments], check=True, stdout=subprocess.DEVNULL)

        certs("init", folder)
        for number in range(1, nodes + 1):
            certs("node", folder, "--id", str(number), "--host", "127.0.0.1")
        certs("user", folder, "admin", "--bootstrap", "127.0.0.1:9092")
    return folder
