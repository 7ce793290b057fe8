"""Shared clients for Django caches. Django creates a backend per thread and task, and all of them reuse
these.
"""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Mapping
from typing import Any, Final

import attrs

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.cluster import Cluster
from pycluster.client.patterns.steps.async_shell import AsyncShell
from pycluster.client.patterns.steps.blocking_shell import BlockingShell


@attrs.frozen(eq=False, repr=False)  # the settings may contain a password
class Site:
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
    def _text(self) -> str:
        return json.dumps([self.urls, self.settings], sort_keys=True, default=repr)


class Clients:
    """Holds one blocking client for all threads, and one async client per running event loop.

    Under WSGI, each async view runs in its own short-lived event loop. A client whose loop has closed is
    therefore reused by the next loop, and :meth:`sweep` closes its connections.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._blocking: dict[str, BlockingShell] = {}
        self._async: dict[str, dict[asyncio.AbstractEventLoop, AsyncShell]] = {}

    def blocking(self, site: Site) -> BlockingShell:
        """Return the driver of the blocking client that all threads share."""
        if shell := self._blocking.get(site.name):
            return shell
        with self._lock:
            if site.name not in self._blocking:
                self._blocking[site.name] = BlockingShell(Cluster.from_url(site.urls, **site.settings))
            return self._blocking[site.name]

    def awaited(self, site: Site) -> AsyncShell:
        """Return the driver of the async client for the running event loop."""
        loop = asyncio.get_running_loop()
        with self._lock:
            shells = self._async.setdefault(site.name, {})
            shell = shells.get(loop)
            if shell is None:
                ended = next((one for one in shells if one.is_closed()), None)
                made = shells.pop(ended) if ended is not None else None
                shell = shells[loop] = made or AsyncShell(AsyncCluster.from_url(site.urls, **site.settings))
            return shell

    def sweep(self) -> None:
        """Close the connections of event loops that have been closed."""
        with self._lock:
            for shells in self._async.values():
                for loop, shell in shells.items():
                    if loop.is_closed():
                        shell.client.abandon()


CLIENTS: Final = Clients()
