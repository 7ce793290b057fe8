"""Stores several copies of a value across the cluster, for keys that are read too often for one server.

Copy 0 is the *source*. Every change reaches the source first. A caller that has written other copies reads
the source again. If the source has changed, the caller deletes the copies, which may hide a later change.

Clients may use different numbers of copies, so a writer also deletes the copies beyond its own number. It
always covers ``COPIES_DEFAULT`` copies. A writer with more copies stores an *overflow marker* next to the
source for each doubling of that number, which makes other writers cover its copies too.
"""

import hashlib
import logging
from collections.abc import Sequence
from typing import Any, Final

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.errors import ResponseError, UsageError, raise_first_error
from pycluster.client.patterns.drivers.async_driver import AsyncDriver
from pycluster.client.patterns.near.hot_keys import HOT_KEYS_COMMAND, HotKeys
from pycluster.client.patterns.spreading.counts import SpreadCounts
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.steps.jitter import random_fraction
from pycluster.client.patterns.steps.keys import bytes_as_text
from pycluster.client.patterns.steps.steps import Send, SendAll, Steps, read_request, write_request
from pycluster.client.patterns.values.envelope import PROTECTED_PREFIX
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument, encode
from pycluster.runtime import clock

log = logging.getLogger(__name__)

COPIES_DEFAULT = 8
COPY_TTL_MS: Final = 5_000
"""TTL of an on-demand copy of a hot key. It is short because a reader may die before it has verified the
copy.
"""
MARKER_TTL_MARGIN_MS: Final = 60_000
"""How long an overflow marker outlives the copies, which expire by the clocks of other servers."""
HOT_KEYS_QUERY_INTERVAL_MS: Final = 1_000
HOT_KEYS_QUERY_BACKOFF_MS: Final = 60_000
"""Delay before retrying a server that does not report hot keys. The server may have been replaced by then."""


