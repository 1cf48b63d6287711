"""The floor: three minimal brokers that verify, replicate and sync for the same client (floor/broker.c).

It needs Linux on x86-64 with io_uring, gcc and libzstd."""

from pathlib import Path

import peers
from systems import Node, System

# Its options.
WRITING = ["log", "depth=2"]
READING = ["files"]
BASE_PORT = 24_900


def build(target: Path) -> Path:
    program, source = target / "floor", Path(__file__).parent / "floor" / "broker.c"
    peers.run("gcc", "-std=gnu23", "-O2", "-msse4.2", "-o", program, source, "-l:libzstd.so.1")
    return program


class Floor(System):
    """It cannot delete a topic, so it runs for one topic only."""

    name = "floor"  # type: ignore[assignment]
    serving = b"ready"

    def __init__(self, folder: Path, program: Path, options: list[str]) -> None:
        self.program, self.options = program, options
        self.bootstrap = f"127.0.0.1:{BASE_PORT}"
        super().__init__(folder, BASE_PORT)

    def configure(self, node: Node) -> None:
        """Its command line is all its configuration."""

    def command(self, node: Node) -> list[str]:
        return [str(it) for it in (self.program, node.number - 1, BASE_PORT, node.folder, *self.options)]

    def is_ready(self) -> bool:
        return all(self.serves_since(node, 0) for node in self.nodes)
