"""Runs the same clients against Ottla, Apache Kafka and the floor on this machine, in turns, and prints a table.

    bench/run compare [--data /dev/shm/compare] [--rows large,read] [--rounds 3] [--seconds 20]

Needs `cargo build --release -p ottla-cli`, Java 25 with Maven, Go, and about 20 GiB of free space."""

import argparse
import contextlib
import dataclasses
import json
import sys
from pathlib import Path
from typing import Any

import encrypted
import floors
import idle
import machine
import peers
import report
from rows import ON_REQUEST, ROWS, SYSTEMS, Bench, Run, Turn, floor_turns, turns
from systems import NODES, Kafka, Ottla

ROOT = Path(__file__).resolve().parents[2]
PLAIN = {"kafka": Kafka, "ottla": Ottla}
TLS = {"kafka": encrypted.KafkaTls, "ottla": encrypted.OttlaTls}
# A JVM is warm when a turn is less than this much better than the best before it, and its JIT
# compiler took less than this share of its CPU time.
IMPROVEMENT = 1.05
COMPILING = 0.1


def parse() -> argparse.Namespace:
    def names(text: str) -> list[str]:
        return text.split(",")

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ottla", type=Path, default=ROOT / "target" / "release" / "ottla")
    parser.add_argument("--data", type=Path, default=ROOT / "target" / "compare",
                        help="where the nodes store; on tmpfs, the CPUs are the limit")
    parser.add_argument("--rows", type=names, default=[name for name in ROWS if name not in ON_REQUEST],
                        help=", ".join(ROWS))
    parser.add_argument("--systems", type=names, default=list(SYSTEMS), help=", ".join(SYSTEMS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=20, help="the length of a turn")
    parser.add_argument("--warm-ups", type=int, default=20, help="the most turns of a row that warm Kafka up")
    parser.add_argument("--cores", type=int, help="node.cores of Ottla's nodes")
    parser.add_argument("--profile", action="store_true", help="add a turn of Ottla under perf to each row")
    parser.add_argument("--json", type=Path, help="a file for the figures of every turn")
    options = parser.parse_args()
    for name in {*options.rows, *options.systems} - {*ROWS, *SYSTEMS}:
        parser.error(f"unknown row or system '{name}'")
    if "kafka-flush" in options.systems and "kafka" not in options.systems:
        parser.error("kafka-flush runs on the warm cluster of kafka; name both")
    return options


def warm_up(name: str, run: Run, options: argparse.Namespace) -> None:
    unit, best = ROWS[name].unit, 0.0
    for _ in range(options.warm_ups):
        turn = run(options.seconds, False)
        compiling = sum(share for thread, share in turn.threads.items() if "Compiler" in thread)
        print(f"{name}, kafka warms up: {turn.value:.1f} {unit}, {compiling:.0%} compiling", file=sys.stderr)
        score = 1 / turn.value if unit == "ms" else turn.value
        if score < best * IMPROVEMENT and compiling < COMPILING:
            return
        best = max(best, score)
    print(f"{name}: Kafka may not be warm after {options.warm_ups} turns", file=sys.stderr)


def measure(name: str, benches: dict[str, Bench], tools: dict[str, Any],
            options: argparse.Namespace) -> report.Result:
    row = ROWS[name]
    idle.wait()
    disk = machine.write_speed(options.data)
    with contextlib.ExitStack() as stack:
        run = {system: stack.enter_context(turns(row, benches[system])) if system in benches
               else floor_turns(row, options.data.resolve(), tools["floor"], tools["franzload"])
               for system in options.systems if name in SYSTEMS[system]}
        if "kafka" in run:
            warm_up(name, run["kafka"], options)
        done: dict[str, list[Turn]] = {system: [] for system in run}
        for number in range(options.rounds):
            # Every other round runs backwards, so that no system always follows the other.
            for system in list(run)[::-1] if number % 2 else run:
                turn = run[system](options.seconds, False)
                done[system].append(turn)
                print(f"{name}, {system}: {turn.value:.1f} {row.unit}, {turn.cpu_us_per_record:.2f} µs",
                      file=sys.stderr)
        profile = run["ottla"](options.seconds, True).profile if options.profile and "ottla" in run else {}
        return report.Result(row, disk, done, profile)


def main() -> None:
    options = parse()
    data, downloads = options.data.resolve(), ROOT / "target"
    data.mkdir(parents=True, exist_ok=True)
    needs_java = "kafka" in options.systems or any(name.startswith("java") for name in options.rows)
    tools: dict[str, Any] = {"ottla": str(options.ottla.resolve()), "cores": options.cores,
                             "kafka": f"{peers.server_jars(downloads)}/*" if needs_java else ""}
    franzload = tools["franzload"] = peers.franzload(downloads)
    if "floor" in options.systems:
        tools["floor"] = floors.build(downloads)
    results: list[report.Result] = []
    for kinds in (PLAIN, TLS):
        names = [name for name in options.rows if ROWS[name].tls == (kinds is TLS)]
        if not names:
            continue
        user = None
        if kinds is TLS:
            tools["certs"] = encrypted.certificates(tools["ottla"], data / "certs", NODES)
            user = tools["certs"] / "admin"
        with contextlib.ExitStack() as stack:
            benches = {system: Bench(stack.enter_context(kinds[system](data, 24_000 + 100 * number, tools)),
                                     franzload, tools["kafka"], user)
                       for number, system in enumerate(options.systems) if system in kinds}
            if "kafka" in benches:
                benches["kafka-flush"] = dataclasses.replace(benches["kafka"], flushes=True)
            for name in names:
                results.append(measure(name, benches, tools, options))
                print(report.table(results[-1:]), file=sys.stderr)
    print(f"{machine.description()}\n\n{report.table(results)}")
    if options.json:
        options.json.write_text(json.dumps({
            it.row.label: {system: [dataclasses.asdict(turn) for turn in done] for system, done in it.turns.items()}
            for it in results}))


main()
