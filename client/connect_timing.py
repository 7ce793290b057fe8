"""The measured time to connect, which distinguishes a slow network from a silent host."""

from __future__ import annotations

import attrs


@attrs.define
class ConnectLatency:
    """One client's measurements of how long connecting takes. Shared between threads.

    Attributes:
        lookup_ms: The duration of the last successful DNS lookup.
        setup_ms: The duration of the last TCP, TLS and RESP handshakes together.
    """

    lookup_ms: int = 0
    setup_ms: int = 0

    def widen(self, limit_ms: int) -> int:
        """Raise a time limit until it covers a slot table refresh and a command, each on a new connection."""
        return max(limit_ms, 2 * self.lookup_ms + 4 * self.setup_ms)
