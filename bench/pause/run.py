"""Measures the pause that Kafka's clients feel when the leader of their partition is killed with
kill -9: the longest time between two acknowledgements, from each kill until the next one.

    bench/run pause [--kills 20] [--ottla target/release/ottla] [CLIENT…]

The clients have their default settings, and all write small records to one partition at the same
time. Needs Java 25 or newer with Maven; the clients are downloaded on the first run."""

import argparse
import math
import subprocess
import time
from pathlib import Path

import peers
from harness import Cluster, fail, running_cluster

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent

TOPIC = "pause"
# How long a killed broker stays down, and how long all run before the next kill. librdkafka waits
# longer and longer before it connects to a broker again, and forgets that after ten seconds. Each
# kill is measured alone.
DOWN_SECONDS, CALM_SECONDS = 2.0, 10.0
# The clients give up later than this.
LAST_ANSWER_SECONDS = 300


def java(folder: Path) -> list[str]:
    class_path = peers.kafka(folder / "kafka")
    classes = folder / "pause"
    peers.run("javac", "-cp", class_path, "-d", classes, HERE / "Writer.java")
    return ["java", "-Xmx256m", "-cp", f"{classes}:{class_path}", "Writer"]


def librdkafka(folder: Path) -> list[str]:
    python = peers.python(folder / "librdkafka", "confluent-kafka", peers.CONFLUENT_KAFKA)
    return [str(python), str(HERE / "writer.py")]


CLIENTS = {"java": java, "librdkafka": librdkafka}


class Writer:
    """A client that writes until it is told to stop."""

    def __init__(self, name: str, command: list[str], cluster: Cluster):
        self.name = name
        self.path = cluster.data_dir / f"{name}.txt"
        with open(self.path, "w") as out, open(self.path.with_suffix(".log"), "w") as log:
            self.process = subprocess.Popen([*command, cluster.bootstrap, TOPIC],
                                            stdin=subprocess.PIPE, stdout=out, stderr=log)

    def has_begun(self) -> bool:
        if self.process.poll() is not None:
            fail(f"{self.name} ended; see {self.path.with_suffix('.log')}")
        return self.path.stat().st_size > 0

    def stop(self) -> list[float]:
        """The times of all acknowledgements, in seconds since 1970."""
        self.process.communicate(b"\n", timeout=LAST_ANSWER_SECONDS)
        lines = [line.split(maxsplit=1) for line in self.path.read_text().splitlines()]
        errors = [line[1] for line in lines if len(line) > 1]
        if errors:
            fail(f"{self.name}: {len(errors)} of {len(lines)} records failed: {errors[0]}")
        return sorted(int(line[0]) / 1000 for line in lines)


def kill_leader(cluster: Cluster) -> float:
    """Kills the leader, and starts it again. Returns the time of the kill."""
    leader = cluster.leading_broker(TOPIC)
    at = time.time()
    node = cluster.kill(leader)
    time.sleep(DOWN_SECONDS)
    cluster.restart_broker(node)
    cluster.healthy()
    time.sleep(CALM_SECONDS)
    return at


def pauses(acknowledged: list[float], kills: list[float]) -> list[tuple[float, float]]:
    """The longest pause of each kill, in seconds, and how long after the kill it ended. A pause
    that lasts until the next kill counts for both."""
    gaps = list(zip(acknowledged, acknowledged[1:]))
    return [max((min(end, until) - start, min(end, until) - at)
                for start, end in gaps if end > at and start < until)
            for at, until in zip(kills, [*kills[1:], math.inf])]


def percentile(values: list[float], percent: int) -> float:
    return sorted(values)[math.ceil(len(values) * percent / 100) - 1]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ottla", default=ROOT / "target" / "release" / "ottla")
    parser.add_argument("--kills", type=int, default=20)
    parser.add_argument("--data", type=Path, default=ROOT / "target" / "compare",
                        help="where the clients are installed")
    parser.add_argument("clients", nargs="*", choices=[*CLIENTS, []])
    options = parser.parse_args()
    fetched = options.data.resolve() / "peers"
    commands = {name: CLIENTS[name](fetched) for name in options.clients or CLIENTS}
    with running_cluster(options.ottla, "ottla-pause-") as cluster:
        cluster.run("topic", "create", TOPIC, "--partitions", "1")
        writers = [Writer(name, command, cluster) for name, command in commands.items()]
        try:
            while not all([writer.has_begun() for writer in writers]):
                time.sleep(0.1)
            time.sleep(CALM_SECONDS)
            kills = [kill_leader(cluster) for _ in range(options.kills)]
            found = {writer.name: pauses(writer.stop(), kills) for writer in writers}
        finally:
            for writer in writers:
                writer.process.kill()
    for name, each in found.items():
        told = ", ".join(f"{length * 1e3:.0f} (until {end * 1e3:.0f})" for length, end in each)
        print(f"{name}, each kill, in ms, and until when after it: {told}")
    print("\n| client | p50 | p99 | longest |\n|---|---|---|---|")
    for name, each in found.items():
        lengths = [length * 1e3 for length, _ in each]
        print(f"| {name} | {percentile(lengths, 50):.0f} ms | {percentile(lengths, 99):.0f} ms "
              f"| {max(lengths):.0f} ms |")


if __name__ == "__main__":
    main()
