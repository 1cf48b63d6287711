"""The table of a comparison, in Markdown. Each figure is the median of its turns."""

import statistics
from dataclasses import dataclass

from profiles import KINDS
from rows import Row, Turn


@dataclass(frozen=True)
class Result:
    row: Row
    disk_mb_per_second: float
    # By system.
    turns: dict[str, list[Turn]]
    # Of a further turn of Ottla, if one was requested.
    profile: dict[str, float]

    def median(self, system: str, figure: str) -> float | None:
        values = [float(getattr(turn, figure)) for turn in self.turns.get(system, [])]
        return statistics.median(values) if values else None

    def compared(self, figure: str) -> list[str]:
        kafka, ottla = self.median("kafka", figure), self.median("ottla", figure)
        return [number(kafka), number(ottla), f"{ottla / kafka:.2f}" if kafka and ottla else ""]


def number(value: float | None) -> str:
    if value is None:
        return ""
    return f"{value:,.0f}" if value >= 20 else f"{value:.1f}" if value >= 2 else f"{value:.2f}"


def markdown(head: list[str], lines: list[list[str]]) -> str:
    return "".join(f"| {' | '.join(line)} |\n" for line in [head, ["---"] * len(head), *lines])


def table(results: list[Result]) -> str:
    head = ["", "Kafka", "Ottla", "ratio", "CPU µs: Kafka", "Ottla", "ratio", "disk, MB/s", "Kafka's backlog, s"]
    lines = [[f"{it.row.label}, {it.row.unit}", *it.compared("value"), *it.compared("cpu_us_per_record"),
              number(it.disk_mb_per_second), number(it.median("kafka", "unwritten_seconds"))] for it in results]
    text = markdown(head, lines)
    if shares := [[it.row.label, *(f"{100 * it.profile[kind]:.1f}" for kind in KINDS)]
                  for it in results if it.profile]:
        text += "\n" + markdown(["% of the machine", *KINDS], shares)
    for system in ("kafka", "ottla"):
        if turns := [turn for it in results for turn in it.turns.get(system, [])]:
            text += f"\n{system}: at most {max(turn.resident_mib for turn in turns):,.0f} MiB resident in a node"
    for it in results:
        if turns := it.turns.get("ottla", []):
            name, share = max(turns[-1].threads.items(), key=lambda thread: thread[1])
            text += f"\n{it.row.label}: Ottla's busiest thread is {name}, with {share:.0%} of a node's CPU time"
    return text
