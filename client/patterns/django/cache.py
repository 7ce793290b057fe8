"""The Django cache backend, including the commonly used django-redis methods."""
# ruff: noqa: ASYNC109  Django calls the time to live "timeout"

import datetime
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, Unpack

from django.core.cache.backends.base import DEFAULT_TIMEOUT

from pycluster.client.errors import ClusterError, WrongTypeError
from pycluster.client.forks import defer_forks
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.cache.tags import Tags
from pycluster.client.patterns.django.arguments import seconds_until, to_seconds
from pycluster.client.patterns.django.backend import Backend
from pycluster.client.patterns.django.clients import CLIENTS
from pycluster.client.patterns.django.deletion import is_lock_state, may_be_lock_state
from pycluster.client.patterns.django.suppressed_adds import SUPPRESSED_ADDS
from pycluster.client.patterns.freshness.loads import process_loads
from pycluster.client.patterns.freshness.recording import check_plain_read
from pycluster.client.patterns.near.store import MISSING
from pycluster.client.patterns.steps.outages import InOutage
from pycluster.client.patterns.values.parts import is_part_key
from pycluster.client.routing.outages import assess_failure
lazy from pycluster.client.patterns.cache.policy import PolicySettings
lazy from pycluster.client.patterns.django.cached import DjangoCached
lazy from pycluster.client.patterns.django.lock import AsyncCacheLock, CacheLock
lazy from pycluster.client.patterns.freshness.rows import DependencySource, Rows
lazy from pycluster.client.patterns.steps.durations import Duration

CLEAR_TAG: Final = "django.clear"
"""A tag of all cached results if ``clear()`` cannot recognise the keys that KEY_FUNCTION returns."""


def _is_only_copy_of_session(key: object) -> bool:
    """Return whether a key belongs to Django's ``cache`` session engine, and not to ``cached_db``.

    That engine forgets a session whose read has failed, so a logout would delete nothing, and the old cookie
    would be valid after the outage. A failed read therefore deletes the session.
    """
    prefix = "django.contrib.sessions.cache"
    return type(key) is str and key.startswith(prefix) and not key.startswith("d_db", len(prefix))


