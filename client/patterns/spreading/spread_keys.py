# Generated from async_spread_keys.py by scripts/blocking. Do not edit.
"""Stores several copies of a value across the cluster, for keys that are read too often for one server.

Copy 0 is the *source*. Every change reaches the source first. A caller that has written other copies reads
the source again. If the source has changed, the caller deletes the copies, which may hide a later change.
"""

from __future__ import annotations

import hashlib
import logging
from typing import Any, Final

from pycluster.client.cluster import Cluster
from pycluster.client.errors import ResponseError, UsageError
from pycluster.client.patterns.near.hot_keys import HOT_KEYS_COMMAND, HotKeys
from pycluster.client.patterns.spreading.counts import SpreadCounts
from pycluster.client.patterns.steps.blocking_driver import BlockingDriver
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.steps.steps import Send, SendAll, Steps, read_request, write_request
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
HOT_KEYS_QUERY_INTERVAL_MS: Final = 1_000
HOT_KEYS_QUERY_BACKOFF_MS: Final = 60_000
"""Delay before retrying a server that does not report hot keys. The server may have been replaced by then."""


class _SpreadSteps:
    """The steps of the pattern, and the key names of the copies."""

    def __init__(self, copies: int, hot_reads: int) -> None:
        if copies < 1 or hot_reads < 0:
            raise UsageError("copies must be at least 1, and hot_reads at least 0")
        self._copies = copies
        self._hot = HotKeys(hot_reads)
        self._last_query_ms = -HOT_KEYS_QUERY_INTERVAL_MS
        self._failed_queries = 0

    @property
    def counts(self) -> SpreadCounts:
        return SpreadCounts(told=self._hot.reported_count(clock.monotonic_ms()), silent=self._failed_queries)

    def copy_key(self, key: str, copy: int) -> str:
        """Return the key of one copy. Its hash tag spreads the copies across slots."""
        tag = hashlib.blake2b(f"{copy}:{key}".encode("utf-8", "surrogateescape"), digest_size=6).hexdigest()
        return f"{{{tag}}}:{key}"

    def get(self, key: str) -> Steps[bytes | None]:
        source_key, has_copies = self.copy_key(key, 0), True
        if self._hot.reads:
            has_copies = yield from self._is_hot(source_key)
        name = self.copy_key(key, int(clock.random_fraction() * self._copies)) if has_copies else source_key
        value: bytes | None = yield Send(read_request("GET", name))
        if value is not None or name == source_key:
            return value
        if self._hot.reads:
            return (yield from self._create_copy(source_key, name))
        source_value: bytes | None = yield Send(read_request("GET", source_key))
        return source_value

    def set(self, key: str, value: Argument, ttl: Duration) -> Steps[None]:
        ttl_ms = to_milliseconds(ttl, "ttl")
        source_key, *names = self._copy_keys(key)
        source, *copies = (
            write_request("SET", name, value, "PX", ttl_ms, repeatable=True) for name in (source_key, *names)
        )
        yield from self._write_all(source, _unlink_requests(names) if self._hot.reads else copies)
        if names and not self._hot.reads:
            yield from self._verify_copies(source_key, names, encode(value))

    def delete(self, key: str) -> Steps[None]:
        source, *copies = _unlink_requests(self._copy_keys(key))
        yield from self._write_all(source, copies)

    def _copy_keys(self, key: str) -> list[str]:
        return [self.copy_key(key, copy) for copy in range(self._copies)]

    def _write_all(self, source: Request[Any], copies: list[Request[Any]]) -> Steps[None]:
        replies = [*(yield SendAll([source])), *((yield SendAll(copies)) if copies else ())]
        failed = [reply for reply in replies if isinstance(reply, Exception)]
        if failed:
            failed[0].add_note(
                f"{len(failed)} of {len(replies)} copies could not be updated and may be stale"
            )
            raise failed[0]

    def _verify_copies(self, source_key: str, names: list[str], value: bytes) -> Steps[None]:
        """Delete the copies unless the source is known to still have ``value``."""
        (current,) = yield SendAll([read_request("GET", source_key)])
        if current != value:
            for reply in (yield SendAll(_unlink_requests(names))):
                if isinstance(reply, Exception):
                    raise reply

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
        for reply in (value, remaining_ms):
            if isinstance(reply, Exception):
                raise reply
        if value is not None and remaining_ms > 0:
            yield Send(
                write_request("SET", name, value, "PX", min(remaining_ms, COPY_TTL_MS), repeatable=True)
            )
            yield from self._verify_copies(source_key, [name], value)
        found: bytes | None = value
        return found


def _unlink_requests(names: list[str]) -> list[Request[Any]]:
    return [write_request("UNLINK", name, repeatable=True) for name in names]


class SpreadKeys:
    """String values stored as several copies on different servers, to spread the read load.

    While a value is being set, readers may alternate between the old and the new value.

    Args:
        cluster: The client to use.
        copies: The number of copies of each value. All clients of a key must use the same number.
        hot_reads: If nonzero, only keys with more reads per second than this, from this process or from all
            clients combined, are copied. Such a copy may be stale for up to five seconds.
    """

    def __init__(self, cluster: Cluster[Any], copies: int = COPIES_DEFAULT, *, hot_reads: int = 0) -> None:
        self._driver, self._steps = BlockingDriver(cluster), _SpreadSteps(copies, hot_reads)

    @property
    def counts(self) -> SpreadCounts:
        """Statistics on the hot keys that servers have reported."""
        return self._steps.counts

    def get(self, key: str) -> bytes | None:
        """Return the value from a random copy, or from the first copy if that one is missing."""
        return self._driver.run(self._steps.get(key))

    def set(self, key: str, value: Argument, ttl: Duration) -> None:
        """Set all copies. On failure, a note on the exception states how many may be stale until they
        expire.
        """
        self._driver.run(self._steps.set(key, value, ttl))

    def delete(self, key: str) -> None:
        """Delete all copies."""
        self._driver.run(self._steps.delete(key))
