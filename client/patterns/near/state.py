"""The near cache that `NearCache`, `AsyncNearCache` and Django share. They differ only in how callers wait.

Invalidation messages normally drop a copy at once. A server cannot send them for every change, for example
while it is partitioned, so each copy also expires at the staleness bound.
"""

import logging
import threading
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Final, TypedDict

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import ClusterError, UsageError, raise_first_error
from pycluster.client.forks import check_fork, track_forks
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.near.hot_keys import HOT_READS_PER_S_DEFAULT, WINDOW_MS, HotKeys
from pycluster.client.patterns.near.store import BYTES_MAX_DEFAULT, MISSING, NearEntry, NearStore
from pycluster.client.patterns.near.tracking import Command, TrackingConnection
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.steps.keys import canonical_key
from pycluster.runtime import clock
lazy from pycluster.client.async_cluster import AsyncCluster
lazy from pycluster.client.cluster import Cluster

log = logging.getLogger(__name__)

SIZE_MAX_DEFAULT: Final = 10_000
STALENESS_BOUND_DEFAULT_S: Final = 5.0
RECONNECT_DELAY_MS: Final = 250
NS_PER_MS: Final = 1_000_000

type Client = Cluster[Any] | AsyncCluster[Any]
type Decode = Callable[[Sequence[Any]], tuple[Callable[[], Any], int | None] | None]
"""Takes the values of several keys. Returns a factory for the result and the result's validity in ms, or None
if the result is uncacheable.
"""


class NearSettings(TypedDict, total=False):
    """The near cache's keyword arguments, for type checkers. See :class:`NearState` for their meaning."""

    size: int
    bytes_max: int
    bound: Duration
    hot_reads: int


class PendingCopy:
    """A placeholder, and the tracked reads that will fill it. A reply is `MISSING` until it arrives."""

    def __init__(self, entry: NearEntry, commands: Sequence[Command], decode: Decode) -> None:
        self.entry, self.commands, self.decode = entry, commands, decode
        self.replies: list[Any] = [MISSING] * len(commands)
        self.started_ms = clock.monotonic_ms()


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
        bytes_max: The maximum total size of the copies' keys and values.
        bound: The maximum staleness of a returned value, in seconds or as a timedelta.
        hot_reads: Keys with more reads per second than this, from this process or from all clients combined,
            are cached locally. 0 caches all keys.
    """

    _cluster: Client
    _queries_candidates = True

    def __init__(
        self,
        *,
        size: int = SIZE_MAX_DEFAULT,
        bytes_max: int = BYTES_MAX_DEFAULT,
        bound: Duration = STALENESS_BOUND_DEFAULT_S,
        hot_reads: int = HOT_READS_PER_S_DEFAULT,
    ) -> None:
        if size < 1 or bytes_max < 1 or hot_reads < 0:
            raise UsageError("size and bytes_max must be at least 1, and hot_reads at least 0")
        self._store = NearStore(size, bytes_max)
        self.lookup = self._store.get
        """Returns the local copy of a key's value, or
        :data:`~pycluster.client.patterns.near.store.MISSING`.
        """
        self._bound_ms = to_milliseconds(bound, "bound")
        self._hot = HotKeys(hot_reads)
        self._links: dict[Address, TrackingConnection] = {}
        self._lock = threading.RLock()
        self._is_active = False
        track_forks(self)

    def reset_after_fork(self) -> None:
        """Drop the connections in a forked child. The parent still uses them."""
        for link in self._links.values():
            link.abandon()
        self._links, self._lock = {}, threading.RLock()

    @property
    def counts(self) -> NearCounts:
        """Current statistics: local copies, reported hot keys, and servers that do not report hot keys."""
        links = [link for link in list(self._links.values()) if link.closed_at_ms is None]
        return NearCounts(
            copies=len(self._store),
            told=self._hot.reported_count(clock.monotonic_ms()),
            silent=sum(not link.reports_hot_keys for link in links),
        )

    def is_hot(self, key: str) -> bool:
        """Count a read that went to a server, and return whether the key should be cached locally."""
        key, now_ms = canonical_key(key), clock.monotonic_ms()
        if self._queries_candidates and self._hot.is_candidate(key):
            self._link_for(self._cluster, key)  # its heartbeats report whether the key is hot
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

    def _admits(self, key: str, reply: Any) -> bool:
        """Count a GET, and return whether its key is hot and its reply can fit."""
        return self.is_hot(key) and len(reply or "") < self._store.bytes_max

    def _start_copy(self, client: Client, copy: PendingCopy, on_done: Callable[[], object]) -> None:
        """Start a copy's reads without blocking. Any thread may call ``on_done``, once all have ended."""
        by_link: dict[TrackingConnection, list[int]] = {}
        for index, (_, key) in enumerate(copy.commands):
            if (link := self._link_for(client, key)) is None:
                on_done()
                return
            by_link.setdefault(link, []).append(index)
        countdown = list(range(len(by_link)))  # `pop` is atomic

        def on_replies(indexes: Sequence[int], replies: Sequence[Any]) -> None:
            for index, reply in zip(indexes, replies, strict=False):
                copy.replies[index] = reply
            if countdown.pop() == 0:
                on_done()

        for link, indexes in by_link.items():
            link.read([copy.commands[index] for index in indexes], partial(on_replies, indexes))

    def _finish_copy(self, copy: PendingCopy) -> None:
        """Store a copy if all its reads have succeeded, or else remove its placeholder."""
        entry, replies = copy.entry, copy.replies.copy()
        try:
            raise_first_error(replies)
            if MISSING not in replies and (decoded := copy.decode(replies)) is not None:
                factory, valid_ms = decoded
                valid_ms = self._bound_ms if valid_ms is None else min(valid_ms, self._bound_ms)
                size_bytes = sum(len(one) for one in (*entry.keys, *replies) if isinstance(one, (bytes, str)))
                self._store.put(entry, factory, (copy.started_ms + valid_ms) * NS_PER_MS, size_bytes)
        except ClusterError as exc:
            log.info("not caching %s locally: %s", describe_key(copy.commands[0][1]), exc)
        finally:
            self._store.cancel_reservation(entry)

    def _link_for(self, client: Client, key: str) -> TrackingConnection | None:
        """Return the connection to the primary of ``key``, which connects in the background if it is new."""
        check_fork()
        with self._lock:
            if not self._is_active:
                return None
            try:
                node = client._executor.router.node_for(key, None)  # `primary_of` can block
                link, retry_ms = self._links.get(node), clock.monotonic_ms() - RECONNECT_DELAY_MS
                if link is None or link.is_closed_since(retry_ms):
                    link = TrackingConnection(
                        self, node, client.options, self._store, self._hot, self._bound_ms
                    )
                    self._links = {
                        at: one for at, one in self._links.items() if not one.is_closed_since(retry_ms)
                    }
                    self._links[node] = link
            except (ClusterError, OSError, RuntimeError) as exc:  # no primary, descriptor or thread
                log.info("not caching %s locally: %s", describe_key(key), exc)
                return None
            return link

    def _deactivate(self) -> Iterable[TrackingConnection]:
        """Close the connections, which drops all copies, and return the connections."""
        check_fork()
        with self._lock:
            links, self._links, self._is_active = self._links.values(), {}, False
        for link in links:
            link.close()
        return links
