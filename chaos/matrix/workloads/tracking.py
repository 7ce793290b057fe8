"""Client-side caching."""

from collections.abc import Sequence
from contextlib import closing

from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.workloads.base import Circumstances, NoProgressError, Workload
from pycluster.client import Cluster, ClusterError, ResponseError
from pycluster.client.connections.dedicated import DedicatedConnection

KEYS = 6
QUIET_S = 1.0
"""How long a step waits for an invalidation. The runner reports a violation if no later step succeeds."""


class TrackingClient:
    """A client that caches values until they are invalidated, or until it loses its connection."""

    def __init__(self, client: Cluster[str], *options: str) -> None:
        self._client, self._options = client, options
        self._connection: DedicatedConnection | None = None
        self._cached: dict[str, str | None] = {}

    def fill(self, keys: Sequence[str]) -> None:
        """Read the keys that are not cached. Reading a cached key again would renew its tracking."""
        if self._connection is None:
            self._connection = self._client.dedicated(protocol=3)
            try:
                self._connection.execute("CLIENT", "TRACKING", "ON", *self._options)
            except ClusterError:
                self.close()
                raise
        try:
            for key in keys:
                if key not in self._cached:
                    self._cached[key] = self._connection.execute("GET", key)
        except ClusterError as exc:
            if not isinstance(exc, ResponseError):
                self.close()
            raise

    def await_invalidations(self, stored: dict[str, str | None]) -> None:
        """Process invalidations until no cached value differs from the stored one."""
        while stale := [key for key, value in self._cached.items() if value != stored[key]]:
            assert self._connection is not None
            try:
                push = self._connection.next_push(QUIET_S)
            except ClusterError:
                self.close()
                raise
            if push is None:
                key = stale[0]
                raise NoProgressError(f"{key} is {stored[key]}, but {self._cached[key]} was not invalidated")
            for key in [*self._cached] if push[1] is None else push[1]:
                self._cached.pop(key, None)

    def close(self) -> None:
        """Close the connection, and drop the values that it tracked."""
        if self._connection is not None:
            with self._connection:
                self._connection = None
        self._cached.clear()


class Tracking(Workload):
    """Clients in the default and the broadcast mode, whose caches must converge to the server's values."""

    ports = frozenset({Port.PLAIN, Port.RELAY, Port.REDIS, Port.CACHE})

    def prepare(self) -> None:
        self._client, self._keys = self.connect(), [f"{self.prefix}{number}" for number in range(KEYS)]
        self._readers = [
            self.resources.enter_context(closing(TrackingClient(self._client, *options)))
            for options in ((), ("BCAST", "PREFIX", self.prefix))
        ]
        self.step()

    def step(self) -> None:
        # In broadcast mode, another write would hide a lost invalidation.
        self._await_invalidations()
        self._client.mset(dict.fromkeys(self._keys, self.unique()))
        self._await_invalidations()
        for reader in self._readers:
            reader.fill(self._keys)

    def verify(self, circumstances: Circumstances) -> None:
        self.step()

    def _await_invalidations(self) -> None:
        stored = dict(zip(self._keys, self._client.mget(self._keys), strict=True))
        for reader in self._readers:
            reader.await_invalidations(stored)
