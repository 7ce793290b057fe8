"""The history of a run: every client operation as an atomic transaction on string keys."""

import json
from collections.abc import Iterable
from typing import TextIO

import attrs

INDETERMINATE_END_TIME = float("inf")
"""The end time of an indeterminate operation."""

Item = tuple[str, str | None]
"""A key and its value; None if the key does not exist."""


@attrs.frozen(kw_only=True)
class Transaction:
    """One atomic operation: it observes ``reads``, and then applies ``writes``.

    GET has only reads, SET has only writes, and a successful compare-and-set has both.

    Attributes:
        begin: When the request was sent.
        end: When the reply arrived. ``INDETERMINATE_END_TIME`` marks an indeterminate operation (a timeout, a
            lost connection, ``NOACK``): it took effect at any time after ``begin`` at which its ``reads``
            held, or not at all.
        command: The kind of request, such as ``MULTI``; only for reports.
        endpoint: Where the request was sent; only for reports.
    """

    begin: float
    end: float
    reads: tuple[Item, ...] = ()
    writes: tuple[Item, ...] = ()
    command: str = ""
    endpoint: str = ""


def partition_by_key_group(history: Iterable[Transaction]) -> dict[str, list[Transaction]]:
    """Split a history into key groups that share no transaction, each named after one of its keys.

    Linearizability is compositional, so each group can be checked separately.
    """
    parents: dict[str, str] = {}

    def find_root(key: str) -> str:
        while (parent := parents.setdefault(key, key)) != key:
            parents[key] = parents[parent]
            key = parent
        return key

    transactions = [each for each in history if each.reads or each.writes]
    for each in transactions:
        roots = {find_root(key) for key, _ in (*each.reads, *each.writes)}
        parents.update(dict.fromkeys(roots, min(roots)))
    groups: dict[str, list[Transaction]] = {}
    for each in transactions:
        groups.setdefault(find_root((each.reads or each.writes)[0][0]), []).append(each)
    return groups


def write_history(history: Iterable[Transaction], file: TextIO, *, origin: float = 0.0) -> None:
    """Write one JSON object per line. Times are seconds since ``origin``; an indeterminate end is null."""
    for each in sorted(history, key=lambda each: each.begin):
        fields = {
            "begin": each.begin - origin,
            "end": None if each.end == INDETERMINATE_END_TIME else each.end - origin,
            "reads": dict(each.reads),
            "writes": dict(each.writes),
            "command": each.command,
            "endpoint": each.endpoint,
        }
        file.write(json.dumps(fields) + "\n")
