"""The measured time to connect, which distinguishes a slow network from a silent host."""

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

    def queue_end_ms(self, start_ms: int, end_ms: int) -> int:
        """Return when a call that ends at ``end_ms`` must stop waiting for a free connection.

        The call keeps the time to connect and to send a command. Otherwise the head of a long queue would
        always abandon its request and its connection, and no call would complete.
        """
        return end_ms - min(2 * self.setup_ms, (end_ms - start_ms) // 4)
