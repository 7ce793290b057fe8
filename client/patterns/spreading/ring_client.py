"""Client-side sharding: uses independent, non-clustered servers as one cache."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack
from typing import Any, Final, Self, Unpack

from pycluster.client.address import Address
from pycluster.client.cluster import Cluster
from pycluster.client.errors import NodeError, NoNodeReachableError, UsageError
from pycluster.client.options import Settings
from pycluster.client.patterns.spreading.ring import Ring
from pycluster.client.protocol.resp import Argument, encode
from pycluster.runtime import clock

DOWN_BACKOFF_MS: Final = 1_000
"""How long an unreachable server is skipped before it is tried again."""


class RingClient:
    """A thread-safe client that shards keys across independent servers by consistent hashing.

    While a server is unreachable, its keys map to the next server on the ring. The unreachable server's
    values appear to be missing, as after an eviction, and may reappear later. Set an expiry on values that
    must not be stale.

    Args:
        nodes: The ``(host, port)`` addresses, or a mapping of addresses to weights.
        copies: How many servers store each key. Reads try them in order until one has the key.
        settings: See :class:`~pycluster.client.options.ClientOptions`.
    """

    def __init__(
        self,
        nodes: Iterable[tuple[str, int]] | Mapping[tuple[str, int], int],
        *,
        copies: int = 1,
        **settings: Unpack[Settings],
    ) -> None:
        weights = nodes if isinstance(nodes, Mapping) else dict.fromkeys(nodes, 1)
        self.ring: Final = Ring({Address(*node): weight for node, weight in weights.items()})
        if not 1 <= copies <= len(self.ring):
            raise UsageError(
                f"copies must be between 1 and the number of servers ({len(self.ring)}), got {copies}"
            )
        self._copies = copies
        # Fail over to the next server immediately. Retries would only wait for the dead server.
        self._settings: Any = {"retries_max": 0, **settings}
        self._clients = self._new_clients()
        self._closed = False
        self._down_until_ms: dict[Address, int] = {}

    def _new_clients(self) -> dict[Address, Cluster[bytes]]:
        return {node: Cluster(*node, **self._settings) for node in self.ring.weights}

    def client(self, key: Argument) -> Cluster[bytes]:
        """Return the client of the server that currently owns ``key``, for running arbitrary commands."""
        return self._clients[next(self._servers_of(key))]

    def get(self, key: Argument) -> bytes | None:
        """Return the value of ``key``, or None if no reachable server has it."""
        for value in self._execute_on_copies(key, "GET", key):
            if value is not None:
                result: bytes = value
                return result
        return None

    def set(self, key: Argument, value: Argument, *, ex: int | None = None) -> None:
        """Set a key on all its servers, with an expiry of ``ex`` seconds."""
        list(self._execute_on_copies(key, "SET", key, value, *(() if ex is None else ("EX", ex))))

    def delete(self, key: Argument) -> bool:
        """Delete a key and return whether it existed.

        Raises if a server that may hold the key is unreachable, because the value would reappear when that
        server returns. The key is still deleted on the reachable servers, including the server that stands in
        for the unreachable server.
        """
        existed, reply_count, failed = False, 0, list[Exception]()
        for node in self.ring.nodes(encode(key), len(self.ring)):
            try:
                existed |= bool(self._clients[node].execute("DEL", key, repeatable=True))
            except (NodeError, NoNodeReachableError, TimeoutError) as exc:
                failed.append(exc)
                continue
            reply_count += 1
            if reply_count == self._copies:
                break
        if failed:
            raise failed[0]
        return existed

    def execute(self, *args: Argument) -> Any:
        """Execute a command whose first argument is a key, on the first reachable server for that key."""
        if len(args) < 2:
            raise UsageError("cannot route a command without a key; use client(key) to choose a server")
        return next(self._execute_on_copies(args[1], *args))

    def _servers_of(self, key: Argument) -> Iterator[Address]:
        """Return a key's servers clockwise, skipping those marked as down unless all of them are."""
        nodes = self.ring.nodes(encode(key), len(self.ring))
        if self._down_until_ms:
            now_ms = clock.monotonic_ms()
            nodes = [node for node in nodes if self._down_until_ms.get(node, 0) <= now_ms] or nodes
        return iter(nodes)

    def _execute_on_copies(self, key: Argument, *command: Argument) -> Iterator[Any]:
        """Run a command on ``copies`` servers and yield the replies. An unreachable server is replaced by the
        next.
        """
        reply_count, failed = 0, list[tuple[Address, Exception]]()
        for node in self._servers_of(key):
            try:
                reply = self._clients[node].execute(*command)
            except (NodeError, NoNodeReachableError, TimeoutError) as exc:
                self._down_until_ms[node] = clock.monotonic_ms() + DOWN_BACKOFF_MS
                failed.append((node, exc))
                continue
            self._down_until_ms.pop(node, None)
            reply_count += 1
            yield reply
            if reply_count == self._copies:
                return
        if not reply_count:
            raise NoNodeReachableError(failed) from failed[-1][1]

    def close(self) -> None:
        """Close all connections; a new ``with`` block reopens the client."""
        self._closed = True
        with ExitStack() as stack:
            for client in self._clients.values():
                stack.callback(client.close)

    def __enter__(self) -> Self:
        if self._closed:
            self._clients, self._closed = self._new_clients(), False
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
