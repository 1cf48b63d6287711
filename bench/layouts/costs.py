"""What a layout costs besides reads and writes, measured on the files that a turn has left."""

import ctypes
import os
import time
from dataclasses import dataclass

import machine

MIB = 2**20
BLOCK = 4096
# A shared file is sealed at this size, and a start reads what followed the last checkpoint.
FILE_BYTES = 64 * MIB
CHECKPOINT_BYTES = 256 * MIB
# An offset, a file and a position.
INDEX_ENTRY_BYTES = 16
PUNCH_HOLE_AND_KEEP_SIZE = 3


@dataclass(frozen=True)
class Batch:
    topic: int
    partition: int
    # It rises with time.
    request: int
    at: int
    size: int
    path: str

    @staticmethod
    def parse(line: str) -> Batch:
        topic, partition, request, at, size, path = line.split(maxsplit=5)
        return Batch(int(topic), int(partition), int(request), int(at), int(size), path)


def extents(batches: list[Batch]) -> list[tuple[str, int, int]]:
    """The ranges of files that these batches fill: path, start and end."""
    found: list[tuple[str, int, int]] = []
    for it in sorted(batches, key=lambda it: (it.path, it.at)):
        start = found.pop()[1] if found and found[-1][0] == it.path and found[-1][2] == it.at else it.at
        found.append((it.path, start, it.at + it.size))
    return found


def size(batches: list[Batch]) -> int:
    return sum(it.size for it in batches)


def garbage(batches: list[Batch], kept: list[Batch], unit: int) -> float:
    """The share of the used space that is garbage, in percent, if space is freed in units of this size."""
    def units(it: Batch) -> set[tuple[str, int]]:
        return {(it.path, number) for number in range(it.at // unit, (it.at + it.size - 1) // unit + 1)}

    used = {key for it in kept for key in units(it)}
    stored = sum(min(end, (number + 1) * unit) - max(start, number * unit) for path, start, end in extents(batches)
                 for number in range(start // unit, (end - 1) // unit + 1) if (path, number) in used)
    return 100 * (1 - size(kept) / stored)


def recovery_seconds(batches: list[Batch]) -> float:
    """The time of a cold read of the newest batches."""
    newest = sorted(batches, key=lambda it: it.request)[-len(batches) * CHECKPOINT_BYTES // size(batches):]
    machine.evict({it.path for it in newest})
    began = time.monotonic()
    for path, start, end in extents(newest):
        with open(path, "rb", buffering=0) as file:
            for at in range(start, end, MIB):
                os.pread(file.fileno(), min(MIB, end - at), at)
    return (time.monotonic() - began) * CHECKPOINT_BYTES / size(newest)


def punch_seconds(removed: list[Batch]) -> float:
    """The time in which holes replace these batches, for each GB."""
    fallocate, began = ctypes.CDLL(None).fallocate, time.monotonic()
    for path, start, end in extents(removed):
        with open(path, "r+b", buffering=0) as file:
            first, last = start + -start % BLOCK, end - end % BLOCK
            if last > first and fallocate(file.fileno(), PUNCH_HOLE_AND_KEEP_SIZE, ctypes.c_int64(first), ctypes.c_int64(last - first)):
                raise OSError(f"cannot punch a hole into {path}")
    os.sync()
    return (time.monotonic() - began) * 1e9 / size(removed)


def of(batches: list[Batch]) -> dict[str, float]:
    """A trim and a reassignment both remove some partitions, here half. A shorter retention removes half of the topics."""
    by_partition: dict[tuple[int, int], list[Batch]] = {}
    for it in batches:
        by_partition.setdefault((it.topic, it.partition), []).append(it)
    count = sum(len(extents(each)) for each in by_partition.values())
    even_partitions = [it for it in batches if it.partition % 2 == 0]
    return {
        "extent, KiB": size(batches) / count / 1024,
        "index, MB for each TB": count * INDEX_ENTRY_BYTES * 1e6 / size(batches),
        "recovery, s": recovery_seconds(batches),
        "garbage of topics, %": garbage(batches, [it for it in batches if it.topic % 2 == 0], FILE_BYTES),
        "garbage of partitions, %": garbage(batches, even_partitions, FILE_BYTES),
        "the same with holes, %": garbage(batches, even_partitions, BLOCK),
        "holes, s for each GB": punch_seconds([it for it in batches if it.partition % 2]),
    }
