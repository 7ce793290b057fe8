"""Uses independent servers, which form no cluster, as one cache."""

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

DOWN_MS: Final = 1_000
"""How long an unreachable server is left out before a caller tries it again."""


class RingClient:
    """Spreads keys over servers that know nothing of each other. Threads share it.

    While a server cannot be reached, its keys belong to the next one on the ring: its values are missing, as
    after an eviction, and may return later. So values that must not be old need an expiry.

    Args:
        nodes: Addresses, as ``(host, port)``, or with a mapping their weights.
        copies: How many servers have each key. Reads ask them one after the other until one has it.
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
            raise UsageError(f"{len(self.ring)} servers cannot have {copies} copies of a key")
        self._copies = copies
        # Another server is tried at once; a client that repeats would wait for the dead one.
        self._settings: Any = {"retries_max": 0, **settings}
        self._clients = self._new_clients()
        self._closed = False
        self._down_until_ms: dict[Address, int] = {}

    def _new_clients(self) -> dict[Address, Cluster[bytes]]:
        return {node: Cluster(*node, **self._settings) for node in self.ring.weights}

    def client(self, key: Argument) -> Cluster[bytes]:
        """The client of the server that has a key now, for any command."""
        return self._clients[next(self._servers_of(key))]

    def get(self, key: Argument) -> bytes | None:
        """Get the value of a key; None if no reachable server has it."""
        for value in self._each(key, "GET", key):
            if value is not None:
                result: bytes = value
                return result
        return None

    def set(self, key: Argument, value: Argument, *, ex: int | None = None) -> None:
        """Set a key on all its servers, with an expiry of ``ex`` seconds."""
        list(self._each(key, "SET", key, value, *(() if ex is None else ("EX", ex))))

    def delete(self, key: Argument) -> bool:
        """Delete a key; returns whether it existed.

        Fails if a server that may have it cannot be reached, as the value would come back with it. The others
        have deleted it then, also the one that has the key meanwhile.
        """
        existed, answered, failed = False, 0, list[Exception]()
        for node in self.ring.nodes(encode(key), len(self.ring)):
            try:
                existed |= bool(self._clients[node].execute("DEL", key, repeatable=True))
            except (NodeError, NoNodeReachableError, TimeoutError) as exc:
                failed.append(exc)
                continue
            answered += 1
            if answered == self._copies:
                break
        if failed:
            raise failed[0]
        return existed

    def execute(self, *args: Argument) -> Any:
        """Execute any command with a key as its first argument, on the first server that has it."""
        if len(args) < 2:
            raise UsageError("a command without a key belongs to no server; use client(key)")
        return next(self._each(args[1], *args))

    def _servers_of(self, key: Argument) -> Iterator[Address]:
        """A key's servers clockwise, without those that are down; if all are, all of them."""
        nodes = self.ring.nodes(encode(key), len(self.ring))
        if self._down_until_ms:
            now_ms = clock.monotonic_ms()
            nodes = [node for node in nodes if self._down_until_ms.get(node, 0) <= now_ms] or nodes
        return iter(nodes)

    def _each(self, key: Argument, *command: Argument) -> Iterator[Any]:
        """The replies of as many servers as there are copies; the next server replaces a dead one."""
        answered, failed = 0, list[tuple[Address, Exception]]()
        for node in self._servers_of(key):
            try:
                reply = self._clients[node].execute(*command)
            except (NodeError, NoNodeReachableError, TimeoutError) as exc:
                self._down_until_ms[node] = clock.monotonic_ms() + DOWN_MS
                failed.append((node, exc))
                continue
            self._down_until_ms.pop(node, None)
            answered += 1
            yield reply
            if answered == self._copies:
                return
        if not answered:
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
