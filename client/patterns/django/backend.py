"""The base of the Django cache backend: cluster access and outage handling."""

from __future__ import annotations

import datetime
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, TypeVar

from django.conf import settings as site
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.cluster import Cluster
from pycluster.client.errors import ClusterError
from pycluster.client.patterns.django.clients import CLIENTS, Site
from pycluster.client.patterns.django.key_pattern import KeyPattern, escaped
from pycluster.client.patterns.django.plain_values import PlainValues
from pycluster.client.patterns.steps.outages import AnyCluster, Outage, is_there
from pycluster.client.patterns.steps.steps import Steps
from pycluster.client.patterns.values.parts import is_part
from pycluster.client.patterns.values.serializers import (
    MSGPACK,
    PICKLE,
    Codec,
    JsonSerializer,
    Serializer,
    serializer_of,
)
from pycluster.client.patterns.values.values import COMPRESS_ABOVE_DEFAULT, Values
from pycluster.client.routing.circuit_breaker import is_outage
from pycluster.client.url import BETWEEN_URLS

R = TypeVar("R")

SERIALIZERS: Final[Mapping[str, Serializer]] = {
    "json": JsonSerializer(exact=False),  # templates and REST frameworks produce subclasses of str and dict
    "msgpack": MSGPACK,
    "pickle": PICKLE,
}
BATCH: Final = 1_000
"""Number of keys deleted per batch."""
_OTHER_NAMES: Final = {
    "PASSWORD": "password",
    "SOCKET_TIMEOUT": "timeout_s",
    "SOCKET_CONNECT_TIMEOUT": "connect_timeout_s",
    "IGNORE_EXCEPTIONS": "ignore_exceptions",
}
"""Maps django-redis option names to this backend's option names."""
_FOR_OTHERS: Final = ("MAX_ENTRIES", "CULL_FREQUENCY")
"""Options for other backends. They are ignored, because the server applies its own eviction policy."""


class Backend(BaseCache):  # type: ignore[misc]  # Django has no types
    """Configuration and cluster access for a Django cache. The subclass implements the cache API."""

    def __init__(self, location: str | list[str], params: dict[str, Any]) -> None:
        super().__init__(params)
        urls = BETWEEN_URLS.split(location) if isinstance(location, str) else list(location)
        settings = {_OTHER_NAMES.get(name, name): value for name, value in params.get("OPTIONS", {}).items()}
        serializer = serializer_of(settings.pop("serializer", "json"), SERIALIZERS)
        for meant_for_others in _FOR_OTHERS:
            settings.pop(meant_for_others, None)
        compress_above = settings.pop("compress_above", COMPRESS_ABOVE_DEFAULT)
        ignored = settings.pop("ignore_exceptions", None)
        self._ignores = getattr(site, "DJANGO_REDIS_IGNORE_EXCEPTIONS", False) if ignored is None else ignored
        self._values = PlainValues(Values(Codec(serializer), compress_above))
        self._site = Site(urls, settings)

    def _run(self, key: str, steps: Steps[R], without: R) -> R:
        """Run ``steps``. Return ``without`` if the cluster is unavailable and ``ignore_exceptions`` is
        set.
        """
        shell = CLIENTS.blocking(self._site)
        return shell.run(self._surviving(shell.client, key, steps, without))

    async def _arun(self, key: str, steps: Steps[R], without: R) -> R:
        shell = CLIENTS.awaited(self._site)
        return await shell.run(self._surviving(shell.client, key, steps, without))

    def _surviving(self, client: AnyCluster, key: str, steps: Steps[R], without: R) -> Steps[R]:
        if not self._ignores:
            return steps
        return Outage.of(client, "allow").survive(key, steps, lambda _: without)

    @contextmanager
    def _ignoring(self) -> Iterator[None]:
        """Suppress outage errors if ``ignore_exceptions`` is set.

        For commands sent to all nodes, which wait for an unavailable node.
        """
        try:
            yield
        except ClusterError as exc:
            if not (self._ignores and is_outage(exc)):
                raise

    def _ttl_ms(self, timeout: Any) -> int | None:
        """Convert a Django timeout to a TTL. None means no expiry, and 0 means that the value is not
        stored.
        """
        if timeout is DEFAULT_TIMEOUT:
            timeout = self.default_timeout
        if isinstance(timeout, datetime.timedelta):
            timeout = timeout.total_seconds()
        return None if timeout is None else max(0, round(timeout * 1_000))

    def _keys(self, keys: Iterable[Any], version: int | None) -> dict[str, Any]:
        return {self.make_and_validate_key(key, version=version): key for key in keys}

    def close(self, **_: Any) -> None:
        """Close the connections of closed event loops. Django calls this after each request."""
        CLIENTS.sweep()

    @property
    def _client(self) -> Cluster[Any]:
        return CLIENTS.blocking(self._site).client

    @property
    def _aclient(self) -> AsyncCluster[Any]:
        return CLIENTS.awaited(self._site).client

    def _pattern(self, pattern: str, version: int | None) -> str:
        mark = "\0"
        return escaped(self.make_key(mark, version=version)).replace(mark, pattern)

    def _scan(self, pattern: str, itersize: int | None, type: str | None = None) -> Iterator[bytes | str]:
        """Yield the keys that match ``pattern``. With ``ignore_exceptions``, yield nothing during an
        outage.
        """
        shell = CLIENTS.blocking(self._site)
        if self._ignores and not shell.run(is_there(shell.client.breaker, pattern)):
            return
        with self._ignoring():
            yield from shell.client.scan_iter(pattern, count=itersize or BATCH, type=type)

    async def _ascan(
        self, pattern: str, itersize: int | None, type: str | None = None
    ) -> AsyncIterator[bytes | str]:
        shell = CLIENTS.awaited(self._site)
        if self._ignores and not await shell.run(is_there(shell.client.breaker, pattern)):
            return
        with self._ignoring():
            async for name in shell.client.scan_iter(pattern, count=itersize or BATCH, type=type):
                yield name

    def _delete_matching(
        self, pattern: str | KeyPattern, itersize: int | None = None, type: str | None = None
    ) -> int:
        pattern = KeyPattern(pattern) if isinstance(pattern, str) else pattern
        deleted, keys = 0, []
        with self._ignoring():
            for key in self._scan(pattern.glob, itersize, type):
                if pattern.matches(key):
                    keys.append(key)
                if len(keys) == BATCH:
                    deleted += _count(self._client.unlink(*keys), keys)
                    keys = []
            deleted += _count(self._client.unlink(*keys), keys) if keys else 0
        return deleted

    async def _adelete_matching(
        self, pattern: str | KeyPattern, itersize: int | None = None, type: str | None = None
    ) -> int:
        pattern = KeyPattern(pattern) if isinstance(pattern, str) else pattern
        deleted, keys = 0, []
        with self._ignoring():
            async for key in self._ascan(pattern.glob, itersize, type):
                if pattern.matches(key):
                    keys.append(key)
                if len(keys) == BATCH:
                    deleted += _count(await self._aclient.unlink(*keys), keys)
                    keys = []
            deleted += _count(await self._aclient.unlink(*keys), keys) if keys else 0
        return deleted


def _count(deleted: int, keys: list[Any]) -> int:
    """Return the number of deleted values, not counting the extra part keys of large values."""
    return max(0, deleted - sum(map(is_part, keys)))
