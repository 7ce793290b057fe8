"""The cache backend, with the methods of django-redis that projects have come to use."""
# ruff: noqa: ASYNC109  Django calls the time to live "timeout"

from __future__ import annotations

import datetime
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from typing import Any

from django.core.cache.backends.base import DEFAULT_TIMEOUT

from pycluster.client.errors import UsageError
from pycluster.client.patterns.django.backend import Backend
from pycluster.client.patterns.django.key_pattern import key_pattern
from pycluster.client.patterns.django.lock import AsyncCacheLock, CacheLock, lock_settings
from pycluster.client.patterns.steps.outages import InOutage
from pycluster.client.patterns.values.parts import is_part
from pycluster.runtime import clock


class ClusterCache(Backend):
    """Django's cache in a pycluster, Redis or Valkey cluster, or on one server.

    ``LOCATION`` is a URL, or several: a list, or with commas between them. ``OPTIONS`` may have
    ``serializer`` ("json", "msgpack" or "pickle"), ``compress_above``, ``ignore_exceptions``, and all
    settings of a client. With ``ignore_exceptions`` the site continues while the cluster is away, as with an
    empty cache.
    """

    # The methods that Django describes, blocking and awaited.

    def add(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        # Without a cluster nothing is there already. Sessions try thousands of other keys if told otherwise.
        return self._run(name, self._values.set(name, value, self._ttl_ms(timeout), only="NX"), True)

    async def aadd(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> bool:
        name = self.make_and_validate_key(key, version=version)
        return await self._arun(name, self._values.set(name, value, self._ttl_ms(timeout), only="NX"), True)

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        name = self.make_and_validate_key(key, version=version)
        return self._run(name, self._values.get(name, default), default)

    async def aget(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        name = self.make_and_validate_key(key, version=version)
        return await self._arun(name, self._values.get(name, default), default)

    def set(
        self,
        key: Any,
        value: Any,
        timeout: Any = DEFAULT_TIMEOUT,
        version: int | None = None,
        *,
        nx: bool = False,
        xx: bool = False,
    ) -> bool:
        """Set a key: with ``nx`` only if it does not exist, with ``xx`` only if it does. Returns whether it
        was set."""
        name = self.make_and_validate_key(key, version=version)
        return self._run(
            name, self._values.set(name, value, self._ttl_ms(timeout), only=_only(nx, xx)), False
        )

    async def aset(
        self,
        key: Any,
        value: Any,
        timeout: Any = DEFAULT_TIMEOUT,
        version: int | None = None,
        *,
        nx: bool = False,
        xx: bool = False,
    ) -> bool:
        """:meth:`set`, awaited."""
        name = self.make_and_validate_key(key, version=version)
        return await self._arun(
            name, self._values.set(name, value, self._ttl_ms(timeout), only=_only(nx, xx)), False
        )

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        return self._run(name, self._values.touch(name, self._ttl_ms(timeout)), False)

    async def atouch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        return await self._arun(name, self._values.touch(name, self._ttl_ms(timeout)), False)

    def delete(self, key: Any, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        return bool(self._run(name, self._values.delete([name]), 0))

    async def adelete(self, key: Any, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        return bool(await self._arun(name, self._values.delete([name]), 0))

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        names = self._keys(keys, version)
        return self._run(next(iter(names), ""), self._values.get_many(names), {})

    async def aget_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        names = self._keys(keys, version)
        return await self._arun(next(iter(names), ""), self._values.get_many(names), {})

    def has_key(self, key: Any, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        return self._run(name, self._values.exists(name), False)

    async def ahas_key(self, key: Any, version: int | None = None) -> bool:
        name = self.make_and_validate_key(key, version=version)
        return await self._arun(name, self._values.exists(name), False)

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        name = self.make_and_validate_key(key, version=version)
        return self._run(name, self._values.increment(name, delta), delta)

    async def aincr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        name = self.make_and_validate_key(key, version=version)
        return await self._arun(name, self._values.increment(name, delta), delta)

    def set_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        values = {self.make_and_validate_key(key, version=version): value for key, value in data.items()}
        self._run(next(iter(values), ""), self._values.set_many(values, self._ttl_ms(timeout)), None)
        return []

    async def aset_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        values = {self.make_and_validate_key(key, version=version): value for key, value in data.items()}
        await self._arun(next(iter(values), ""), self._values.set_many(values, self._ttl_ms(timeout)), None)
        return []

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        names = self._keys(keys, version)
        self._run(next(iter(names), ""), self._values.delete(names), 0)

    async def adelete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        names = self._keys(keys, version)
        await self._arun(next(iter(names), ""), self._values.delete(names), 0)

    def clear(self) -> None:
        """Delete this cache's keys, in all versions. Other databases and data types are not affected."""
        self._delete_matching(key_pattern(self.make_key, self.version), type="string")

    async def aclear(self) -> None:
        await self._adelete_matching(key_pattern(self.make_key, self.version), type="string")

    # Further methods of django-redis.

    def keys(self, search: str = "*", version: int | None = None) -> list[str]:
        """All keys that match a pattern, such as ``"user:7:*"``."""
        return list(self.iter_keys(search, version=version))

    def iter_keys(
        self, search: str = "*", itersize: int | None = None, version: int | None = None
    ) -> Iterator[str]:
        """:meth:`keys`, a few at a time."""
        before = self.make_key("", version=version)
        for name in self._scan(self._pattern(search, version), itersize):
            if not is_part(name):
                yield _text(name).removeprefix(before)

    async def aiter_keys(
        self, search: str = "*", itersize: int | None = None, version: int | None = None
    ) -> AsyncIterator[str]:
        """:meth:`iter_keys`, awaited."""
        before = self.make_key("", version=version)
        async for name in self._ascan(self._pattern(search, version), itersize):
            if not is_part(name):
                yield _text(name).removeprefix(before)

    def delete_pattern(self, pattern: str, version: int | None = None, itersize: int | None = None) -> int:
        """Delete all keys that match a pattern, such as ``"user:7:*"``; returns how many there were."""
        return self._delete_matching(self._pattern(pattern, version), itersize)

    async def adelete_pattern(
        self, pattern: str, version: int | None = None, itersize: int | None = None
    ) -> int:
        """:meth:`delete_pattern`, awaited."""
        return await self._adelete_matching(self._pattern(pattern, version), itersize)

    def expire(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        """Give a key another time to live; returns whether it exists."""
        return self.touch(key, timeout, version)

    def pexpire(self, key: Any, timeout: int, version: int | None = None) -> bool:
        """:meth:`expire` in milliseconds."""
        return self.touch(key, timeout / 1_000, version)

    def expire_at(self, key: Any, when: float | datetime.datetime, version: int | None = None) -> bool:
        """:meth:`expire` at a time: seconds since 1970, or a datetime."""
        at_s = when.timestamp() if isinstance(when, datetime.datetime) else when
        return self.touch(key, max(1, int(at_s * 1_000) - clock.unix_ms()) / 1_000, version)

    def pexpire_at(self, key: Any, when: float | datetime.datetime, version: int | None = None) -> bool:
        """:meth:`expire_at`, with milliseconds since 1970."""
        return self.expire_at(
            key, when if isinstance(when, datetime.datetime) else when / 1_000, version=version
        )

    def persist(self, key: Any, version: int | None = None) -> bool:
        """Remove a key's expiry; returns whether it exists."""
        return self.touch(key, None, version)

    def ttl(self, key: Any, version: int | None = None) -> int | None:
        """Seconds until a key expires; None: never, 0: there is no such key."""
        return _seconds(self.pttl(key, version))

    async def attl(self, key: Any, version: int | None = None) -> int | None:
        """:meth:`ttl`, awaited."""
        return _seconds(await self.apttl(key, version))

    def pttl(self, key: Any, version: int | None = None) -> int | None:
        """Milliseconds until a key expires; None: never, 0: there is no such key."""
        name = self.make_and_validate_key(key, version=version)
        return self._run(name, self._values.left_ms(name), 0)

    async def apttl(self, key: Any, version: int | None = None) -> int | None:
        """:meth:`pttl`, awaited."""
        name = self.make_and_validate_key(key, version=version)
        return await self._arun(name, self._values.left_ms(name), 0)

    def lock(
        self,
        key: Any,
        version: int | None = None,
        timeout: float | None = None,
        blocking_timeout: float | None = None,
        outage: InOutage = "raise",
        **_: Any,
    ) -> CacheLock:
        """A lock for a ``with`` block, or for its ``acquire`` and ``release``.

        Args:
            key: Its name.
            version: As for values.
            timeout: How long it is held at most; None: as long as the block takes.
            blocking_timeout: How long to wait for it.
            outage: What to do while the cluster is away: "allow": continue without the lock, "refuse": as if
                another
                caller had it, or "raise" the error.
            _: django-redis's further arguments have no effect.
        """
        name = self.make_and_validate_key(key, version=version)
        return CacheLock(self._client, name, **lock_settings(timeout, blocking_timeout, outage))

    def alock(
        self,
        key: Any,
        version: int | None = None,
        timeout: float | None = None,
        blocking_timeout: float | None = None,
        outage: InOutage = "raise",
        **_: Any,
    ) -> AsyncCacheLock:
        """:meth:`lock` for an ``async with`` block."""
        name = self.make_and_validate_key(key, version=version)
        return AsyncCacheLock(self._aclient, name, **lock_settings(timeout, blocking_timeout, outage))


def _text(name: bytes | str) -> str:
    return name if isinstance(name, str) else name.decode("utf-8", "surrogateescape")


def _only(nx: bool, xx: bool) -> str:
    if nx and xx:
        raise UsageError("nx and xx exclude each other")
    return "NX" if nx else "XX" if xx else ""


def _seconds(left_ms: int | None) -> int | None:
    # Rounded as by TTL.
    return None if left_ms is None else (left_ms + 500) // 1_000
