"""Share groups: how fast 50 workers drain a backlog from Ottla and from Apache Kafka, and what that costs the
servers. Then Ottla's memory with a backlog and with a tenth of it. Each cluster has three nodes and three replicas.

    bench/run share [--ottla target/release/ottla] [--quick]

Takes about ten minutes. Needs Java 25 with Maven, Go, and 5 GiB of free space."""

import argparse
import select
import statistics
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import idle
import machine
import peers
import systems

HERE = Path(__file__).resolve().parent
TARGET = HERE.parent.parent / "target"
LOAD = TARGET / "shareload"

PARTITIONS = 10
SHAPES = {
    "polls of 500": ["-poll-records=500"],
    "polls of 100, record_limit, commitSync": ["-poll-records=100", "-record-limit", "-commit-sync"],
    "polls of 10, record_limit": ["-poll-records=10", "-record-limit"],
}
# Lets a group form quickly. Its members have the default interval while they are measured.
QUICK_JOIN = "group.share.min.heartbeat.interval.ms=500"
# A JVM is warm when its JIT compiler takes less than this share of its CPU time.
COMPILING = 0.1


class Kafka(systems.Kafka):  # type: ignore[misc]
    def configure(self, node: systems.Node) -> None:
        super().configure(node)
        with (node.folder / "server.properties").open("a") as file:
            print(QUICK_JOIN, file=file)


class Ottla(systems.Ottla):  # type: ignore[misc]
    def start(self) -> None:
        super().start()
        self.call(self.program, "cluster", "alter", "--config", QUICK_JOIN, "--bootstrap", self.bootstrap)

    def restart(self) -> None:
        for node in self.nodes:
            node.process.terminate()
        for node in self.nodes:
            node.process.wait()
        self.start()


@dataclass(frozen=True)
class Turn:
    jobs_per_second: float
    # CPU seconds for a million jobs.
    servers_cpu: float
    client_cpu: float
    # The JIT compiler's share of the servers' CPU time.
    compiling: float
    # The peak of the largest node.
    resident_mib: float


def load(system: systems.System, backlog: int, *flags: str) -> list[str]:
    return [str(LOAD), f"-bootstrap={system.bootstrap}", "-topic=jobs", f"-partitions={PARTITIONS}",
            f"-backlog={backlog}", *flags]


def drain(system: systems.System, backlog: int, shape: str, seconds: float) -> Turn:
    """A new group works on the backlog. The time in which it forms does not count."""
    with subprocess.Popen(load(system, backlog, *SHAPES[shape], f"-seconds={seconds}"), stdout=subprocess.PIPE,
                          bufsize=0) as client:
        def cpu_seconds() -> list[float]:
            compiling = sum(it for node in system.nodes for thread, it in machine.thread_seconds(node.pid).items()
                            if "Compiler" in thread)
            return [system.cpu_seconds(), machine.cpu_seconds(client.pid), compiling]

        assert client.stdout
        client.stdout.readline()
        before, resident = cpu_seconds(), system.resident_mib()
        while not select.select([client.stdout], [], [], 0.1)[0]:
            resident = max(resident, system.resident_mib())
        servers, own, compiling = (now - then for now, then in zip(cpu_seconds(), before, strict=True))
        result = client.stdout.read()
    if client.returncode != 0:
        sys.exit(f"the workers of {system.label} ended with {client.returncode}")
    jobs, elapsed = map(float, result.split())
    turn = Turn(jobs / elapsed, servers * 1e6 / jobs, own * 1e6 / jobs, compiling / servers, resident)
    print(f"{shape}, {system.label}: {turn.jobs_per_second:,.0f} jobs/s, {turn.servers_cpu:.2f} CPU s per million, "
          f"{turn.compiling:.0%} compiling", file=sys.stderr)
    return turn


def compare(options: argparse.Namespace, tools: dict[str, Any]) -> None:
    with Kafka(options.data, options.port, tools) as kafka, Ottla(options.data, options.port + 10, tools) as ottla:
        both = [kafka, ottla]
        for system in both:
            system.call(*load(system, options.backlog, "-fill"))
        # Small polls first: their many requests warm the JVM up soonest.
        for shape in reversed(SHAPES):
            if not any(drain(kafka, options.backlog, shape, 3 * options.seconds).compiling < COMPILING
                       for _ in range(options.warm_ups)):
                print(f"{shape}: Kafka may not be warm after {options.warm_ups} turns", file=sys.stderr)
        turns: dict[tuple[str, str], list[Turn]] = {(shape, it.label): [] for shape in SHAPES for it in both}
        for number in range(options.rounds):
            for shape in SHAPES:
                # Every other round runs backwards, so that no system always follows the other.
                for system in both[::-1] if number % 2 else both:
                    if not options.quick:
                        idle.wait()
                    turns[shape, system.label].append(drain(system, options.backlog, shape, options.seconds))

    def median(shape: str, label: str, field: str) -> float:
        return float(statistics.median(getattr(it, field) for it in turns[shape, label]))

    print(f"{machine.description()}\n\n| shape | system | jobs/s | range | servers' CPU s per million | client's "
          f"| compiling |\n{'|---' * 7}|")
    for (shape, label), done in turns.items():
        rates = [it.jobs_per_second for it in done]
        print(f"| {shape} | {label} | {statistics.median(rates):,.0f} | {min(rates):,.0f} to {max(rates):,.0f} "
              f"| {median(shape, label, 'servers_cpu'):.2f} | {median(shape, label, 'client_cpu'):.2f} "
              f"| {median(shape, label, 'compiling'):.0%} |")
    print()
    for shape in SHAPES:
        rate, cpu = (median(shape, Ottla.label, it) / median(shape, Kafka.label, it)
                     for it in ("jobs_per_second", "servers_cpu"))
        print(f"{shape}: Ottla has {rate:.2f} times Kafka's rate, at {cpu:.2f} times its CPU for a job", flush=True)


def memory(options: argparse.Namespace, tools: dict[str, Any]) -> None:
    for backlog in options.backlog // 10, options.backlog:
        with Ottla(options.data, options.port + 10, tools) as system:
            system.call(*load(system, backlog, "-fill"))
            # Empties the caches that the producer has filled.
            system.restart()
            turn = drain(system, backlog, next(iter(SHAPES)), systems.PATIENCE)
        print(f"Ottla's largest node while {backlog:,} jobs are drained: {turn.resident_mib:.0f} MiB", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ottla", type=Path, default=TARGET / "release" / "ottla")
    parser.add_argument("--data", type=Path, default=TARGET / "compare", help="where the nodes store")
    parser.add_argument("--port", type=int, default=24_300, help="the first of 16 ports")
    parser.add_argument("--backlog", type=int, default=5_000_000, help="jobs of 100 bytes")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3, help="the length of a turn")
    parser.add_argument("--warm-ups", type=int, default=40, help="the most turns of a shape that warm Kafka up")
    parser.add_argument("--quick", action="store_true", help="only try it out: a small backlog and a cold JVM")
    if parser.parse_args().quick:
        parser.set_defaults(backlog=200_000, rounds=1, warm_ups=0)
    options = parser.parse_args()
    options.data = options.data.resolve()
    options.data.mkdir(parents=True, exist_ok=True)
    peers.run("go", "build", "-o", LOAD, ".", cwd=HERE / "shareload")
    tools = {"ottla": str(options.ottla.resolve()), "kafka": f"{peers.server_jars(TARGET)}/*"}
    compare(options, tools)
    memory(options, tools)


main()
