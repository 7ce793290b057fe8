"""Runs a freshness check in one round trip, for use while the source of an import is paused.

A trial run before the pause opens the connections and records each node's queries. The real run sends those
queries again, as one pipeline per node, and evaluates the new replies.
"""

from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import Any

import attrs

from pycluster.client import Address, ClusterError
from pycluster.client.connections.connection import Connection
from pycluster.client.options import ClientOptions
from pycluster.transfer.errors import StaleDataError
from pycluster.transfer.freshness import TIMEOUT_MS, FreshnessVerifier, QueriedNode, verify

THREADS_MAX = 1_024
"""Each node needs a thread. Redis Cluster is designed for up to 1,000 nodes."""

Args = tuple[str, ...]


class PreparedCheck(FreshnessVerifier):
    """One freshness check. Call `prepare`, `run` and `close` in this order. All methods block."""

    def __init__(self, options: ClientOptions, check: Callable[[FreshnessVerifier], object]) -> None:
        super().__init__(options)
        self._check = check
        self._pipelines: dict[Address, _Pipeline] = {}

    def prepare(self) -> None:
        """Perform the trial run. Its result is irrelevant, because `run` reports any problem that remains."""
        with suppress(StaleDataError, ClusterError):
            self._check(self)
        self._views.clear()
        self._unreachable.clear()

    def run(self) -> None:
        """Run the check on replies that are all requested after this call. Raises like `verify`."""
        with ThreadPoolExecutor(THREADS_MAX) as pool:
            list(pool.map(_Pipeline.prefetch, tuple(self._pipelines.values())))
        try:
            self._check(self)
        except StaleDataError, ClusterError:
            verify(self._options, self._check)

    def close(self) -> None:
        """Close the connections."""
        for pipeline in tuple(self._pipelines.values()):
            pipeline.connection.close()

    @contextmanager
    def _connect(self, address: Address, timeout_ms: int = TIMEOUT_MS) -> Iterator[QueriedNode]:
        if address not in self._pipelines or self._pipelines[address].is_broken:
            self._pipelines[address] = _Pipeline(self._open(address, timeout_ms), timeout_ms)
        yield QueriedNode(address, self._pipelines[address].query)


@attrs.define
class _Pipeline:
    """A connection that records its queries, and can prefetch their replies."""

    connection: Connection
    _timeout_ms: int
    is_broken: bool = False
    _queries: list[Args] = attrs.field(factory=list)
    _prefetched: deque[tuple[Args, Any]] = attrs.field(factory=deque)

    def query(self, args: Args) -> Any:
        # Skipped replies are dropped, because a check relies on the order of its queries to a node.
        while self._prefetched:
            sent, reply = self._prefetched.popleft()
            if sent == args:
                return reply
        self._queries.append(args)
        return self._send([args])[0]

    def prefetch(self) -> None:
        if not self.is_broken:
            # After a failure, the check opens a new connection and handles that connection's errors.
            with suppress(ClusterError):
                self._prefetched = deque(zip(self._queries, self._send(self._queries), strict=True))

    def _send(self, queries: list[Args]) -> list[Any]:
        try:
            return self.connection.call_many(queries, self._timeout_ms)
        except ClusterError:
            self.is_broken = True
            self.connection.close()
            raise
