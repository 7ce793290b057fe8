"""Makes the target of a restore or an import write the new data to disk. All functions block."""

import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import compress
from typing import Any

import attrs

from pycluster.client import Address, ClusterError, ResponseError
from pycluster.client.connections.connection import Connection
from pycluster.client.options import ClientOptions
from pycluster.runtime import clock
from pycluster.runtime.durability import (
    PERSIST_TIMEOUT_S,
    POLL_INTERVAL_S,
    DiskError,
    UnconfirmedError,
    persist_steps,
)
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.transfer.errors import NotPersistedError, SourceError
from pycluster.transfer.freshness import (
    REPLICA_TIMEOUT_MS,
    TIMEOUT_MS,
    QueriedNode,
    is_pycluster_node,
    usable_replicas,
)
from pycluster.transfer.prepared_check import THREADS_MAX
from pycluster.transfer.proxy_ports import is_proxy, is_single_shard_proxy

PAUSE_EXPIRED_ERROR = (
    "saving the data took longer than the write pause: try again with --replace and a longer --pause"
)
_FIRST_QUERIES = (("INFO",), *(("CONFIG", "GET", name) for name in ("appendonly", "appendfsync", "save")))


def persist_target(options: ClientOptions, primaries: Sequence[Address]) -> list[str]:
    """Wait until these primaries have their data on disk, and in a pycluster cluster their replicas too.

    Returns:
        A warning for each server that denies the necessary commands, and for each unreachable replica.

    Raises:
        NotPersistedError: a server cannot write its files.
        ClusterError: a primary does not respond.
    """
    with closing(TargetPersister(options)) as persister:
        return persister.run(primaries)


class TargetPersister:
    """Implements `persist_target`. After `prepare`, it needs three round trips and the time of the save."""

    def __init__(self, options: ClientOptions) -> None:
        self._options = attrs.evolve(options, decode_responses=True)
        self._servers: dict[Address, _Server] = {}
        self._warnings: list[str] = []

    def prepare(self, primaries: Sequence[Address]) -> None:
        """Connect to the primaries and their replicas. `run` reports any failure that persists."""
        for address in primaries:
            with suppress(ClusterError, SourceError):
                primary = self._connect(address, TIMEOUT_MS)
                for replica in _replicas(primary, primary.info(), address):
                    self._connect(replica, REPLICA_TIMEOUT_MS)

    def run(self, primaries: Sequence[Address]) -> list[str]:
        """Return and raise like `persist_target`."""
        with ThreadPoolExecutor(THREADS_MAX) as pool:
            list(pool.map(self._prefetch, tuple(self._servers)))
            pending = [each for address in primaries for each in self._plan_shard(address)]
            deadline_s = time.monotonic() + PERSIST_TIMEOUT_S
            while pending := [*compress(pending, pool.map(lambda each: next(each, False), pending))]:
                if time.monotonic() >= deadline_s:
                    raise NotPersistedError(f"the target did not finish saving within {PERSIST_TIMEOUT_S} s")
                time.sleep(POLL_INTERVAL_S)
        return sorted(self._warnings)

    def close(self) -> None:
        """Close the connections."""
        for server in tuple(self._servers.values()):
            server.connection.close()

    def _connect(self, address: Address, timeout_ms: int) -> _Server:
        if address not in self._servers:
            deadline_ms = clock.monotonic_ms() + timeout_ms
            self._servers[address] = _Server(Connection.open(address, self._options, deadline_ms=deadline_ms))
        return self._servers[address]

    def _prefetch(self, address: Address) -> None:
        server = self._servers[address]
        try:
            replies = server.connection.call_many(server.first_queries, TIMEOUT_MS)
            server.prefetched = dict(zip(server.first_queries, replies, strict=True))
        except ClusterError:
            # The next use opens a new connection, and handles that connection's errors.
            self._servers.pop(address).connection.close()

    def _plan_shard(self, address: Address) -> Iterator[Iterator[bool]]:
        primary = self._connect(address, TIMEOUT_MS)
        info = primary.info()
        if is_proxy(info) and not is_single_shard_proxy(info):
            self._warnings += _proxy_warnings(primary)
            return
        yield _persist(primary, info, self._warnings)
        try:
            yield from (self._persist_replica(each, info) for each in _replicas(primary, info, address))
        except SourceError as exc:
            if _has_persistence(primary):
                self._warnings.append(
                    f"the data may not be on the disk of the replicas yet, because {address} does not list "
                    f"them: {exc.__cause__ or exc}"
                )

    def _persist_replica(self, address: Address, primary_info: Mapping[str, str]) -> Iterator[bool]:
        try:
            yield from _persist(self._connect(address, REPLICA_TIMEOUT_MS), primary_info, self._warnings)
        except ClusterError as exc:
            self._warnings.append(f"the data may not be on the disk of replica {address} yet: {exc}")


@attrs.define
class _Server:
    """A connection, with prefetched replies that are valid until the first wait."""

    connection: Connection
    first_queries: list[tuple[str, ...]] = attrs.field(factory=lambda: [*_FIRST_QUERIES])
    prefetched: dict[tuple[str, ...], Any] = attrs.field(factory=dict)
    _lock: threading.Lock = attrs.field(factory=threading.Lock)
    """Several replicas may report the same address."""

    @property
    def address(self) -> Address:
        return self.connection.address

    def info(self) -> Mapping[str, str]:
        return parse_info_fields(_query_text(self, ("INFO",)))

    def call_and_record(self, command: tuple[str, ...]) -> Any:
        """Like `call`, and add the command to those that are prefetched."""
        if command not in self.first_queries:
            self.first_queries.append(command)
        return self.call(command)

    def call(self, command: tuple[str, ...]) -> Any:
        with self._lock:
            return self.prefetched.get(command) or self.connection.call_many([command], TIMEOUT_MS)[0]


def _replicas(primary: _Server, info: Mapping[str, str], address: Address) -> list[Address]:
    node = QueriedNode(address, primary.call_and_record)
    return usable_replicas(node, info) if is_pycluster_node(info) else []


def _persist(server: _Server, primary_info: Mapping[str, str], warnings: list[str]) -> Iterator[bool]:
    """Run `persist_steps`. Yield True instead of sleeping, so that all servers write concurrently."""
    steps = persist_steps(primary_info)
    try:
        with suppress(StopIteration):
            command = next(steps)
            while True:
                if command is None:
                    server.prefetched.clear()
                    yield True
                command = steps.send("" if command is None else _query_text(server, command))
    except DiskError as exc:
        raise NotPersistedError(f"{server.address} {exc}") from exc
    except UnconfirmedError as exc:
        warnings.append(f"the data may not be on the disk of {server.address} yet, because {exc}")


def _has_persistence(server: _Server) -> bool:
    return [_query_text(server, ("CONFIG", "GET", name)) for name in ("save", "appendonly")] != ["", "no"]


def _proxy_warnings(proxy: _Server) -> list[str]:
    if not _has_persistence(proxy):
        return []
    return [
        f"the data may not be on disk yet, because {proxy.address} is a proxy for all shards and cannot save "
        "them; use --dir or a node's port to wait for the disk"
    ]


def _query_text(server: _Server, command: tuple[str, ...]) -> str:
    """Return a reply in the form that `persist_steps` expects."""
    reply = server.call(command)
    if isinstance(reply, ResponseError):
        return f"-{reply.message}"
    items = [*reply.values()] if isinstance(reply, dict) else reply if isinstance(reply, list) else [reply]
    return str(items[-1]) if items else "-the setting is hidden"
