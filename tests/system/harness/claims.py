"""Divides the tests between several runs of pytest: each run takes the next group that no other run has claimed."""

from urllib.parse import quote


def group_of(item):
    """The tests of a folder or of a module share builds and clusters."""
    return item.nodeid.partition("::")[0].partition("/")[0]


def claimed(items, directory, selection):
    """Yields the groups that this run gets. It claims a group only when the caller asks for the next. With the
    selection `2/3`, it considers every third group, beginning with the second."""
    part, parts = map(int, selection.split("/"))
    if not 1 <= part <= parts:
        raise ValueError(f"there is no part {part} of {parts}")
    groups = {}
    for item in items:
        groups.setdefault(group_of(item), []).append(item)
    for name, group in list(groups.items())[part - 1::parts]:
        try:
            (directory / quote(name, safe="")).touch(exist_ok=False)
        except FileExistsError:
            continue
        yield group
