"""Divides the tests between several runs of pytest: each run takes the next group that no other run has claimed."""

from urllib.parse import quote


def group_of(item):
    """The tests of a folder or of a module share builds and clusters. A quiet test shares nothing."""
    return item.nodeid if item.get_closest_marker("quiet") else item.nodeid.partition("::")[0].partition("/")[0]


def claimed(items, directory):
    """Yields the groups that this run gets. It claims a group only when the caller asks for the next."""
    groups = {}
    for item in items:
        groups.setdefault(group_of(item), []).append(item)
    for name, group in groups.items():
        try:
            (directory / quote(name, safe="")).touch(exist_ok=False)
        except FileExistsError:
            continue
        yield group
