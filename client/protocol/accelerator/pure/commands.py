"""Many encoded commands that are sent together."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any, Final

from pycluster.client.address import Address

_ARRAY_HEADERS: Final = {b"*%d\r\n" % count: b"*%d\r\n" % (count + 4) for count in range(10)}
"""Maps the header of a short command to the header of the same command with a token."""


class PackedCommands:
    """Encoded commands and their hash slots, indexed by position."""

    __slots__ = ("_payloads", "_slots")

    def __init__(self, payloads: list[bytes], slots: Sequence[int | None]) -> None:
        self._payloads = payloads
        self._slots = slots

    def __len__(self) -> int:
        return len(self._payloads)

    def byte_count(self) -> int:
        """Return the total size of the commands."""
        return sum(map(len, self._payloads))

    def slots(self) -> list[int | None]:
        """Return the slot of each command, or None for a command without a key."""
        return list(self._slots)

    def group_by_primary(self, table: list[Any]) -> dict[Address | None, list[int]]:
        """Group the positions by the ``primary`` of their entry in the slot table.

        Commands without a slot, and slots whose entry is None, are grouped under None.
        """
        groups: defaultdict[Address | None, list[int]] = defaultdict(list)
        for position, slot in enumerate(self._slots):
            groups[None if slot is None or (shard := table[slot]) is None else shard.primary].append(position)
        return dict(groups)

    def join(self, positions: list[int]) -> bytes:
        """Concatenate the commands at ``positions``."""
        payloads = self._payloads
        return b"".join([payloads[position] for position in positions])

    def add_tokens(self, positions: Iterable[int], prefix: bytes, first: int, suffix: bytes) -> None:
        """Insert the four arguments of an idempotency token into the commands at ascending ``positions``.

        A token is encoded as ``prefix``, the digits of ``first`` plus the position, and ``suffix``.
        """
        template = b"%b" + prefix.replace(b"%", b"%%") + b"%d" + suffix.replace(b"%", b"%%") + b"%b"
        payloads = self._payloads
        for position in positions:
            payload = payloads[position]
            if header := _ARRAY_HEADERS.get(payload[:4]):
                payloads[position] = template % (header, first + position, payload[4:])
            else:
                count, _, rest = payload.partition(b"\r\n")
                payloads[position] = template % (b"*%d\r\n" % (int(count[1:]) + 4), first + position, rest)
