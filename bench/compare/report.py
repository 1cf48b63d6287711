"""The table of a comparison, in Markdown. Each figure is the median of its turns."""

import statistics
from dataclasses import dataclass

from profiles import KINDS
from rows import Row, Turn

LABELS = {"kafka": "Kafka", "kafka-flush": "Kafka, syncing", "floor": "floor", "ottla": "Ottla"}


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

    def ratio(self, system: str, figure: str) -> str:
        other, ottla = self.median(system, figure), self.median("ottla", figure)
        return f"{ottla / other:.2f}" if other and ottla else ""


def number(value: float | None) -> str:
    if value is None:
        return ""
    return f"{value:,.0f}" if value >= 20 else f"{value:.1f}" if value >= 2 else f"{value:.2f}"


def markdown(head: list[str], lines: list[list[str]]) -> str:
    return "".join(f"| {' | '.join(line)} |\n" for line in [head, ["---"] * len(head), *lines])


def compared(results: list[Result], title: str, figure: str, over: list[str]) -> str:
    lines = [[it.row.label + (f", {it.row.unit}" if figure == "value" else ""),
              *(number(it.median(system, figure)) for system in LABELS),
              *(it.ratio(system, figure) for system in over)] for it in results]
    return markdown([title, *LABELS.values(), *(f"over {LABELS[it]}" for it in over)], lines)


def disk(results: list[Result]) -> str:
    head = ["disk", "MB/s", "Kafka's backlog, s", "read: Kafka", "floor", "Ottla", "written: Kafka", "floor", "Ottla"]
    lines = [[it.row.label, number(it.disk_mb_per_second), number(it.median("kafka", "unwritten_seconds")),
              *(number(it.median(system, figure)) for figure in ("disk_reads", "disk_writes")
                for system in ("kafka", "floor", "ottla"))] for it in results]
    return markdown(head, lines)


def table(results: list[Result]) -> str:
    # A row in percent has two loads, so it has no cost for one record.
    costs = [it for it in results if it.row.unit != "%"]
    text = "\n".join([compared(results, "", "value", ["kafka", "kafka-flush"]),
                      compared(costs, "CPU, µs", "cpu_us_per_record", ["kafka", "floor"]), disk(costs)])
    text += "".join(f"\n{it.row.label}: {LABELS[system]}'s consumer read {number(it.median(system, 'mb_per_second'))} MB/s"
                    for it in results if it.row.unit == "%" for system in it.turns) + "\n"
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
