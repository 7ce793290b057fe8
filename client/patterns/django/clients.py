"""Shared clients for Django caches. Django creates a backend per thread and task, and all backends reuse
these clients.
"""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Callable, Mapping
from typing import Any, Final, TypeAlias, TypeVar

import attrs

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.cluster import Cluster
from pycluster.client.connections.event_loop import asyncio_loop
from pycluster.client.forks import check_fork, track_forks
from pycluster.client.patterns.cache.async_cache import AsyncCache
from pycluster.client.patterns.cache.cache import Cache
from pycluster.client.patterns.steps.async_driver import AsyncDriver
from pycluster.client.patterns.steps.blocking_driver import BlockingDriver

C = TypeVar("C")
NearFactory: TypeAlias = Callable[[Any], object] | None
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
    """Holds one blocking client for all threads, and one async client per running event loop.

    Under WSGI, each async view runs in its own short-lived event loop. A client whose loop has closed is
    therefore reused by the next loop, and :meth:`close_stale_clients` closes its connections.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._blocking: dict[str, BlockingDriver] = {}
        self._async: dict[str, dict[asyncio.AbstractEventLoop, AsyncDriver]] = {}
        self._caches: dict[tuple[object, ...], Any] = {}

    def reset_after_fork(self) -> None:
        """Replace the lock in a forked child. Each client resets itself."""
        self._lock = threading.Lock()

    def blocking_driver(self, config: ClientConfig) -> BlockingDriver:
        """Return the driver of the blocking client that all threads share."""
        if driver := self._blocking.get(config.name):
            return driver
        check_fork()
        with self._lock:
            if config.name not in self._blocking:
                self._blocking[config.name] = BlockingDriver(Cluster.from_url(config.urls, **config.settings))
            return self._blocking[config.name]

    def async_driver(self, config: ClientConfig) -> AsyncDriver:
        """Return the driver of the async client for the running event loop."""
        loop = asyncio.get_running_loop()
        if (drivers := self._async.get(config.name)) and (driver := drivers.get(loop)):
            return driver
        check_fork()
        with self._lock:
            drivers = self._async.setdefault(config.name, {})
            driver = drivers.get(loop)
            if driver is None:
                closed_loop = next((one for one in drivers if one.is_closed()), None)
                reused = drivers.pop(closed_loop) if closed_loop is not None else None
                driver = drivers[loop] = reused or AsyncDriver(
                    AsyncCluster.from_url(config.urls, **config.settings)
                )
            return driver

    def current_client(self, blocking: Cluster[Any]) -> Cluster[Any] | AsyncCluster[Any]:
        """Return the running loop's counterpart of a blocking client, if any, or else that client."""
        if (loop := asyncio_loop()) is not None:
            for name, driver in self._blocking.copy().items():
                if driver.client is blocking and (found := self._async.get(name, {}).get(loop)):
                    return found.client
        return blocking

    def blocking_cache(
        self, config: ClientConfig, options: Mapping[str, Any], near: NearFactory = None
    ) -> Cache:
        """Return the read-through cache with these options that all threads share."""
        return self._cache(Cache, self.blocking_driver(config), options, near)

    def async_cache(
        self, config: ClientConfig, options: Mapping[str, Any], near: NearFactory = None
    ) -> AsyncCache:
        """Return the read-through cache with these options for the running event loop."""
        return self._cache(AsyncCache, self.async_driver(config), options, near)

    def _cache(self, kind: Callable[..., C], driver: Any, options: Mapping[str, Any], near: NearFactory) -> C:
        name = (driver, near, *(id(one) if key == "serializer" else one for key, one in options.items()))
        cache: C = self._caches.get(name) or self._caches.setdefault(
            name, kind(driver.client, near=near and near(driver.client), **options)
        )
        return cache

    def close_stale_clients(self) -> None:
        """Close the connections of event loops that have been closed."""
        check_fork()
        with self._lock:
            for drivers in self._async.values():
                for loop, driver in drivers.items():
                    if loop.is_closed():
                        driver.client.abandon()


CLIENTS: Final = Clients()
track_forks(CLIENTS)
