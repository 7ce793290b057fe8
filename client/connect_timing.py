"""Time limits for opening a connection, which distinguish a slow network from a silent host."""

from __future__ import annotations

import attrs

from pycluster.runtime import clock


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


class ConnectTimer:
    """Limits and measures one connection attempt.

    Each round trip may take the connect timeout, but at most half of ``available_ms``, so that a silent host
    leaves time to try another node.

    Attributes:
        end_ms: The deadline of the attempt. It precedes the caller's, whose error would not name the cause.
        deadline_ms: The deadline of the current round trip.
    """

    def __init__(self, latency: ConnectLatency, connect_timeout_ms: int, available_ms: int) -> None:
        self.latency = latency
        self._round_trip_ms = min(connect_timeout_ms, available_ms // 2)
        self.end_ms = clock.monotonic_ms() + available_ms * 9 // 10
        self.start()

    def start(self) -> None:
        """Start the first round trip. Call it again after a DNS lookup, which only ``end_ms`` limits."""
        self._start_ms = clock.monotonic_ms()
        self.deadline_ms = min(self._start_ms + self._round_trip_ms, self.end_ms)

    def record_response(self, *, is_last: bool = False) -> None:
        """Start the next round trip. In case the attempt times out, estimate that it is half done."""
        now_ms = clock.monotonic_ms()
        elapsed_ms = now_ms - self._start_ms
        self.latency.setup_ms = elapsed_ms if is_last else max(2 * elapsed_ms, self.latency.setup_ms)
        self.deadline_ms = min(now_ms + self._round_trip_ms, self.end_ms)

    def remaining_ms(self) -> int:
        """Return the time left for the current round trip."""
        return self.deadline_ms - clock.monotonic_ms()
