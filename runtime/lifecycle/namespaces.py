"""Identifies the Linux namespaces of this process, so that another process can compare them with its own."""

import os
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

RECORD_FIELD = "namespaces"
"""The field of a pid record that holds the result of `current_namespaces`. Release 0.9.0 omits it."""


def current_namespaces() -> dict[str, str]:
    """Return an ID for `pid`, `net`, `mnt` and `time`, or omit those that the kernel does not report."""
    found = {}
    for kind in ("pid", "net", "mnt"):
        with suppress(FileNotFoundError, PermissionError):
            found[kind] = os.readlink(f"/proc/thread-self/ns/{kind}")  # noqa: PTH115
    # Time namespaces with equal offsets have equal clocks.
    with suppress(FileNotFoundError, PermissionError), open("/proc/self/timens_offsets") as file:  # noqa: PTH123
        found["time"] = " ".join(file.read().split())
    return found


def differing_namespaces(record: Mapping[str, Any]) -> set[str]:
    """Return the kinds of namespace in which the writer of a pid record differs from this process."""
    if not isinstance(recorded := record.get(RECORD_FIELD), dict):
        return set()
    return {kind for kind, own in current_namespaces().items() if recorded.get(kind, own) != own}
