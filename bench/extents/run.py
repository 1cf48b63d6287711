"""What extents cost on one node: cold reads, and the garbage that is left a minute after half of the records are removed.

    bench/run extents [--megabytes 3000] [--partitions 12,1000]

Two topics get batches of at most 16 KiB at the same time, so they share all retained files. Each case runs with extents,
and with `log.extent_min_bytes = 0`. Needs `cargo build --release -p ottla-cli` and Go."""

import argparse
import itertools
import os
import statistics
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import idle
import machine
import peers
import report
from rows import KIB, Bench
from systems import Ottla

ROOT = Path(__file__).resolve().parents[2]
PORT = 24_500
GARBAGE_AFTER_SECONDS = 60
READS = 9
# A cold read takes a twelfth of the partitions, and at most this many.
PARTITIONS_READ_MAX = 32
REMOVALS = {"deletion": ["delete", "t-1"], "retention": ["alter", "t-1", "--config", "retention.ms=1"]}


def files(system: Ottla) -> list[Path]:
    return [it for it in (system.nodes[0].folder / "data/broker/log").rglob("*") if it.is_file()]


def cold_read(bench: Bench, partitions: int) -> float:
    """In MB/s."""
    idle.wait()
    machine.evict(files(bench.system))
    read = bench.franz("replay", "t", topics=2, partitions=min(max(partitions // 12, 1), PARTITIONS_READ_MAX))
    return float(read["records"] * KIB / 1e6 / read["seconds"])


def garbage(bench: Bench, removal: str) -> float:
    """The share of the used space that holds no values of records, in percent. It includes the journal."""
    system = bench.system
    system.call(system.program, "topic", *REMOVALS[removal], "--bootstrap", system.bootstrap)
    time.sleep(GARBAGE_AFTER_SECONDS)
    os.sync()
    used = sum(it.stat().st_blocks * 512 for it in files(system))
    return float(100 * (1 - bench.franz("count", "t-0")["records"] * KIB / used))


@contextmanager
def filled_node(options: argparse.Namespace, partitions: int, has_extents: bool) -> Iterator[Bench]:
    folder = ROOT / "target" / "compare" / ("extents" if has_extents else "segments")
    system = Ottla(folder, PORT + 100 * has_extents, {"ottla": str(options.ottla.resolve())}, 1)
    with open(system.nodes[0].folder / "ottla.toml", "a") as config:
        config.write("[broker]\nretention_check_interval_ms = 1000\n")
        config.write("" if has_extents else "[log]\nextent_min_bytes = 0\n")
    with system:
        bench = Bench(system, peers.franzload(ROOT / "target"), "", None)
        bench.franz("create", "t", topics=2, partitions=partitions // 2, replicas=1)
        bench.franz("produce", "t", topics=2, batch_bytes=16 * KIB, keys=True, megabytes=options.megabytes)
        yield bench


def measure(options: argparse.Namespace, partitions: int, removal: str) -> list[str]:
    with filled_node(options, partitions, False) as segments, filled_node(options, partitions, True) as extents:
        # The nodes take turns, because the speed of a shared disk changes from minute to minute.
        turns = [(cold_read(segments, partitions), cold_read(extents, partitions)) for _ in range(READS)]
        left = garbage(extents, removal)
    speeds = [statistics.median(reads) for reads in zip(*turns, strict=True)]
    return [f"{partitions:,}", *map(report.number, speeds), f"{100 * speeds[1] / speeds[0]:.0f} %",
            f"{left:.0f} % after {removal}"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ottla", type=Path, default=ROOT / "target" / "release" / "ottla")
    parser.add_argument("--megabytes", type=int, default=3_000)
    parser.add_argument("--partitions", default="12,1000", help="of both topics together")
    options = parser.parse_args()
    cases = zip(map(int, options.partitions.split(",")), itertools.cycle(REMOVALS))
    lines = [measure(options, partitions, removal) for partitions, removal in cases]
    heading = ["partitions", "cold read of segments, MB/s", "of extents", "kept", "garbage"]
    print(f"{machine.description()}\n\n{report.markdown(heading, lines)}")


main()
