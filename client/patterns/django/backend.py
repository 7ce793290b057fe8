"""The base of the Django cache backend: cluster access and outage handling."""

import warnings
from collections.abc import AsyncIterator, Callable, Collection, Container, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final, Self

from django.conf import settings as site
from django.core.cache.backends.base import (
    DEFAULT_TIMEOUT,
    MEMCACHE_MAX_KEY_LENGTH,
    BaseCache,
    CacheKeyWarning,
    default_key_func,
    memcache_key_warnings,
)

from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.forks import defer_forks
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.cache.settings import is_switched_off
from pycluster.client.patterns.django.add_markers import is_marker_key
from pycluster.client.patterns.django.arguments import to_seconds
from pycluster.client.patterns.django.clear_script import clear_by_script
from pycluster.client.patterns.django.clients import CLIENTS
from pycluster.client.patterns.django.deletion import KeyDeletion
from pycluster.client.patterns.django.key_pattern import (
    KEY_MARKER,
    KeyPattern,
    default_key_pattern,
    infer_hashed_key_pattern,
    infer_key_pattern,
)
from pycluster.client.patterns.django.near_registry import drop_copies
from pycluster.client.patterns.django.options import parse_options, parse_text, split_location
from pycluster.client.patterns.django.suppressed_adds import (
    SUPPRESSED_ADDS,
    drops_deletion,
    forget_adds,
    forget_after,
    record_suppressed_add,
)
from pycluster.client.patterns.drivers.deletion_queue import Delete, is_queued
from pycluster.client.patterns.drivers.dropped import record_dropped
from pycluster.client.patterns.steps.keys import key_text
from pycluster.client.patterns.steps.outages import AnyCluster, OutagePolicy, is_available
from pycluster.client.patterns.steps.scan_deletion import DELETE_BATCH_SIZE, ScanDeletion, escape_glob
from pycluster.client.patterns.steps.steps import Steps
from pycluster.client.routing.outages import assess_failure
from pycluster.runtime import clock
lazy from pycluster.client.async_cluster import AsyncCluster
lazy from pycluster.client.cluster import Cluster
lazy from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver

type OnSuppressed = Callable[[AnyCluster, ClusterError], object]

_MAKE_KEY: Final = BaseCache.make_key


