"""Where the machine's time goes during a load, from the samples of `perf`."""

import contextlib
import re
import subprocess
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

# The first pattern that matches names the work: for the kernel any of its frames, else the function.
IN_KERNEL = {
    "network": r"^(sock_|tcp_|net_rx)",
    "wake-ups": r"futex|eventfd|epoll",
    "files": r"^(vfs_|ext4_|xfs_|shmem_|filemap_|blk_)|sync|fallocate",
    "allocation": r"page_fault|madvise|mmap|munmap",
    "other": "",
}
IN_NODE = {
    "allocation": r"^_?mi_|alloc::raw_vec",
    "copies": r"^__mem(move|cpy|set)",
    "checksums": r"crc",
    "TLS, zstd": r"(?i)zstd|^HUF_|^FSE_|ring_core|aes|rustls",
    "gRPC": r"h2::|hyper|tonic|prost|http_body",
    "other": "",
}
SERVERS = ["network", "files", "TLS, zstd", "gRPC", "other", "checksums", "copies", "allocation", "wake-ups"]
# The kernel's own threads write back, reclaim memory and handle interrupts for all processes.
KERNEL_THREADS = re.compile(r"^(kworker|ksoftirqd|kswapd|kcompactd|kdamond|jbd2|rcu)")
KINDS = ["idle", "client", "kernel threads", *SERVERS]


def kind_of(sample: str, servers: set[int]) -> str:
    """A sample is a line with the thread's name and the process, and then one for each frame."""
    head, *lines = sample.strip().splitlines()
    name, pid = head.rsplit(maxsplit=1)
    if int(pid) not in servers:
        return "idle" if int(pid) == 0 else "kernel threads" if KERNEL_THREADS.match(name) else "client"
    frames = [line.split(maxsplit=1)[1].rpartition(" (") for line in lines]
    kernel = [function for function, _, file in frames if "kernel" in file]
    patterns, functions = (IN_KERNEL, kernel) if kernel else (IN_NODE, [it[0] for it in frames[:1]])
    matching = (kind for kind, pattern in patterns.items() if any(re.search(pattern, it) for it in functions))
    return next(matching, "other")


@contextlib.contextmanager
def recorded(servers: set[int]) -> Iterator[dict[str, float]]:
    """Samples all CPUs. At the end, the result has the share of each kind of work."""
    shares: dict[str, float] = {}
    with tempfile.TemporaryDirectory() as folder:
        data = Path(folder, "perf.data")
        # It records until the standard input of `cat` ends.
        command = ["perf", "record", "-qagBN", "-F", "499", "-o", str(data), "--", "cat"]
        with subprocess.Popen(command, stdin=subprocess.PIPE) as perf:
            yield shares
        if perf.returncode != 0:
            raise RuntimeError(f"perf ended with {perf.returncode}")
        text = subprocess.run(["perf", "script", "-i", str(data), "-F", "comm,pid,ip,sym,dso"],
                              check=True, capture_output=True, text=True).stdout
    samples = Counter(kind_of(sample, servers) for sample in text.split("\n\n") if sample.strip())
    shares.update({kind: samples[kind] / samples.total() for kind in KINDS})
