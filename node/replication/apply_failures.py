"""Tracks replicated commands that this node cannot execute, and decides when to stop requesting full syncs.
No I/O.
"""

import attrs

FULL_SYNCS_MAX = 3
"""Give up if a primary sends more than this many distinct unsupported items."""


@attrs.define
class ApplyFailures:
    """The items in one primary's stream that this node could not apply.

    Attributes:
        has_given_up: A full sync did not help, and another one would not either.
    """

    _seen: set[str] = attrs.field(factory=set, init=False)
    has_given_up: bool = attrs.field(default=False, init=False)

    def record(self, item: str) -> None:
        """Record that a command or a part of a snapshot could not be applied."""
        self.has_given_up = item in self._seen or len(self._seen) == FULL_SYNCS_MAX
        self._seen.add(item)