class Backend(BaseCache):  # type: ignore[misc]  # Django has no types
    """Configuration and cluster access for a Django cache. The subclass implements the cache API."""

    enabled = True
    """If False, cached functions always run, reads miss and writes are dropped. Locks still work."""
    _driver: BlockingDriver | None = None

    def __init__(self, location: str | list[str], params: dict[str, Any]) -> None:
        super().__init__(params)
        self._params = params
        options = parse_options(location, self.key_prefix, params.get("OPTIONS", {}))
        self.enabled = options.enabled and not is_switched_off()
        self._ignore_exceptions = (
            parse_text("IGNORE_EXCEPTIONS", getattr(site, "DJANGO_REDIS_IGNORE_EXCEPTIONS", False))
            if options.ignore_exceptions is None
            else options.ignore_exceptions
        )
        self._config, self._values, self.near_cache = options.config, options.values, options.values.near
        if self._ignore_exceptions:
            self._values.markers.is_enabled = True
        self._cache_options: dict[str, Any] = {
            "serializer": options.values.values.codec.serializer,
            "compress_above": options.values.values.compress_above,
            "outage": "allow" if self._ignore_exceptions else "raise",
            "verify_hits": options.verify_hits,
        }

    def run[R](self, steps: Steps[R]) -> R:
        """Run the steps of a pattern that is built on this cache, such as ``Database``."""
        return CLIENTS.blocking_driver(self._config).run(steps)

    def _run[R](
        self,
        key: str,
        steps: Steps[R],
        fallback: R,
        on_suppressed: OnSuppressed | None = None,
        *,
        is_admission: bool = False,
    ) -> R:
        """Run ``steps``. Return ``fallback`` if the cache is disabled, or if the cluster is unavailable and
        ``ignore_exceptions`` is set. See :meth:`OutagePolicy.run_with_fallback` for the other arguments.
        """
        if not self.enabled:
            return fallback
        driver = self._driver or self._find_driver()
        if self._ignore_exceptions:
            steps = self._with_fallback(driver.client, key, steps, fallback, on_suppressed, is_admission)
        return driver.run(steps)

    async def _arun[R](
        self,
        key: str,
        steps: Steps[R],
        fallback: R,
        on_suppressed: OnSuppressed | None = None,
        *,
        is_admission: bool = False,
    ) -> R:
        if not self.enabled:
            return fallback
        driver = CLIENTS.async_driver(self._config)
        if self._ignore_exceptions:
            steps = self._with_fallback(driver.client, key, steps, fallback, on_suppressed, is_admission)
        return await driver.run(steps)

    def _with_fallback[R](
        self,
        client: AnyCluster,
        key: str,
        steps: Steps[R],
        fallback: R,
        on_suppressed: OnSuppressed | None,
        is_admission: bool,
    ) -> Steps[R]:
        on_error = None if on_suppressed is None else partial(on_suppressed, client)
        policy = OutagePolicy(client.breaker, "allow")
        return policy.run_with_fallback(key, steps, lambda _: fallback, on_error, is_admission=is_admission)

    # Locks that this process has not acquired: see `suppressed_adds`.

    def _adding(self, name: str, value: Any, ttl_ms: int | None) -> Steps[bool]:
        return self._overwriting((name,), self._values.add(name, value, ttl_ms, may_be_lock=True), True)

    def _setting(
        self, name: str, value: Any, ttl_ms: int | None, tags: Iterable[str], nx: bool, xx: bool
    ) -> Steps[bool]:
        return self._overwriting((name,), self._values.set({name: value}, ttl_ms, tags, nx, xx), nx)

    def _reading(self, names: dict[str, Any]) -> Steps[dict[Any, Any]]:
        found = yield from self._values.get_many(names, self._ignore_exceptions)
        if SUPPRESSED_ADDS:
            forget_adds((self._config.name, name) for name, key in names.items() if key in found)
        return found

    def _overwriting[R](
        self, names: Iterable[str], steps: Steps[R], is_conditional: bool = False
    ) -> Steps[R]:
        if not SUPPRESSED_ADDS:
            return steps
        return forget_after(steps, [(self._config.name, name) for name in names], is_conditional)

    def _mark_as_value(self, name: str) -> None:
        SUPPRESSED_ADDS.pop((self._config.name, name), None)

    def _drops_deletion(self, name: str, **options: bool) -> bool:
        return drops_deletion((self._config.name, name), **options)

    def _keys_to_delete(self, names: Collection[str]) -> Collection[str]:
        return [name for name in names if not self._drops_deletion(name)] if SUPPRESSED_ADDS else names

    # The consequences of a write whose error is suppressed. `done` lists the keys of a batch that succeeded.

    def _suppressed_add(self, name: str, ttl_ms: int | None) -> OnSuppressed:
        return lambda _client, _error: record_suppressed_add((self._config.name, name), ttl_ms)

    def _suppressed_set(
        self, names: Iterable[str], ttl_ms: int | None, done: Container[str] = ()
    ) -> OnSuppressed:
        if ttl_ms == 0:
            return self._suppressed_deletion(names, done)
        called_us = clock.monotonic_us()

        def queue(client: AnyCluster, error: ClusterError) -> None:
            keys = [one for one in names if not (one in done or self._drops_deletion(one, is_write=True))]
            record_dropped(
                _queue(client, keys, self._values.replay_deletions, called_us, is_write=True), error
            )

        return queue

    def _suppressed_deletion(self, names: Iterable[str], done: Container[str] = ()) -> OnSuppressed:
        called_us = clock.monotonic_us()

        def queue(client: AnyCluster, error: ClusterError) -> None:
            keys = [
                one for one in names if not (one in done or self._drops_deletion(one, even_if_expired=True))
            ]
            _queue_or_raise(client, keys, self._values.replay_deletions, error, called_us)

        return queue

    def _suppressed_invalidation(self, tag_keys: Iterable[str], done: Container[str]) -> OnSuppressed:
        return lambda client, error: _queue_or_raise(
            client, [key for key in tag_keys if key not in done], self._values.invalidate, error
        )

    def _find_driver(self) -> BlockingDriver:
        """Look up the blocking driver, and keep it in ``_driver`` for the hot paths."""
        self._driver = CLIENTS.blocking_driver(self._config)
        return self._driver

    @contextmanager
    def _suppress_outages(self) -> Iterator[None]:
        """Suppress outage errors if ``ignore_exceptions`` is set.

        Used for commands that are sent to all nodes. Such commands wait for an unavailable node.
        """
        try:
            yield
        except ClusterError as exc:
            if not self._ignores(exc):
                raise

    def _ignores(self, error: ClusterError) -> bool:
        """Return whether ``ignore_exceptions`` suppresses an error."""
        return bool(self._ignore_exceptions and assess_failure(error).falls_back)

    def _ttl_ms(self, timeout: Any) -> int | None:
        """Convert a Django timeout to a TTL. None means no expiry, and 0 means that the value is not
        stored.
        """
        if timeout is DEFAULT_TIMEOUT:
            timeout = self.default_timeout
        if type(timeout) is int and timeout > 0:
            return timeout * 1_000
        return None if timeout is None else max(0, round(to_seconds(timeout) * 1_000))

    def _with_prefix(self, prefix: str) -> Self:
        """Return a backend for deletions under another ``KEY_PREFIX``. It starts no near cache of its own."""
        options = {**self._params.get("OPTIONS", {}), "near_cache": False}
        return type(self)(self._config.urls, {**self._params, "KEY_PREFIX": prefix, "OPTIONS": options})

    def make_and_validate_key(self, key: Any, version: Any = None) -> Any:
        if version is not None and type(version) is not int:
            self._validate_version(version)
        name = self.make_key(key, version=version)
        self.validate_key(name)
        return name

    def _validate_version(self, version: object) -> None:
        """Refuse a version whose keys ``clear`` would mistake for those of another ``KEY_PREFIX``."""
        if isinstance(self.version, int) and not str(version).removeprefix("-").isdecimal():
            raise UsageError(
                f"clear() would keep the keys of version {version!r}; use integers, or make VERSION a string"
            )

    def validate_key(self, key: Any) -> None:
        # Django's check is slow, so it sees only the keys that it may warn about.
        if type(key) is not str or len(key) > MEMCACHE_MAX_KEY_LENGTH or " " in key or not key.isprintable():
            for warning in memcache_key_warnings(key):
                text = warning.replace(repr(key), repr(describe_key(key)))
                warnings.warn(text, CacheKeyWarning, stacklevel=1)  # shown once per key, as by Django

    def _make_full_keys(self, keys: Iterable[Any], version: int | None) -> dict[str, Any]:
        """Map the full name of each key to the key."""
        if not self._has_default_keys():
            return {self.make_and_validate_key(key, version=version): key for key in keys}
        if version is not None:
            self._validate_version(version)
        prefix = self.make_key("", version)
        names = {f"{prefix}{key!s}": key for key in keys}
        if (
            getattr(self.validate_key, "__func__", None) is not Backend.validate_key
            or " " in (joined := "".join(names))
            or not joined.isprintable()
            or max(map(len, names), default=0) > MEMCACHE_MAX_KEY_LENGTH
        ):
            for name in names:
                self.validate_key(name)
        return names

    def _has_default_keys(self) -> bool:
        """Return whether Django's default key function makes the full keys."""
        return (
            self.key_func is default_key_func
            and getattr(self.make_key, "__func__", None) is _MAKE_KEY
            and getattr(self.make_and_validate_key, "__func__", None) is Backend.make_and_validate_key
        )

    def _key_pattern(self) -> KeyPattern:
        """Return the form of this cache's keys."""
        if self._has_default_keys() and type(self.version) is int:
            return default_key_pattern(f"{self.key_prefix!s}:")
        return infer_key_pattern(self.make_key, self.version)

    def close(self, **_: Any) -> None:
        """Do nothing. Django calls this after each request, and the next request reuses the connections."""

    async def aclose(self, **_: Any) -> None:
        """Async version of :meth:`close`."""

    @property
    def _client(self) -> Cluster[Any]:
        return CLIENTS.blocking_driver(self._config).client

    @property
    def _aclient(self) -> AsyncCluster[Any]:
        return CLIENTS.async_driver(self._config).client

    def _key_affixes(self, version: int | None) -> tuple[str, str]:
        """Return the text before and after a key in its full name. Raises ``UsageError`` for hashed keys."""
        prefix, marker, suffix = self.make_key(KEY_MARKER, version=version).partition(KEY_MARKER)
        if not marker or KEY_MARKER in suffix:
            raise UsageError(
                "a pattern cannot match this cache's keys, because KEY_FUNCTION hashes or rewrites them; "
                "use clear() or delete_many()"
            )
        return prefix, suffix

    def _hashed_keys(self, version: int | None) -> KeyPattern | None:
        return infer_hashed_key_pattern(lambda key: self.make_key(key, version), *self._key_affixes(version))

    def _check_no_hashed_keys(self, version: int | None) -> None:
        """Raise ``UsageError`` if the cache holds a hashed key, which any pattern might have matched."""
        if (hashed := self._hashed_keys(version)) is not None:
            for key in self._scan(hashed.glob, None, "string"):
                _reject_if_hashed(key, hashed)

    async def _acheck_no_hashed_keys(self, version: int | None) -> None:
        if (hashed := self._hashed_keys(version)) is not None:
            async for key in self._ascan(hashed.glob, None, "string"):
                _reject_if_hashed(key, hashed)

    def _make_scan_pattern(self, pattern: str, version: int | None) -> str:
        prefix, suffix = self._key_affixes(version)
        return f"{escape_glob(prefix)}{pattern}{escape_glob(suffix)}"

    def _scan(self, pattern: str, itersize: int | None, type: str | None = None) -> Iterator[str]:
        """Yield the keys that match ``pattern``. With ``ignore_exceptions``, yield nothing during an
        outage.
        """
        if not self.enabled:
            return
        driver = CLIENTS.blocking_driver(self._config)
        if self._ignore_exceptions and not driver.run(is_available(driver.client.breaker, pattern)):
            return
        with self._suppress_outages():
            for name in driver.client.scan_iter(pattern, itersize or DELETE_BATCH_SIZE, type):
                if not (is_queued(driver.client, name) or is_marker_key(key_text(name))):
                    yield key_text(name)

    async def _ascan(self, pattern: str, itersize: int | None, type: str | None = None) -> AsyncIterator[str]:
        if not self.enabled:
            return
        driver = CLIENTS.async_driver(self._config)
        if self._ignore_exceptions and not await driver.run(is_available(driver.client.breaker, pattern)):
            return
        with self._suppress_outages():
            async for name in driver.client.scan_iter(pattern, itersize or DELETE_BATCH_SIZE, type):
                if not (is_queued(driver.client, name) or is_marker_key(key_text(name))):
                    yield key_text(name)

    def _start_deletion(self, pattern: str | KeyPattern, type: str | None) -> KeyDeletion:
        is_incomplete = isinstance(pattern, KeyPattern) and pattern.is_incomplete
        other_caches = _configured_key_patterns(self._config.urls) if is_incomplete else []
        return KeyDeletion(pattern, self._values, self.make_key, other_caches, type)

    def _clear_by_script(self, deletion: ScanDeletion, client: AnyCluster) -> Steps[bool]:
        """Try the fast path of ``clear``, which needs the node ports of a pycluster cluster."""
        router = client._executor.router
        slots = router.slots
        if not (
            isinstance(deletion, KeyDeletion)
            and deletion.is_clear
            and self._values.may_clear_by_script
            and self._has_default_keys()
            and slots.sharded
            and router.options.tokens.has_consistency_modes
        ):
            return False
        first_slots = filter(None, map(slots.any_slot_of, slots.primaries()))
        return (yield from clear_by_script(deletion, self._values, f"{self.key_prefix!s}:", first_slots))

    def _delete_matching(
        self, pattern: str | KeyPattern, itersize: int | None = None, type: str | None = None
    ) -> int:
        return self._run_deletion(self._start_deletion(pattern, type), itersize)

    def _run_deletion(self, deletion: ScanDeletion, itersize: int | None = None) -> int:
        if not self.enabled:
            return 0
        client = self._client
        client._ensure_loaded()
        for _ in deletion.passes(client):
            if self.run(self._clear_by_script(deletion, client)):
                continue
            for key in client.scan_iter(deletion.glob, itersize or DELETE_BATCH_SIZE, deletion.type):
                if deletion.add(key_text(key)):
                    self.run(deletion.delete_batch())
            self.run(deletion.finish_pass(client))
        return deletion.finish()

    async def _adelete_matching(
        self, pattern: str | KeyPattern, itersize: int | None = None, type: str | None = None
    ) -> int:
        return await self._arun_deletion(self._start_deletion(pattern, type), itersize)

    async def _arun_deletion(self, deletion: ScanDeletion, itersize: int | None = None) -> int:
        if not self.enabled:
            return 0
        driver = CLIENTS.async_driver(self._config)
        client = driver.client
        await client._ensure_loaded()
        for _ in deletion.passes(client):
            if await driver.run(self._clear_by_script(deletion, client)):
                continue
            async for key in client.scan_iter(deletion.glob, itersize or DELETE_BATCH_SIZE, deletion.type):
                if deletion.add(key_text(key)):
                    await driver.run(deletion.delete_batch())
            await driver.run(deletion.finish_pass(client))
        return deletion.finish()