class ClusterCache(Backend):
    """A Django cache backend for a pycluster, Redis or Valkey cluster, or for a standalone server.

    ``LOCATION`` is a URL, a list of URLs, or a comma-separated string of URLs. ``OPTIONS`` accepts
    ``serializer`` ("json", "msgpack" or "pickle"), ``compress_above``, ``ignore_exceptions``, ``enabled``,
    ``verify_hits``, ``near_cache``, and any client setting. With ``ignore_exceptions``, the cache behaves as
    if it were empty while the cluster is unavailable, and deletions are queued.
    """

    # Django's cache API, sync and async.

    def add(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        # Report success during an outage. Otherwise the session backend would try thousands of other keys.
        ttl_ms = self._ttl_ms(timeout)
        try:
            steps = self._adding(name, value, ttl_ms)
            return self._run(name, steps, True, self._suppressed_add(name, ttl_ms), is_admission=True)
        except ClusterError as exc:
            if not self._ignores(exc):
                raise
            return False  # a local timeout must not admit a caller that uses `add` as a lock

    async def aadd(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> bool:
        name = self.make_and_validate_key(key, version=version)
        ttl_ms = self._ttl_ms(timeout)
        try:
            steps = self._adding(name, value, ttl_ms)
            return await self._arun(name, steps, True, self._suppressed_add(name, ttl_ms), is_admission=True)
        except ClusterError as exc:
            if not self._ignores(exc):
                raise
            return False

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        name = self.make_and_validate_key(key, version=version)
        if not self.enabled:
            return default
        if process_loads:
            check_plain_read(name)
        near = self.near_cache
        if near is None or (raw := near.lookup(name)) is MISSING:
            driver = self._driver or self._find_driver()
            try:
                raw = driver.send(("GET", name), self._ignore_exceptions)
            except WrongTypeError as exc:
                raw = exc
            except ClusterError as exc:
                if _is_only_copy_of_session(key) and assess_failure(exc).falls_back:
                    self._suppressed_set([name], None)(driver.client, exc)
                raise
            if raw is None:
                if self._ignore_exceptions and _is_only_copy_of_session(key):
                    steps = self._values.delete_outdated([name])
                    self._run(name, steps, None, self._suppressed_set([name], None))
                return default
            if near is not None:
                near.record_read(name, raw)
        if SUPPRESSED_ADDS:
            self._mark_as_value(name)
        if (value := self._values.decode_plain(raw)) is not MISSING:
            return value
        return self._run(name, self._values.resolve(name, raw, default), default)

    async def aget(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        name = self.make_and_validate_key(key, version=version)
        if not self.enabled:
            return default
        if process_loads:
            check_plain_read(name)
        near = self.near_cache
        if near is None or (raw := near.lookup(name)) is MISSING:
            driver = CLIENTS.async_driver(self._config)
            try:
                raw = await driver.send(("GET", name), self._ignore_exceptions)
            except WrongTypeError as exc:
                raw = exc
            except ClusterError as exc:
                if _is_only_copy_of_session(key) and assess_failure(exc).falls_back:
                    self._suppressed_set([name], None)(driver.client, exc)
                raise
            if raw is None:
                if self._ignore_exceptions and _is_only_copy_of_session(key):
                    steps = self._values.delete_outdated([name])
                    await self._arun(name, steps, None, self._suppressed_set([name], None))
                return default
            if near is not None:
                near.record_read(name, raw)
        if SUPPRESSED_ADDS:
            self._mark_as_value(name)
        if (value := self._values.decode_plain(raw)) is not MISSING:
            return value
        return await self._arun(name, self._values.resolve(name, raw, default), default)

    def set(
        self,
        key: Any,
        value: Any,
        timeout: Any = DEFAULT_TIMEOUT,
        version: int | None = None,
        *,
        nx: bool = False,
        xx: bool = False,
        tags: Iterable[str] = (),
    ) -> bool:
        """Set a key and return whether it was set.

        With ``nx``, set it only if it does not exist. With ``xx``, set it only if it exists. See
        :meth:`invalidate` for ``tags``.
        """
        name = self.make_and_validate_key(key, version=version)
        ttl_ms = self._ttl_ms(timeout)
        steps = self._setting(name, value, ttl_ms, tags, nx, xx)
        return self._run(name, steps, False, None if nx else self._suppressed_set((name,), ttl_ms))

    async def aset(
        self,
        key: Any,
        value: Any,
        timeout: Any = DEFAULT_TIMEOUT,
        version: int | None = None,
        *,
        nx: bool = False,
        xx: bool = False,
        tags: Iterable[str] = (),
    ) -> bool:
        """Async version of :meth:`set`."""
        name = self.make_and_validate_key(key, version=version)
        ttl_ms = self._ttl_ms(timeout)
        steps = self._setting(name, value, ttl_ms, tags, nx, xx)
        return await self._arun(name, steps, False, None if nx else self._suppressed_set((name,), ttl_ms))

    def get_or_set(
        self,
        key: Any,
        default: Any,
        timeout: Any = DEFAULT_TIMEOUT,
        version: int | None = None,
        *,
        tags: Iterable[str] = (),
    ) -> Any:
        """Return a key's value, after setting a missing key to ``default`` or to the result of calling it.

        If one of the ``tags`` is invalidated during that call, the stored result is invalid too.
        """
        if (value := self.get(key, MISSING, version)) is not MISSING:
            return value
        name, ttl_ms = self.make_and_validate_key(key, version=version), self._ttl_ms(timeout)
        self._mark_as_value(name)
        versions = self._run(name, self._values.tag_versions(tags, ttl_ms), b"") if tags else b""
        value = default() if callable(default) else default
        if versions or not tags:
            self._run(name, self._values.add(name, value, ttl_ms, versions), False)
        return self.get(key, value, version)

    async def aget_or_set(
        self,
        key: Any,
        default: Any,
        timeout: Any = DEFAULT_TIMEOUT,
        version: int | None = None,
        *,
        tags: Iterable[str] = (),
    ) -> Any:
        """Async version of :meth:`get_or_set`."""
        if (value := await self.aget(key, MISSING, version)) is not MISSING:
            return value
        name, ttl_ms = self.make_and_validate_key(key, version=version), self._ttl_ms(timeout)
        self._mark_as_value(name)
        versions = await self._arun(name, self._values.tag_versions(tags, ttl_ms), b"") if tags else b""
        value = default() if callable(default) else default
        if versions or not tags:
            await self._arun(name, self._values.add(name, value, ttl_ms, versions), False)
        return await self.aget(key, value, version)

    def incr_version(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        """Move a value to another version, together with its TTL and tags. Return the new version."""
        old: int = self.version if version is None else version
        name, new_name = (self.make_and_validate_key(key, version=one) for one in (old, old + delta))
        if not self._run(name, self._values.move(name, new_name), False):
            raise ValueError(f"Key '{describe_key(key)}' not found")
        return old + delta

    async def aincr_version(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        old: int = self.version if version is None else version
        name, new_name = (self.make_and_validate_key(key, version=one) for one in (old, old + delta))
        if not await self._arun(name, self._values.move(name, new_name), False):
            raise ValueError(f"Key '{describe_key(key)}' not found")
        return old + delta

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        ttl_ms = self._ttl_ms(timeout)
        on_suppressed = self._suppressed_deletion((name,)) if ttl_ms == 0 else None
        steps = self._values.touch(name, ttl_ms)
        return self._run(name, steps, False, on_suppressed)

    async def atouch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        ttl_ms = self._ttl_ms(timeout)
        on_suppressed = self._suppressed_deletion((name,)) if ttl_ms == 0 else None
        steps = self._values.touch(name, ttl_ms)
        return await self._arun(name, steps, False, on_suppressed)

    def delete(self, key: Any, version: int | None = None, prefix: str | None = None) -> bool:
        """Delete a key and return whether it existed. ``prefix`` replaces ``KEY_PREFIX``."""
        if prefix is not None:
            return self._with_prefix(prefix).delete(key, version)
        name = self.make_and_validate_key(key, version=version)
        if SUPPRESSED_ADDS and self._drops_deletion(name):
            return False
        steps = self._overwriting((name,), self._values.delete_one(name))
        return self._run(name, steps, False, self._suppressed_deletion((name,)))

    async def adelete(self, key: Any, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        if SUPPRESSED_ADDS and self._drops_deletion(name):
            return False
        steps = self._overwriting((name,), self._values.delete_one(name))
        return await self._arun(name, steps, False, self._suppressed_deletion((name,)))

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        names = self._make_full_keys(keys, version)
        return self._run("", self._reading(names), {})

    async def aget_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        names = self._make_full_keys(keys, version)
        return await self._arun("", self._reading(names), {})

    def has_key(self, key: Any, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        return self._run(name, self._values.exists(name), False)

    async def ahas_key(self, key: Any, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        return await self._arun(name, self._values.exists(name), False)

    def incr(
        self, key: Any, delta: int = 1, version: int | None = None, *, ignore_key_check: bool = False
    ) -> int:
        """Increment a 64-bit integer. A missing key raises ValueError, unless ``ignore_key_check`` is set."""
        name = self.make_and_validate_key(key, version=version)
        self._mark_as_value(name)
        return self._run(name, self._values.increment(name, delta, ignore_key_check), delta)

    async def aincr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        name = self.make_and_validate_key(key, version=version)
        self._mark_as_value(name)
        return await self._arun(name, self._values.increment(name, delta), delta)

    def set_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        names, ttl_ms = self._make_full_keys(data, version), self._ttl_ms(timeout)
        done: dict[str, Any] = {}
        steps = self._values.set({name: data[key] for name, key in names.items()}, ttl_ms, done=done)
        steps = self._overwriting(names, steps)
        is_stored = self._run("", steps, not self.enabled, self._suppressed_set(names, ttl_ms, done))
        return [] if is_stored else [key for name, key in names.items() if name not in done]

    async def aset_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        names, ttl_ms = self._make_full_keys(data, version), self._ttl_ms(timeout)
        done: dict[str, Any] = {}
        steps = self._values.set({name: data[key] for name, key in names.items()}, ttl_ms, done=done)
        steps = self._overwriting(names, steps)
        is_stored = await self._arun("", steps, not self.enabled, self._suppressed_set(names, ttl_ms, done))
        return [] if is_stored else [key for name, key in names.items() if name not in done]

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> int | None:
        """Delete keys, and return how many existed. Without keys, return None, as Django requires."""
        if not (requested := self._make_full_keys(keys, version)):
            return None
        if not (names := self._keys_to_delete(requested)):
            return 0
        done: dict[str, Any] = {}
        steps = self._overwriting(names, self._values.delete(names, done))
        counts = self._run("", steps, [], self._suppressed_deletion(names, done))
        return sum(counts or done.values())

    async def adelete_many(self, keys: Iterable[Any], version: int | None = None) -> int | None:
        if not (requested := self._make_full_keys(keys, version)):
            return None
        if not (names := self._keys_to_delete(requested)):
            return 0
        done: dict[str, Any] = {}
        steps = self._overwriting(names, self._values.delete(names, done))
        counts = await self._arun("", steps, [], self._suppressed_deletion(names, done))
        return sum(counts or done.values())

    def clear(self) -> None:
        """Delete this cache's keys, across all versions. Locks, other databases and other types remain."""
        pattern = self._key_pattern()
        if pattern.is_incomplete:
            self.invalidate(CLEAR_TAG)
        self._delete_matching(pattern, type="string")

    async def aclear(self) -> None:
        pattern = self._key_pattern()
        if pattern.is_incomplete:
            await self.ainvalidate(CLEAR_TAG)
        await self._adelete_matching(pattern, type="string")

    # The methods that correspond to those of `Cache`.

    def cached[**P, R](
        self,
        ttl: Duration,
        *,
        key: str | None = None,
        ignore: Sequence[str] = (),
        supplied: Sequence[str] | None = None,
        tags: Sequence[str] = (),
        depends: Sequence[Rows] | DependencySource = (),
        **policy: Unpack[PolicySettings],
    ) -> Callable[[Callable[P, R]], DjangoCached[P, R]]:
        """Return a decorator that caches the results of a ``def`` or ``async def`` function.

        The arguments are those of :meth:`Cache.cached`. KEY_PREFIX, VERSION and KEY_FUNCTION apply to the
        key. A returned QuerySet is evaluated. The decorated function has the methods ``invalidate``,
        ``ainvalidate`` and ``key``, which take the function's arguments, and ``clear`` and ``aclear``.

        Raises:
            UsageError: the settings are invalid, or the function is a view.
        """
        with defer_forks():
            from pycluster.client.patterns.django.cached import make_decorator

        if not isinstance(tags, str) and self._key_pattern().is_incomplete:
            tags = (*tags, CLEAR_TAG)
        return make_decorator(self, ttl, key, ignore, supplied, tags, depends, policy)

    def invalidate(self, tag: str, *tags: str) -> None:
        """Invalidate all values that have any of these tags, in all versions. Costs one write per tag."""
        keys = Tags.of(self._values.tag_prefix, (tag, *tags), is_stored=False).keys
        done: dict[str, Any] = {}
        self._run("", self._values.invalidate(keys, done), None, self._suppressed_invalidation(keys, done))

    async def ainvalidate(self, tag: str, *tags: str) -> None:
        """Async version of :meth:`invalidate`."""
        keys = Tags.of(self._values.tag_prefix, (tag, *tags), is_stored=False).keys
        done: dict[str, Any] = {}
        await self._arun(
            "", self._values.invalidate(keys, done), None, self._suppressed_invalidation(keys, done)
        )

    # django-redis extensions.

    def keys(self, search: str = "*", version: int | None = None) -> list[str]:
        """Return all keys that match a pattern, such as ``"user:7:*"``."""
        return list(dict.fromkeys(self.iter_keys(search, version=version)))

    def iter_keys(
        self, search: str = "*", itersize: int | None = None, version: int | None = None
    ) -> Iterator[str]:
        """Like :meth:`keys`, but iterate over the keys incrementally. A key may be returned twice."""
        check_plain_read(search)
        prefix, suffix = self._key_affixes(version)
        self._check_no_hashed_keys(version)
        for name in self._scan(self._make_scan_pattern(search, version), itersize):
            if may_be_lock_state(name) and self._run(name, is_lock_state(self._values, name), True):
                continue
            if not is_part_key(name):
                yield name.removeprefix(prefix).removesuffix(suffix)

    async def aiter_keys(
        self, search: str = "*", itersize: int | None = None, version: int | None = None
    ) -> AsyncIterator[str]:
        """Async version of :meth:`iter_keys`."""
        check_plain_read(search)
        prefix, suffix = self._key_affixes(version)
        await self._acheck_no_hashed_keys(version)
        async for name in self._ascan(self._make_scan_pattern(search, version), itersize):
            if may_be_lock_state(name) and await self._arun(name, is_lock_state(self._values, name), True):
                continue
            if not is_part_key(name):
                yield name.removeprefix(prefix).removesuffix(suffix)

    def delete_pattern(
        self,
        pattern: str,
        version: int | None = None,
        itersize: int | None = None,
        *,
        prefix: str | None = None,
    ) -> int:
        """Delete the keys that match a pattern, such as ``"user:7:*"``, except locks. Return their number."""
        if prefix is not None:
            return self._with_prefix(prefix).delete_pattern(pattern, version, itersize)
        deleted = self._delete_matching(self._make_scan_pattern(pattern, version), itersize)
        self._check_no_hashed_keys(version)
        return deleted

    async def adelete_pattern(
        self, pattern: str, version: int | None = None, itersize: int | None = None
    ) -> int:
        """Async version of :meth:`delete_pattern`."""
        deleted = await self._adelete_matching(self._make_scan_pattern(pattern, version), itersize)
        await self._acheck_no_hashed_keys(version)
        return deleted

    def expire(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        """Set a key's TTL and return whether the key exists."""
        return self.touch(key, timeout, version)

    def pexpire(self, key: Any, timeout: int | datetime.timedelta, version: int | None = None) -> bool:
        """Like :meth:`expire`, but in milliseconds."""
        return self.touch(key, to_seconds(timeout, 1_000), version)

    def expire_at(self, key: Any, when: float | datetime.datetime, version: int | None = None) -> bool:
        """Like :meth:`expire`, but with an absolute time: a Unix timestamp in seconds, or a datetime."""
        return self.touch(key, seconds_until(when), version)

    def pexpire_at(self, key: Any, when: float | datetime.datetime, version: int | None = None) -> bool:
        """Like :meth:`expire_at`, but the Unix timestamp is in milliseconds."""
        return self.touch(key, seconds_until(when, 1_000), version)

    def persist(self, key: Any, version: int | None = None) -> bool:
        """Remove a key's expiry and return whether the key exists."""
        return self.touch(key, None, version)

    def ttl(self, key: Any, version: int | None = None) -> int | None:
        """Return a key's TTL in seconds, None if it never expires, or 0 if it does not exist."""
        return _round_to_seconds(self.pttl(key, version))

    async def attl(self, key: Any, version: int | None = None) -> int | None:
        """Async version of :meth:`ttl`."""
        return _round_to_seconds(await self.apttl(key, version))

    def pttl(self, key: Any, version: int | None = None) -> int | None:
        """Return a key's TTL in milliseconds, None if it never expires, or 0 if it does not exist."""
        name = self.make_and_validate_key(key, version=version)
        return self._run(name, self._values.ttl_ms(name), 0)

    async def apttl(self, key: Any, version: int | None = None) -> int | None:
        """Async version of :meth:`pttl`."""
        name = self.make_and_validate_key(key, version=version)
        return await self._arun(name, self._values.ttl_ms(name), 0)

    def lock(
        self,
        key: Any,
        version: int | None = None,
        timeout: float | None = None,
        blocking_timeout: float | None = None,
        outage: InOutage = "raise",
        *,
        blocking: bool = True,
        thread_local: bool = True,
        **others: Any,
    ) -> CacheLock:
        """Return a lock, for use in a ``with`` block or with ``acquire`` and ``release``.

        Args:
            key: The lock's name.
            version: The key version, as for cached values.
            timeout: The maximum time the lock is held. If None, it is renewed until it is released, or until
                its acquiring task or thread has finished and no other caller can release it.
            blocking_timeout: How long to wait for the lock, or None for no limit. ``acquire()`` then raises
                LockTimeoutError, unlike in django-redis. ``acquire(blocking_timeout=...)`` returns False.
            outage: The behaviour while the cluster is unavailable: "allow" continues without the lock,
                "refuse" acts as if another caller held it, and "raise" raises the error.
            blocking: If False and the lock is held, ``acquire()`` returns False and a ``with`` block raises
                LockTimeoutError, both immediately.
            thread_local: If False, another thread can extend and release the lock through this object.
            others: Only ``sleep`` is accepted. It has no effect, because a release wakes the waiters.
        """
        with defer_forks():
            from pycluster.client.patterns.django.lock import CacheLock, lock_settings

        name = self.make_and_validate_key(key, version=version)
        settings = lock_settings(timeout, blocking_timeout, others)
        return CacheLock(self._client, name, blocking, thread_local, outage=outage, **settings)

    def alock(
        self,
        key: Any,
        version: int | None = None,
        timeout: float | None = None,
        blocking_timeout: float | None = None,
        outage: InOutage = "raise",
        *,
        blocking: bool = True,
        thread_local: bool = True,
        **others: Any,
    ) -> AsyncCacheLock:
        """Like :meth:`lock`, but for ``async with``, or for ``await lock.acquire()``.

        The lock's ``owned()`` is not awaited. It is only a local check, which misses a recent deletion.
        """
        with defer_forks():
            from pycluster.client.patterns.django.lock import AsyncCacheLock, lock_settings

        name = self.make_and_validate_key(key, version=version)
        settings = lock_settings(timeout, blocking_timeout, others)
        return AsyncCacheLock(
            self._aclient, self._client, name, blocking, thread_local, outage=outage, **settings
        )


def _round_to_seconds(remaining_ms: int | None) -> int | None:
    # Round as the TTL command does.
    return None if remaining_ms is None else (remaining_ms + 500) // 1_000
