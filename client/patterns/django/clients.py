"""Shared clients for Django caches. Django creates a backend per thread and task, and all backends reuse
these clients.

Every ``manage.py`` command loads this module, so the clients and the read-through caches are imported on
first use.
"""

import _thread
import asyncio
import json
import weakref
from collections.abc import Callable, Mapping
from typing import Any, Final

import attrs

from pycluster.client.connections.event_loop import asyncio_loop
from pycluster.client.forks import check_fork, defer_forks, track_forks
lazy from pycluster.client.async_cluster import AsyncCluster
lazy from pycluster.client.cluster import Cluster
lazy from pycluster.client.patterns.cache.async_cache import AsyncCache
lazy from pycluster.client.patterns.cache.cache import Cache
lazy from pycluster.client.patterns.drivers.async_driver import AsyncDriver
lazy from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver

SPARE_CACHES_MAX: Final = 8
"""Limits the caches that are kept for future event loops. One garbage collection can finish many loops."""

type _LoopReference = weakref.ref[asyncio.AbstractEventLoop]
type NearFactory = Callable[[Any], Any] | None
"""Takes a client, and returns the ``near`` argument of its read-through cache."""


@attrs.frozen(eq=False, repr=False)  # the settings may contain a password
class ClientConfig:
    """The location and client settings of a cache.

    Attributes:
        urls: The cluster's URLs.
        settings: The client's settings.
        name: A key that is equal for equal configurations. Precomputed, because every cache operation looks
            up its client.
    """

    urls: list[str]
    settings: Mapping[str, Any]
    name: str = attrs.field(init=False)

    @name.default
    def _default_name(self) -> str:
        return json.dumps([self.urls, self.settings], sort_keys=True, default=repr)


class Clients:
    """Holds one blocking and one async client per configuration, for all threads and event loops."""

    def __init__(self) -> None:
        self._lock = _thread.RLock()
        self._blocking: dict[str, BlockingDriver] = {}
        self._async: dict[str, AsyncDriver] = {}
        self._caches: dict[tuple[object, ...], Cache] = {}
        self._async_caches: dict[tuple[object, ...], dict[_LoopReference, AsyncCache]] = {}

    def reset_after_fork(self) -> None:
        """Replace the lock in a forked child. Each client resets itself."""
        self._lock = _thread.RLock()

    def blocking_driver(self, config: ClientConfig) -> BlockingDriver:
        """Return the driver of the blocking client."""
        return self._blocking.get(config.name) or self._add_blocking(config)

    def async_driver(self, config: ClientConfig) -> AsyncDriver:
        """Return the driver of the async client."""
        return self._async.get(config.name) or self._add_async(config)

    def _add_blocking(self, config: ClientConfig) -> BlockingDriver:
        with defer_forks():
            from pycluster.client.cluster import Cluster
            from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver

        return self._add(self._blocking, BlockingDriver, Cluster, config)

    def _add_async(self, config: ClientConfig) -> AsyncDriver:
        with defer_forks():
            from pycluster.client.async_cluster import AsyncCluster
            from pycluster.client.patterns.drivers.async_driver import AsyncDriver

        return self._add(self._async, AsyncDriver, AsyncCluster, config)

    def _add[D](
        self, drivers: dict[str, D], make_driver: Callable[[Any], D], kind: Any, config: ClientConfig
    ) -> D:
        check_fork()
        with self._lock:  # loading TLS certificates is slow, so only one thread should do it
            return drivers.get(config.name) or drivers.setdefault(
                config.name, make_driver(kind.from_url(config.urls, **config.settings))
            )

    def current_client(self, blocking: Cluster[Any]) -> Cluster[Any] | AsyncCluster[Any]:
        """Return the async counterpart of a blocking client in an event loop, or else that client."""
        if asyncio_loop() is not None:
            for name, driver in self._blocking.copy().items():
                if driver.client is blocking and (found := self._async.get(name)):
                    return found.client
        return blocking

    def blocking_cache(
        self, config: ClientConfig, options: Mapping[str, Any], near: NearFactory = None
    ) -> Cache:
        """Return the read-through cache with these options that all threads share."""
        name = _cache_name(config, options, near)
        if (cache := self._caches.get(name)) is None:
            with defer_forks():
                from pycluster.client.patterns.cache.cache import Cache

            client = self.blocking_driver(config).client
            cache = self._caches.setdefault(name, Cache(client, near=near and near(client), **options))
        return cache

    def async_cache(
        self, config: ClientConfig, options: Mapping[str, Any], near: NearFactory = None
    ) -> AsyncCache:
        """Return the read-through cache with these options for the running event loop.

        Under WSGI, each async view has its own loop, which takes over the cache of a finished loop.
        """
        caches = self._async_caches.setdefault(_cache_name(config, options, near), {})
        loop = weakref.ref(asyncio.get_running_loop())
        if (cache := caches.get(loop)) is None:
            finished = [each for each in caches.copy() if _is_finished(each)]
            for each in finished[SPARE_CACHES_MAX:]:
                caches.pop(each, None)
            if (cache := next(filter(None, (caches.pop(each, None) for each in finished)), None)) is None:
                with defer_forks():
                    from pycluster.client.patterns.cache.async_cache import AsyncCache

                client = self.async_driver(config).client
                cache = AsyncCache(client, near=near and near(client), **options)
            caches[loop] = cache
        return cache


def _cache_name(config: ClientConfig, options: Mapping[str, Any], near: NearFactory) -> tuple[object, ...]:
    return (config.name, near, *(id(one) if key == "serializer" else one for key, one in options.items()))


def _is_finished(reference: _LoopReference) -> bool:
    return (loop := reference()) is None or loop.is_closed()


CLIENTS: Final = Clients()
track_forks(CLIENTS)
