"""The client of a backup's source, which is replaced when the source's primaries move to other nodes."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Self

from pycluster.client import Cluster, ClusterError
from pycluster.transfer.endpoints import Endpoint, connect_endpoint
from pycluster.transfer.errors import SourceError, TransferError


class SourceClient:
    """A context manager that connects to one keyspace. Entering it raises `TransferError` on failure.

    Args:
        endpoint: The seeds and settings of the first connection.
        locate: Returns the keyspace's primaries in the cluster map, or nothing if no map is available.
        timeout_s: The command timeout. A server may be slow to reply while it starts a snapshot.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        locate: Callable[[], Sequence[tuple[str, int]]] = tuple,
        *,
        timeout_s: float = 10.0,
    ) -> None:
        self._timeout_s = timeout_s
        self._seeds, self._settings = endpoint
        self._locate = locate
        self._clients = ExitStack()

    def __enter__(self) -> Self:
        self.client = self._connect(self._seeds)
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._clients.close()

    def reconnect(self) -> bool:
        """Replace `client` with one that has the current topology. Return False if no node responds."""
        seeds = self._locate() or [*self._seeds, *self.client.primaries, *self.client.replicas]
        try:
            previous, self.client = self.client, self._connect(seeds)
        except TransferError:
            return False
        previous.close()
        return True

    def query[T](self, function: Callable[[Cluster[bytes]], T]) -> T:
        """Call `function` with the client. If it fails and the primaries have changed, call it once more."""
        primaries = self.client.primaries
        try:
            return function(self.client)
        except ClusterError, SourceError:
            if not self.reconnect() or self.client.primaries == primaries:
                raise
        return function(self.client)

    def _connect(self, seeds: Sequence[tuple[str, int]]) -> Cluster[bytes]:
        endpoint = list(seeds), self._settings
        return self._clients.enter_context(connect_endpoint("source", endpoint, timeout_s=self._timeout_s))
