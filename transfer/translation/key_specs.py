"""Key specifications, with which COMMAND (Redis 7 and later) describes the positions of a command's keys."""

from collections.abc import Sequence
from typing import Any

import attrs

from pycluster.transfer.replies import decode, named_fields


@attrs.frozen
class KeySpec:
    """The positions of one group of keys in a command's arguments.

    Attributes:
        begin: The position of the first key, or of the key count.
        is_counted: If true, the key count is at ``begin + count_at`` and the first key at ``begin + first``.
        last: Without a key count, the offset of the last key from the first. Negative counts from the end.
        step: The distance between consecutive keys.
    """

    begin: int
    is_counted: bool
    count_at: int
    first: int
    last: int
    step: int

    def keys(self, args: Sequence[bytes]) -> list[bytes]:
        """Extract this group's keys from `args`. Raises ValueError if the key count is invalid."""
        if not self.is_counted:
            last = self.begin + self.last if self.last >= 0 else len(args) + self.last
            return list(args[self.begin : last + 1 : self.step])
        first, count = self.begin + self.first, int(args[self.begin + self.count_at])
        return list(args[first : first + count * self.step : self.step])


def parse_key_specs(reply: Any) -> tuple[KeySpec, ...] | None:
    """Parse a command's key specifications. Return None if there are none, or if any is unsupported."""
    specs = tuple(map(_parse_spec, reply))
    known = tuple(spec for spec in specs if spec is not None)
    return known if known and len(known) == len(specs) else None


def _parse_spec(reply: Any) -> KeySpec | None:
    begin, find = named_fields(reply)["begin_search"], named_fields(reply)["find_keys"]
    begin_search, find_keys = named_fields(begin), named_fields(find)
    begin_spec, find_spec = named_fields(begin_search["spec"]), named_fields(find_keys["spec"])
    if decode(begin_search["type"]) != "index" or find_spec.get("limit", 0):
        return None
    kind = decode(find_keys["type"])
    if kind not in ("range", "keynum"):
        return None
    return KeySpec(
        begin=int(begin_spec["index"]),
        is_counted=kind == "keynum",
        count_at=int(find_spec.get("keynumidx", 0)),
        first=int(find_spec.get("firstkey", 0)),
        last=int(find_spec.get("lastkey", 0)),
        step=max(int(find_spec["keystep"]), 1),
    )
