"""Layouts that write small batches once, tried in the floor (compare/floor/layouts.h): what they gain and what they cost.

    bench/run layouts [--layouts today,store] [--shapes 1x12,100x10] [--sync-us 0,2000] [--seconds 3] [--rounds 3]

A shape is topics x partitions. Batches have 16 KiB. The time of a turn includes the write-back of what it left in the
page cache. Needs Go, and what the floor needs."""

import argparse
import json
import os
import shutil
import statistics
import sys
import time
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

import costs
import floors
import idle
import machine
import peers
import report
from rows import KIB, Bench
from systems import Node

ROOT = Path(__file__).resolve().parents[2]
LAYOUTS = {
    "today": "layout=store recycled files",
    "topics": "layout=topics syncfs",
    "partitions": "layout=partitions syncfs",
    "partitions-recycled": "layout=partitions recycled",
    "store": "layout=store",
    "store-cached": "layout=store cached",
}
# A cold read takes one partition. Of many small partitions it takes this many, to last long enough.
SMALL_PARTITIONS_READ = 32
Figures = dict[str, float]


@dataclass(frozen=True)
class Trial:
    layout: str
    topics: int
    partitions: int
    sync_us: int


class Layout(floors.Floor):  # type: ignore[misc]
    """A floor whose recycled files outlast it."""

    def __init__(self, data: Path, program: Path, options: list[str]) -> None:
        self.files = data / "files"
        self.files.mkdir(exist_ok=True)
        super().__init__(data, program, options)

    def command(self, node: Node) -> list[str]:
        return [str(it) for it in (self.program, node.number - 1, floors.BASE_PORT, self.files, *self.options)]

    def batches(self) -> list[costs.Batch]:
        """Stops the nodes. Returns where the first node has stored its batches."""
        for node in self.nodes:
            node.process.terminate()
            node.process.wait()
        return [costs.Batch.parse(line) for line in self.nodes[0].log.read_text().splitlines()[1:]]

    def stop(self) -> None:
        super().stop()
        for path in self.files.iterdir():
            if not path.name.startswith("recycled"):
                path.unlink()


def turn(trial: Trial, program: Path, franzload: Path, options: argparse.Namespace, with_costs: bool) -> Figures:
    flags = [*LAYOUTS[trial.layout].split(), f"sync_us={trial.sync_us}", f"ahead={options.ahead_kib}"]
    with Layout(options.data, program, flags) as floor:
        bench, topic, pids = Bench(floor, franzload, "", None), f"p{trial.partitions}", [it.pid for it in floor.nodes]
        load = {"topics": trial.topics, "batch_bytes": 16 * KIB, "keys": True}
        # The floor creates the files of a topic at its first write.
        bench.franz("produce", topic, megabytes=1, **load)
        idle.wait()
        cpu, written = floor.cpu_seconds(), machine.disk_bytes(pids)[1]
        done, began = bench.franz("produce", topic, seconds=options.seconds, **load), time.monotonic()
        os.sync()
        produced = done["records"] * KIB
        figures = {"MB/s": produced / 1e6 / (done["seconds"] + time.monotonic() - began),
                   "CPU µs": (floor.cpu_seconds() - cpu) * 1e6 / done["records"],
                   "bytes written": (machine.disk_bytes(pids)[1] - written) / produced}
        if trial.layout.endswith("recycled"):
            return figures
        count = 1 if trial.topics * trial.partitions <= 12 else SMALL_PARTITIONS_READ
        speeds = []
        for _ in range(options.reads):
            machine.evict(floor.files.iterdir())
            read = bench.franz("replay", topic, topics=trial.topics, partitions=count)
            speeds.append(read["records"] * KIB / 1e6 / read["seconds"])
        figures["cold read, MB/s"] = statistics.median(speeds)
        return figures if trial.layout in ("today", "store") or not with_costs else figures | costs.of(floor.batches())


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--data", type=Path, default=ROOT / "target" / "layouts")
    parser.add_argument("--layouts", default=",".join(LAYOUTS))
    parser.add_argument("--shapes", default="1x12,1x1000,100x10")
    parser.add_argument("--sync-us", default="0,2000", help="what each commit takes in addition")
    parser.add_argument("--ahead-kib", type=int, default=1152, help="what a read prefetches")
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--reads", type=int, default=3, help="cold reads after each turn")
    options = parser.parse_args()
    options.data = options.data.resolve()
    for name in set(options.layouts.split(",")) - LAYOUTS.keys():
        parser.error(f"unknown layout '{name}'; there are {', '.join(LAYOUTS)}")
    return options


def main() -> None:
    options = parse()
    options.data.mkdir(parents=True, exist_ok=True)
    program, franzload = floors.build(ROOT / "target"), peers.franzload(ROOT / "target")
    print(f"{machine.description()}; one writer gets {machine.write_speed(options.data):.0f} MB/s\n")
    turns: dict[Trial, list[Figures]] = defaultdict(list)
    for sync_us in map(int, options.sync_us.split(",")):
        for topics, partitions in (map(int, it.split("x")) for it in options.shapes.split(",")):
            for layout in options.layouts.split(",") * options.rounds:
                trial = Trial(layout, topics, partitions, sync_us)
                # With one topic, this layout is the same as `store`.
                if topics == 1 and layout == "topics":
                    continue
                turns[trial].append(turn(trial, program, franzload, options, sync_us == 0 and not turns[trial]))
                rounded = {name: round(it, 2) for name, it in turns[trial][-1].items()}
                print(trial, json.dumps(rounded, ensure_ascii=False), file=sys.stderr)
    shutil.rmtree(options.data / "files")
    names = list({name: None for each in turns.values() for name in each[0]})
    lines = [[f"{it.topics} × {it.partitions}", str(it.sync_us), it.layout,
              *(report.number(statistics.median(one[name] for one in each if name in one))
                if name in each[0] else "" for name in names)]
             for it, each in turns.items()]
    print(report.markdown(["topics × partitions", "sync, µs", "layout", *names], lines))


main()
