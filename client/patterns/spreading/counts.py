"""Hot key statistics of `SpreadKeys`."""

import attrs


@attrs.frozen(kw_only=True)
class SpreadCounts:
    """Per-process counters.

    Attributes:
        told: The number of keys that are hot because a server reported them, based on the reads of all
            clients.
        silent: The number of hot key queries that a server rejected. Only pycluster supports them, and only
            for users allowed to run ``HOTKEYS TOP``.
    """

    told: int
    silent: int
