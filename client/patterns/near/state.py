"""State shared by the blocking and async near caches: local copies, hot keys and the staleness bound.

Invalidation messages normally drop a copy at once. A server cannot send them for every change, for example
while it is partitioned, so each copy also expires at the staleness bound.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, TypeAlias, TypedDict

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import ResponseError, UsageError
from pycluster.client.patterns.near.hot_keys import (
    HOT_KEYS_COMMAND,
    HOT_READS_PER_S_DEFAULT,
    WINDOW_MS,
    HotKeys,
)
from pycluster.client.patterns.near.store import NearStore
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.protocol.resp import encode
from pycluster.runtime import clock

SIZE_MAX_DEFAULT: Final = 10_000
STALENESS_BOUND_DEFAULT_S: Final = 5.0
HEARTBEATS_PER_STALENESS_BOUND: Final = 4
NS_PER_MS: Final = 1_000_000
HOT_KEYS_INTERVAL_MS: Final = 1_000
"""Minimum interval between hot key queries to a server."""

TRACKING_COMMAND: Final = ("CLIENT", "TRACKING", "ON")
HEARTBEAT_COMMAND: Final = ("CLUSTER", "INFO")
"""The heartbeat command. A reply shows that the server is alive, and its epoch changes when slots move."""

Decode: TypeAlias = Callable[[Sequence[Any]], tuple[Callable[[], Any], int | None] | None]
"""Takes the values of several keys. Returns a factory for the result and the result's validity in ms, or None
if the result is uncacheable.
"""


class NearSettings(TypedDict, total=False):
    """The near cache's keyword arguments, for type checkers. See :class:`NearState` for their meaning."""

    size: int
    bound: Duration
    hot_reads: int


@attrs.define(eq=False)
class TrackingHealth:
    """The tracking state of one server.

    Attributes:
        epoch: The cluster epoch that the server last reported.
        reports_hot_keys: Whether the server reports hot keys. Only pycluster does, and only to users allowed
            to run ``HOTKEYS TOP``.
        last_query_ms: When the server was last queried for hot keys.
    """

    epoch: str = ""
    reports_hot_keys: bool = True
    last_query_ms: int = -HOT_KEYS_INTERVAL_MS


@attrs.frozen(kw_only=True)
class NearCounts:
    """Current statistics of a near cache.

    Attributes:
        copies: The number of values cached in this process.
        told: The number of keys that are hot because a server reported them, based on the reads of all
            clients.
        silent: The number of servers that do not report hot keys. Their keys are cached only if this process
            alone exceeds the threshold.
    """

    copies: int
    told: int
    silent: int


class NearState:
    """The local copies of one process.

    Args:
        size: The maximum number of local copies.
        bound: The maximum staleness of a returned value, in seconds or as a timedelta.
        hot_reads: Keys with more reads per second than this, from this process or from all clients combined,
            are cached locally. 0 caches all keys.
    """

    def __init__(
        self,
        *,
        size: int = SIZE_MAX_DEFAULT,
        bound: Duration = STALENESS_BOUND_DEFAULT_S,
        hot_reads: int = HOT_READS_PER_S_DEFAULT,
    ) -> None:
        if size < 1 or hot_reads < 0:
            raise UsageError("size must be at least 1, and hot_reads at least 0")
        self._store = NearStore(size)
        self.lookup = self._store.get
        """Returns the local copy of a key's value, or
        :data:`~pycluster.client.patterns.near.store.MISSING`.
        """
        self._bound_ms = to_milliseconds(bound, "bound")
        self._hot = HotKeys(hot_reads)
        self._heartbeat_interval_ms = max(1, self._bound_ms // HEARTBEATS_PER_STALENESS_BOUND)
        self._links: Mapping[Address, Any] = {}

    @property
    def counts(self) -> NearCounts:
        """Current statistics: local copies, reported hot keys, and servers that do not report hot keys."""
        healths = [link.health for link in list(self._links.values())]
        return NearCounts(
            copies=len(self._store),
            told=self._hot.reported_count(clock.monotonic_ms()),
            silent=sum(not health.reports_hot_keys for health in healths),
        )

    def is_hot(self, key: str) -> bool:
        """Count a read that went to a server, and return whether the key should be cached locally."""
        now_ms = clock.monotonic_ms()
        # Local reads are not counted, so a hot key has no recent count when its copy expires.
        return self._hot.record_read(key, now_ms) or self._store.has_just_expired(
            key, (now_ms - WINDOW_MS) * NS_PER_MS
        )

    def drop(self, keys: Iterable[str]) -> None:
        """Evict keys that this process is changing, so that it reads its own writes."""
        self._store.drop(keys)

    def clear(self) -> None:
        """Evict all local copies."""
        self._store.clear()

    def __len__(self) -> int:
        return len(self._store)

    def _valid_until_ns(self, valid_ms: int | None, now_ms: int) -> int:
        """Return the expiry time of a local copy whose read started at ``now_ms``."""
        return (now_ms + (self._bound_ms if valid_ms is None else min(valid_ms, self._bound_ms))) * NS_PER_MS

    def _handle_push(self, message: Sequence[Any]) -> None:
        """Handle an invalidation message for specific keys or for all keys."""
        if len(message) == 2 and message[0] in (b"invalidate", "invalidate"):
            if message[1] is None:
                self._store.clear()
            else:
                self._store.drop([encode(key).decode("utf-8", "surrogateescape") for key in message[1]])

    def _heartbeat_commands(self, health: TrackingHealth | None, now_ms: int) -> list[Sequence[str]]:
        """Return the commands of one heartbeat, including a hot key query if one is due."""
        is_due = health is None or (
            health.reports_hot_keys and now_ms - health.last_query_ms >= HOT_KEYS_INTERVAL_MS
        )
        return [HEARTBEAT_COMMAND, HOT_KEYS_COMMAND] if is_due and self._hot.reads else [HEARTBEAT_COMMAND]

    def _handle_heartbeat(self, health: TrackingHealth, replies: Sequence[Any], sent_ms: int) -> None:
        """Handle the replies to a heartbeat.

        A new epoch clears the cache, because the server may have stopped tracking keys whose slots moved.
        """
        reply, *told = replies
        if told:
            health.last_query_ms, health.reports_hot_keys = sent_ms, not isinstance(told[0], Exception)
            if health.reports_hot_keys:
                self._hot.record_reports(told[0], sent_ms)
        text = "" if isinstance(reply, ResponseError) else encode(reply).decode("utf-8", "replace")
        epoch = text.partition("cluster_current_epoch:")[2].partition("\r")[0]
        if health.epoch and epoch != health.epoch:
            self._store.clear()
        health.epoch = epoch


def group_by_node(primary_of: Callable[[str], Address], keys: Sequence[str]) -> dict[Address, list[int]]:
    """Group the indexes of ``keys`` by the primary that serves each key."""
    found: dict[Address, list[int]] = {}
    for position, key in enumerate(keys):
        found.setdefault(primary_of(key), []).append(position)
    return found
