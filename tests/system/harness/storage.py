"""Looks into the files of nodes, and spoils them."""

import contextlib
from pathlib import Path


def files_with(directory, content):
    found = []
    for path in Path(directory).rglob("*"):
        # A running node removes files.
        with contextlib.suppress(FileNotFoundError):
            if path.is_file() and content in path.read_bytes():
                found.append(path)
    return found


def corrupt(node, content, positions=(0,)):
    """Changes one bit at each of these positions, in every copy that a stopped node has of these bytes."""
    paths = files_with(Path(node["data_dir"]) / "broker", content)
    assert paths, f"no file has {content}"
    for path in paths:
        start = path.read_bytes().index(content)
        with path.open("r+b") as file:
            for position in positions:
                file.seek(start + position)
                file.write(bytes([content[position] ^ 1]))
