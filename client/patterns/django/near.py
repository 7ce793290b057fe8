"""The near cache of the Django backend, which all threads and event loops of a process share.

Callers only read local copies and nominate hot keys. The listener thread makes the copies, so a tracking
connection never blocks a caller or an event loop. A copy holds bytes, which each caller deserializes.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple, TypeVar

from pycluster.client.cluster import Cluster
from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.forks import check_fork
from pycluster.client.patterns.cache.tags import Tags, tags_of
from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.near.near_cache import NearCache
from pycluster.client.patterns.near.state import NearSettings
from pycluster.client.patterns.near.store import NearEntry
from pycluster.client.patterns.steps.steps import Steps, read_request
from pycluster.client.patterns.values.envelope import (
    FLAG_COMPRESSED,
    FOREVER_MS,
    MAGIC,
    Entry,
    parse_if_tagged,
    plain_header,
    stored_tags,
)
from pycluster.client.protocol.resp import encode
from pycluster.client.routing.circuit_breaker import PROBE_BUDGET
from pycluster.runtime import clock

log = logging.getLogger(__name__)

R = TypeVar("R")

HOT_READS_PER_S_DEFAULT: Final = 2
COPY_BYTES_MAX: Final = 256 * 1_024
NOMINATIONS_MAX: Final = 256
"""Maximum number of keys that wait for their copy. Further keys are nominated by a later read."""
PAUSE_AFTER_FAILURE_MS: Final = 250

_near_caches: Final[dict[tuple[object, ...], SharedNearCache]] = {}


def near_cache_for(client: Cluster[Any], tag_prefix: str, option: object) -> SharedNearCache:
    """Return the process's near cache for a value of the ``near_cache`` option. Raises UsageError."""
    settings = {} if option is True else option
    names = NearSettings.__annotations__.keys()
    if not isinstance(settings, Mapping) or not settings.keys() <= names:
        raise UsageError(f"invalid near_cache {option!r}; expected True or a dict with {', '.join(names)}")
    for count in ("size", "hot_reads"):
        if not isinstance(settings.get(count, 0), int):
            raise UsageError(f"the near_cache's {count} must be an integer, got {settings[count]!r}")
    name = id(client), tag_prefix, repr(settings)
    if name not in _near_caches:
        _near_caches.setdefault(name, SharedNearCache(client, tag_prefix, settings))
    return _near_caches[name]


def drop_copies(keys: Collection[str]) -> None:
    """Evict keys after a write, whatever its outcome. Any alias in ``CACHES`` may hold copies of them."""
    if _near_caches:
        for near in _near_caches.copy().values():
            near.drop(keys)


def changing(keys: Collection[str], steps: Steps[R]) -> Steps[R]:
    """Run ``steps``, and then call :func:`drop_copies`."""
    try:
        return (yield from steps)
    finally:
        drop_copies(keys)


class _Nomination(NamedTuple):
    """A value that a caller has read at ``read_ms``. ``entry`` is None for an integer."""

    placeholder: NearEntry
    raw: bytes
    entry: Entry | None
    tags: Tags
    read_ms: int


class SharedNearCache(NearCache):
    """A near cache whose copies are integers or plain envelopes. Its thread starts with the first hot key."""

    _THREAD_NAME = "pycluster-django-near-cache"

    def __init__(self, cluster: Cluster[Any], tag_prefix: str, settings: Mapping[str, Any]) -> None:
        options: dict[str, Any] = {"hot_reads": HOT_READS_PER_S_DEFAULT, **settings}
        super().__init__(cluster, **options)
        self._untagged = Tags(tag_prefix, ())
        self._paused_until_ms = 0

    def _init_connections(self) -> None:
        super()._init_connections()
        self._thread = None  # a forked child that never reads a hot key needs no thread
        self._nominations: dict[str, _Nomination] = {}
        self._start_lock = threading.Lock()

    def record_read(self, key: str, raw: object) -> None:
        """Count a server's reply to a GET, and nominate the value for a copy if its key is hot."""
        check_fork()
        if type(raw) is not bytes or not 0 < len(raw) <= COPY_BYTES_MAX or not self.is_hot(key):
            return
        now_ms, nominations = clock.monotonic_ms(), self._nominations
        if key in nominations or len(nominations) >= NOMINATIONS_MAX or now_ms < self._paused_until_ms:
            return
        entry, tags = None, self._untagged
        if raw[0] == MAGIC:
            entry = parse_if_tagged(raw, stored_tags(raw))
            if entry is None or entry.flags & ~FLAG_COMPRESSED or entry.fresh_until_ms != FOREVER_MS:
                return
            tags = tags_of(tags.prefix, entry)
        elif not raw.removeprefix(b"-").isdigit():
            return
        if self._ensure_listener():
            nomination = _Nomination(self._store.reserve([key, *tags.keys]), raw, entry, tags, now_ms)
            if nominations.setdefault(key, nomination) is not nomination:
                self._store.cancel_reservation(nomination.placeholder)
            self._wake_listener()

    def _ensure_listener(self) -> bool:
        with self._start_lock:
            if self._thread is None:
                try:
                    self._start_listener()
                except RuntimeError as exc:
                    self._thread, self._paused_until_ms = None, clock.monotonic_ms() + self._bound_ms
                    log.warning("the near cache is inactive, because its thread cannot start: %s", exc)
            return self._thread is not None

    def _connect_to_candidates(self) -> None:
        """Do nothing: with a low threshold, every key that was read would be a candidate."""

    def _run_pending(self) -> bool:
        """Make only one copy, so that invalidations do not wait behind the nominations."""
        nominations = self._nominations  # a fork replaces the attribute
        key = next(iter(nominations.copy()), None)
        if key is None:
            return False
        nomination, is_stored = nominations[key], False
        try:
            if nomination.placeholder.valid and clock.monotonic_ms() >= self._paused_until_ms:
                is_stored = self._copy(key, nomination)
        except UnreadableValueError as exc:
            log.info("not caching %s locally: %s", key, exc)
        except ClusterError as exc:
            log.info("not caching %s locally: %s", key, exc)
            # If all callers are async, no other command updates this client's slot table.
            probes = [read_request("EXISTS", one) for one in nomination.placeholder.keys]
            self._cluster.run_each(probes, PROBE_BUDGET)
            self._paused_until_ms = clock.monotonic_ms() + PAUSE_AFTER_FAILURE_MS
        finally:
            del nominations[key]
            if not is_stored:
                self._store.cancel_reservation(nomination.placeholder)
        return bool(self._nominations)

    def _copy(self, key: str, nomination: _Nomination) -> bool:
        """Read a value again, with tracking, and store it if it is unchanged and valid."""
        placeholder, raw, entry, tags, read_ms = nomination
        plain = raw if entry is None else plain_header(entry.code) + entry.payload()
        if len(plain) > COPY_BYTES_MAX:
            return False
        *replies, ttl_ms = self._read([*(("GET", one) for one in placeholder.keys), ("PTTL", key)])
        current, *versions = (None if reply is None else encode(reply) for reply in replies)
        # The caller's client may know of a failover that this one has missed, so their reads must agree.
        if current != raw or (entry is not None and tags.encode_versions(versions) != entry.tags):
            return False
        # A server reports an expiry only when it deletes the key, which can be later. PTTL may round up.
        until_ns = self._valid_until_ns(None if ttl_ms == -1 else ttl_ms - 1, read_ms)
        self._store.put(placeholder, lambda: plain, until_ns, len(plain))
        return True
