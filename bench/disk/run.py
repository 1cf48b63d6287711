"""What a disk gives to three stores that sync before they acknowledge, without any code of Ottla.

    bench/run disk [--data target/compare] [--seconds 3] [--rounds 3]

Each commit has one batch for each of twelve partitions. It is written either to a journal and later
to the segments, or once, to the segments, which are then synced. The figures are those of one store."""

import argparse
import ctypes
import mmap
import os
import statistics
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import idle
import machine

KIB = 1024
BLOCK = 4 * KIB
STORES = 3
PARTITIONS = 12
JOURNAL_BYTES = 32 * KIB * KIB
WRITE_BACK_BYTES = KIB * KIB
SYNC_FILE_RANGE_WRITE = 2


def start_write_back(file: int) -> None:
    if ctypes.CDLL(None).sync_file_range(file, ctypes.c_int64(0), ctypes.c_int64(0), SYNC_FILE_RANGE_WRITE):
        raise OSError("sync_file_range failed")


def store(folder: Path, batch_bytes: int, once: bool, seconds: float) -> float:
    """Commits for a while. Returns the MB of batches that became durable in a second."""
    # Batches do not end at the end of a block.
    batch = os.urandom(batch_bytes - 100)
    commit = mmap.mmap(-1, BLOCK if once else PARTITIONS * batch_bytes)
    commit.write(os.urandom(len(commit)))
    journal = os.open(folder / "journal", os.O_WRONLY | os.O_DIRECT)
    segments = [os.open(folder / str(it), os.O_WRONLY | os.O_CREAT | os.O_APPEND) for it in range(PARTITIONS)]
    began, commits = time.monotonic(), 0
    while time.monotonic() - began < seconds:
        os.pwrite(journal, commit, commits % (JOURNAL_BYTES // len(commit)) * len(commit))
        os.fdatasync(journal)
        commits += 1
        for segment in segments:
            os.write(segment, batch)
            if once or commits % (WRITE_BACK_BYTES // batch_bytes) == 0:
                start_write_back(segment)
        for segment in segments if once else []:
            os.fdatasync(segment)
    for file in [*segments, journal]:
        os.fdatasync(file)
        os.close(file)
    return commits * PARTITIONS * len(batch) / 1e6 / (time.monotonic() - began)


def turn(data: Path, batch_bytes: int, once: bool, seconds: float) -> float:
    with tempfile.TemporaryDirectory(dir=data) as root, ProcessPoolExecutor(STORES) as pool:
        folders = [Path(root, str(number)) for number in range(STORES)]
        for folder in folders:
            folder.mkdir()
            (folder / "journal").write_bytes(os.urandom(JOURNAL_BYTES))
        idle.wait()
        stores = [pool.submit(store, folder, batch_bytes, once, seconds) for folder in folders]
        return statistics.mean(it.result() for it in stores)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--data", type=Path, default=Path("target/compare"))
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    options.data.mkdir(parents=True, exist_ok=True)
    print(f"one writer: {machine.write_speed(options.data):.0f} MB/s")
    print("| KiB for each partition | through the journal, MB/s | written once, MB/s |\n|---|---|---|")
    for kib in (16, 48, 128, 512):
        rounds = [[turn(options.data, kib * KIB, once, options.seconds) for once in (False, True)]
                  for _ in range(options.rounds)]
        twice, once = (statistics.median(speeds) for speeds in zip(*rounds, strict=True))
        print(f"| {kib} | {twice:.0f} | {once:.0f} |", flush=True)


if __name__ == "__main__":
    main()
