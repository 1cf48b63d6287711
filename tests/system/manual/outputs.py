"""Whether a command has printed what the manual shows."""

import re

# What differs from run to run in any output.
TIMESTAMP = r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?Z?"
ADDRESS = r"\b\d+\.\d+\.\d+\.\d+:\d+"
UUID = r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b"
BASE64_ID = r"(?<![\w-])(?=[\w-]*[A-Z])(?=[\w-]*[a-z])[\w-]{22}(?![\w-])"
PRODUCE_RATE = r"in [\d.]+ s \([\d,.]+ records/s, [\d.]+ MB/s\)"
ALWAYS = (TIMESTAMP, ADDRESS, UUID, BASE64_ID, PRODUCE_RATE)

# For the argument `varies`.
DURATION = r"\b(\d+(\.\d+)? ?(ms|s|m|h|d))+\b"
SIZE = r"\b\d+(\.\d+)? ?([KMGT]i?|k)?B\b"
NUMBER = r"\d+([.,]\d+)*"


def masked(text, varies):
    """The lines that are not blank, without the widths of columns and without what varies."""
    for pattern in (*ALWAYS, *varies):
        text = re.sub(pattern, "#", text)
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def is_shown(printed, shown, varies=()):
    """A line `…` stands for any lines, and `…` within a line for any text of that line."""
    pattern = "".join(r"(.*\n)*" if line == "…" else re.escape(line).replace("…", ".*") + r"\n" for line in masked(shown, varies))
    return re.fullmatch(pattern, "".join(f"{line}\n" for line in masked(printed, varies))) is not None
