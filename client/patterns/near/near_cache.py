"""The blocking near cache: in-process copies of frequently read values, invalidated by the servers."""

from collections.abc import Sequence
from typing import Any, Self, Unpack

from pycluster.client.cluster import Cluster
from pycluster.client.connections.wakeup import Wakeup
from pycluster.client.patterns.near.state import Decode, NearSettings, NearState, PendingCopy
from pycluster.client.patterns.near.store import MISSING, RAW_VARIANT


class NearCache(NearState):
    """A small, thread-safe, in-process cache in front of a cluster. Active inside its ``with`` block.

    Pass it to a :class:`~pycluster.client.patterns.Cache`, or call :meth:`get` instead of the client's
    ``get``. It uses one connection and one background thread per server for invalidation messages.

    Args:
        cluster: The client to use.
        settings: See :class:`~pycluster.client.patterns.near.state.NearState`.
    """

    def __init__(self, cluster: Cluster[Any], **settings: Unpack[NearSettings]) -> None:
        super().__init__(**settings)
        self._cluster: Cluster[Any] = cluster

    def get(self, key: str) -> Any:
        """Return the value of ``key``, from the local copy if there is one, or else with GET."""
        value = self.lookup(key, RAW_VARIANT)
        if value is MISSING:
            value = self._cluster.execute("GET", key)
            if self._admits(key, value):
                self.remember([key], lambda values: (lambda: values[0], None), variant=RAW_VARIANT)
        return value

    def remember(self, keys: Sequence[str], decode: Decode, *, variant: bytes = b"") -> None:
        """Read ``keys`` and cache the decoded value locally under the first key, until any of the keys
        changes.
        """
        done = Wakeup()
        copy = PendingCopy(self._store.reserve(keys, variant), [("GET", key) for key in keys], decode)
        try:
            self._start_copy(self._cluster, copy, done.set)
            done.wait(self._cluster.options.timeout_ms / 1_000)
        finally:
            self._finish_copy(copy)

    def __enter__(self) -> Self:
        self._cluster.__enter__()
        self._is_active = True
        return self

    def __exit__(self, *exc_info: object) -> None:
        for link in self._deactivate():
            link.thread.join()
