"""Tracks replicated commands that this node cannot execute, and decides when to stop requesting full syncs.
No I/O.
"""

import attrs

FULL_SYNCS_MAX = 3
"""Give up if a primary sends more than this many distinct unsupported items."""


@attrs.define
class NotRun:
    """The items in one primary's stream that this node could not apply.

    Attributes:
        needs_all: The node has missed data that only a full sync can restore.
        is_final: A full sync did not help, and another one would not either.
    """

    _seen: set[str] = attrs.field(factory=set, init=False)
    needs_all: bool = attrs.field(default=False, init=False)
    is_final: bool = attrs.field(default=False, init=False)

    def note(self, what: str) -> None:
        """Record that a command or a part of a snapshot could not be applied."""
        self.is_final = what in self._seen or len(self._seen) == FULL_SYNCS_MAX
        self._seen.add(what)
        self.needs_all = True

    def note_synced(self) -> None:
        """Record a successful full sync."""
        self.needs_all = False
