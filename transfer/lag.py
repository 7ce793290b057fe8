"""Tracks the sources' replication offsets and the target's lag behind them."""

from collections.abc import Sequence

import attrs

from pycluster.client import Address, AsyncCluster, ClusterError
from pycluster.runtime import clock
from pycluster.transfer.concurrency import gather
from pycluster.transfer.preflight import info
from pycluster.transfer.source import READ_TIMEOUT_S, Source


@attrs.define
class LagTracker:
    """The sources' current replication offsets, which have to be polled.

    Attributes:
        client: A client for the source. ``sources`` has one entry for each of its primaries.
    """

    client: AsyncCluster[bytes]
    sources: Sequence[Source]
    _offsets: dict[Address, int] = attrs.field(factory=dict, init=False)
    _polled_ms: int = attrs.field(factory=clock.monotonic_ms, init=False)

    @property
    def resync_count(self) -> int:
        """The number of full resyncs caused by missing part of a stream."""
        return sum(source.resyncs for source in self.sources)

    @property
    def applied_command_count(self) -> int:
        """The number of commands applied, excluding heartbeats."""
        return sum(source.changes for source in self.sources)

    async def poll(self) -> int | None:
        """Poll the offsets. Return the largest lag in bytes, or None if a source did not respond.

        Raises:
            ClusterError: a source has not responded for too long.
        """
        try:
            for source in self.sources:
                self._offsets[source.address] = await self._query_offset(source)
            self._polled_ms = clock.monotonic_ms()
        except ClusterError:
            # A network failure also breaks this connection. Tolerate it for as long as the replication link
            # retries.
            if clock.monotonic_ms() - self._polled_ms > READ_TIMEOUT_S * 1_000:
                raise
            return None
        return self.lag_bytes

    @property
    def lag_bytes(self) -> int:
        """The largest lag in bytes, relative to the most recently polled offsets."""
        return max(
            max(self._offsets.get(source.address, 0) - source.applied_offset, 0) for source in self.sources
        )

    async def catch_up(self) -> None:
        """Wait until the target has everything that the sources have now. Raises ClusterError."""
        await gather(self._catch_up_with, self.sources)

    async def _catch_up_with(self, source: Source) -> None:
        await source.wait_applied(await self._query_offset(source))

    async def _query_offset(self, source: Source) -> int:
        return int((await info(self.client, source.address, "replication"))["master_repl_offset"])