class _SpreadSteps:
    """The steps of the pattern, and the key names of the copies."""

    def __init__(self, copies: int, hot_reads: int) -> None:
        if copies < 1 or hot_reads < 0:
            raise UsageError("copies must be at least 1, and hot_reads at least 0")
        self._copies = copies
        self._exceeded: list[int] = []
        self._covered = COPIES_DEFAULT
        while self._covered < copies:
            self._exceeded.append(self._covered)
            self._covered *= 2
        self._hot = HotKeys(hot_reads)
        self._last_query_ms = -HOT_KEYS_QUERY_INTERVAL_MS
        self._failed_queries = 0

    @property
    def counts(self) -> SpreadCounts:
        return SpreadCounts(told=self._hot.reported_count(clock.monotonic_ms()), silent=self._failed_queries)

    def copy_key(self, key: str, copy: int) -> str:
        """Return the key of one copy. Its hash tag spreads the copies across slots."""
        key = bytes_as_text(key)
        tag = hashlib.blake2b(f"{copy}:{key}".encode("utf-8", "surrogateescape"), digest_size=6).hexdigest()
        return f"{{{tag}}}:{key}"

    def get(self, key: str) -> Steps[bytes | None]:
        source_key, has_copies = self.copy_key(key, 0), True
        if self._hot.reads:
            has_copies = yield from self._is_hot(source_key)
        name = self.copy_key(key, int(random_fraction() * self._copies)) if has_copies else source_key
        value: bytes | None = yield Send(read_request("GET", name))
        if value is not None or name == source_key:
            return value
        if self._hot.reads:
            return (yield from self._create_copy(source_key, name))
        source_value: bytes | None = yield Send(read_request("GET", source_key))
        return source_value

    def set(self, key: str, value: Argument, ttl: Duration) -> Steps[None]:
        ttl_ms = to_milliseconds(ttl, "ttl")
        source_key, *names = self._copy_keys(key, 0, 1 if self._hot.reads else self._copies)
        source, *copies = (
            write_request("SET", name, value, "PX", ttl_ms, repeatable=True) for name in (source_key, *names)
        )
        marker_ttl_ms = ttl_ms + MARKER_TTL_MARGIN_MS
        markers = [
            write_request(
                "SET", _marker_key(source_key, count), PROTECTED_PREFIX, "PX", marker_ttl_ms, repeatable=True
            )
            for count in (self._exceeded if names else ())
        ]
        yield from self._write_all(key, source, copies, markers)
        if names:
            yield from self._verify_copies(source_key, names, encode(value), markers)

    def delete(self, key: str) -> Steps[None]:
        yield from self._write_all(key, write_request("UNLINK", self.copy_key(key, 0), repeatable=True))

    def _copy_keys(self, key: str, start: int, end: int) -> list[str]:
        return [self.copy_key(key, copy) for copy in range(start, end)]

    def _write_all(
        self,
        key: str,
        source: Request[Any],
        copies: Sequence[Request[Any]] = (),
        markers: Sequence[Request[Any]] = (),
    ) -> Steps[None]:
        """Change the source, then write ``copies`` and delete every further copy that may exist."""
        source_key, covered = self.copy_key(key, 0), self._covered
        source_reply, *marked, overflow = yield SendAll(
            [source, *markers, read_request("GET", _marker_key(source_key, covered))]
        )
        while isinstance(overflow, bytes):
            covered *= 2
            (overflow,) = yield SendAll([read_request("GET", _marker_key(source_key, covered))])
        further = _unlink_requests(self._copy_keys(key, 1 + len(copies), covered))
        replies = [source_reply, *(yield SendAll([*copies, *further]))]
        failed = [reply for reply in replies if isinstance(reply, Exception)]
        if failed:
            failed[0].add_note(
                f"{len(failed)} of {len(replies)} copies could not be updated and may be stale"
            )
        raise_first_error([*failed, *marked, overflow])

    def _verify_copies(
        self, source_key: str, names: list[str], value: bytes, markers: Sequence[Request[Any]] = ()
    ) -> Steps[None]:
        """Delete the copies unless the source is known to still have ``value``.

        The markers are stored again, because a concurrent writer may have shortened their TTL.
        """
        *marked, current = yield SendAll([*markers, read_request("GET", source_key)])
        if current != value or any(isinstance(reply, Exception) for reply in marked):
            raise_first_error((yield SendAll(_unlink_requests(names))))

    # On-demand copies, for hot keys only.

    def _is_hot(self, source_key: str) -> Steps[bool]:
        """Count a read and return whether the key is hot. Periodically queries the server for its hot
        keys.
        """
        now_ms = clock.monotonic_ms()
        if self._hot.record_read(source_key, now_ms):
            return True
        if now_ms - self._last_query_ms < HOT_KEYS_QUERY_INTERVAL_MS or not self._hot.is_candidate(
            source_key
        ):
            return False
        self._last_query_ms = now_ms
        try:
            self._hot.record_reports(
                (yield Send(Request(HOT_KEYS_COMMAND, source_key, Access.IDEMPOTENT, binary=True))), now_ms
            )
        except ResponseError as exc:
            self._failed_queries += 1
            self._last_query_ms = now_ms + HOT_KEYS_QUERY_BACKOFF_MS
            log.info("failed to query a server for hot keys: %s", exc)
        return self._hot.is_reported(source_key, now_ms)

    def _create_copy(self, source_key: str, name: str) -> Steps[bytes | None]:
        """Create a missing or expired copy from the source key, and return the value."""
        value, remaining_ms = yield SendAll(
            [read_request("GET", source_key), read_request("PTTL", source_key)]
        )
        raise_first_error([value, remaining_ms])
        if value is not None and remaining_ms > 0:
            yield Send(
                write_request("SET", name, value, "PX", min(remaining_ms, COPY_TTL_MS), repeatable=True)
            )
            yield from self._verify_copies(source_key, [name], value)
        found: bytes | None = value
        return found


def _marker_key(source_key: str, count: int) -> str:
    """Return the key that exists while a value may have more than ``count`` copies."""
    return f"{source_key}:copies>{count}"


def _unlink_requests(names: list[str]) -> list[Request[Any]]:
    return [write_request("UNLINK", name, repeatable=True) for name in names]


class AsyncSpreadKeys:
    """String values stored as several copies on different servers, to spread the read load.

    While a value is being set, readers may alternate between the old and the new value.

    Args:
        cluster: The client to use.
        copies: The number of copies of each value.
        hot_reads: If nonzero, only keys with more reads per second than this, from this process or from all
            clients combined, are copied. Such a copy may be stale for up to five seconds.
    """

    def __init__(
        self, cluster: AsyncCluster[Any], copies: int = COPIES_DEFAULT, *, hot_reads: int = 0
    ) -> None:
        self._driver, self._steps = AsyncDriver(cluster), _SpreadSteps(copies, hot_reads)

    @property
    def counts(self) -> SpreadCounts:
        """Statistics on the hot keys that servers have reported."""
        return self._steps.counts

    async def get(self, key: str) -> bytes | None:
        """Return the value from a random copy, or from the first copy if that one is missing."""
        return await self._driver.run(self._steps.get(key))

    async def set(self, key: str, value: Argument, ttl: Duration) -> None:
        """Set all copies. On failure, a note on the exception states how many may be stale until they
        expire.
        """
        await self._driver.run(self._steps.set(key, value, ttl))

    async def delete(self, key: str) -> None:
        """Delete all copies."""
        await self._driver.run(self._steps.delete(key))
