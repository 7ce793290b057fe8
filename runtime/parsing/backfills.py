"""Parses the INFO fields that describe the backfills of search indexes."""

from collections.abc import Mapping
from typing import NamedTuple


class IndexBackfill(NamedTuple):
    """The backfill of one index. `index_id` is its name's checksum, and `slices` grows as it advances."""

    index_id: int
    percent: int
    slices: int
    is_rebuild: bool


def parse_backfills(fields: Mapping[str, str]) -> list[IndexBackfill]:
    """Return the backfills in INFO's Modules section. Raises `KeyError` or `ValueError` if malformed."""
    backfills: list[IndexBackfill] = []
    while (text := fields.get(f"search_backfill{len(backfills)}")) is not None:
        pairs = {name: int(value) for name, value in (part.split("=") for part in text.split(","))}
        backfills.append(
            IndexBackfill(pairs["id"], pairs["percent"], pairs["slices"], bool(pairs["rebuild"]))
        )
    return backfills