def _queue(
    client: AnyCluster, keys: list[str], delete: Delete, called_us: int | None, *, is_write: bool = False
) -> int:
    """Queue deletions, and return the number of those that the queue has rejected."""
    with defer_forks():
        from pycluster.client.patterns.drivers.deletion_replay import queue_deletions

    try:
        return queue_deletions(client, keys, delete, is_write=is_write, called_us=called_us)
    finally:
        drop_copies(keys)


def _queue_or_raise(
    client: AnyCluster, keys: list[str], delete: Delete, error: ClusterError, called_us: int | None = None
) -> None:
    if _queue(client, keys, delete, called_us):
        error.add_note("raised despite ignore_exceptions, because no more deletions can be queued")
        raise error


def _configured_key_patterns(urls: list[str]) -> list[KeyPattern]:
    """Return the key patterns of the caches in Django's ``CACHES`` setting that use one of ``urls``."""
    caches = (
        BaseCache(params)
        for params in site.CACHES.values()
        if not set(urls).isdisjoint(split_location(params.get("LOCATION", ())))
    )
    return [infer_key_pattern(cache.make_key, cache.version) for cache in caches]


def _reject_if_hashed(key: str, hashed: KeyPattern) -> None:
    if hashed.matches(key):
        raise UsageError(
            f"a pattern cannot match {describe_key(key)}, because KEY_FUNCTION has hashed this long key; "
            "use clear() or delete_many()"
        )
