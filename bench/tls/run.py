"""What encryption costs: Ottla and Apache Kafka, each with TLS for clients and between nodes, and
without, in turn in one run. The systems and the load are those of bench/compare.

    bench/run tls [--ottla target/release/ottla] [--rounds 3] [--seconds 12]"""

import argparse
import statistics
import subprocess
from pathlib import Path

import machine
import peers
from systems import NODES, Kafka, Node, Ottla

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent

RECORD_BYTES = 1024
PARTITIONS = 12


class OttlaTls(Ottla):
    """A closed cluster. Its clients show certificates."""

    name = "ottla-tls"
    label = "Ottla, TLS"

    def __init__(self, folder: Path, base_port: int, tools: dict, nodes: int = NODES) -> None:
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

    def __init__(self, folder: Path, base_port: int, tools: dict, nodes: int = NODES) -> None:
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
                    "ssl.keystore.type": "PEM", "ssl.keystore.location": store}
        del settings["security.protocol"]
        text = text.replace("CONTROLLER:PLAINTEXT", "CONTROLLER:SSL")
        path.write_text(text + "".join(f"{key}={value}\n" for key, value in settings.items()))


def certificates(ottla: str, folder: Path) -> Path:
    """An authority, a certificate for each node, and one for the load."""
    if not folder.exists():
        def certs(*arguments: str | Path) -> None:
            subprocess.run([ottla, "certs", *arguments], check=True, stdout=subprocess.DEVNULL)

        certs("init", folder)
        for number in range(1, NODES + 1):
            certs("node", folder, "--id", str(number), "--host", "127.0.0.1")
        certs("user", folder, "admin", "--bootstrap", "127.0.0.1:9092")
    return folder


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ottla", type=Path, default=ROOT / "target" / "release" / "ottla")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=12)
    options = parser.parse_args()
    data = ROOT / "target" / "compare"
    data.mkdir(parents=True, exist_ok=True)
    ottla = str(options.ottla.resolve())
    tools = {"ottla": ottla, "kafka": peers.kafka(data / "peers" / "kafka"),
             "certs": certificates(ottla, data / "certs")}
    systems = [Ottla, OttlaTls, Kafka, KafkaTls]
    rates: dict[type, list[float]] = {kind: [] for kind in systems}
    for number in range(options.rounds):
        # Every other round runs backwards, so that no system always follows the same one.
        for kind in systems[::-1] if number % 2 else systems:
            machine.fill_page_cache(data)
            with kind(data, 24_100, tools) as system:
                system.create_topic("tls", PARTITIONS)
                system.produce("tls", RECORD_BYTES, duration=system.warm_seconds)
                done = system.produce("tls", RECORD_BYTES, duration=options.seconds, warmup=2)
            rates[kind].append(done["acknowledged"]["mb_per_second"])
            print(f"{kind.label}: {rates[kind][-1]:.1f} MB/s", flush=True)
    median = {kind: statistics.median(rates[kind]) for kind in systems}
    for kind in systems:
        print(f"{kind.label}: {median[kind]:.0f} MB/s "
              f"({min(rates[kind]):.0f} to {max(rates[kind]):.0f})")
    print(f"with TLS, Ottla has {median[OttlaTls] / median[KafkaTls]:.1f} times Kafka's throughput")


main()
