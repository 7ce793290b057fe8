"""Cursors for SCAN and similar commands."""

from typing import Any

import attrs

from pycluster.client.errors import UsageError
from pycluster.client.protocol.resp import Argument


@attrs.define
class ScanCursor:
    """The state of one SCAN or CLUSTERSCAN iteration.

    Attributes:
        match: Return only keys that match this glob pattern.
        count: A hint for how many keys the server examines per call.
        type: Return only keys of this data type.
        command: The command that returns a page.
    """

    match: Argument | None = None
    count: int | None = None
    type: str | None = None
    command: str = "SCAN"
    _cursor: Argument | None = attrs.field(default="0", init=False)

    def next_command(self) -> tuple[Argument, ...] | None:
        """Return the next command to send, or None if the iteration is complete."""
        if self._cursor is None:
            return None
        args: tuple[Argument, ...] = (self.command, self._cursor)
        for option, value in (("MATCH", self.match), ("COUNT", self.count), ("TYPE", self.type)):
            if value is not None:
                args += (option, value)
        return args

    def restarted(self, command: str = "SCAN") -> ScanCursor:
        """Return a cursor with the same options, at the start of a new iteration."""
        return attrs.evolve(self, command=command)

    def advance(self, reply: Any) -> list[Any]:
        """Advance the cursor from a SCAN reply and return the reply's keys."""
        cursor, keys = reply
        self._cursor = None if cursor in (b"0", "0") else cursor
        return list(keys)


def new_key_scan_cursor(
    match: Argument | None, count: int | None, type: str | None, _type: str | None
) -> ScanCursor:
    """Create the cursor for a new key scan. ``_type`` is redis-py's name for ``type``."""
    if type is not None and _type is not None:
        raise UsageError("_type is an alias of type: specify only one of them")
    return ScanCursor(match, count, type or _type)


def page_items(page: Any) -> Any:
    """Return the items of one HSCAN, SSCAN or ZSCAN page as an iterable."""
    return page.items() if isinstance(page, dict) else page
