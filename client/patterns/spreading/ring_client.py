"""Client-side sharding: uses independent, non-clustered servers as one cache."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from typing import Any, Final, Self, Unpack

from pycluster.client.address import Address
from pycluster.client.cluster import Cluster
from pycluster.client.errors import ConnectionFailedError, NoNodeReachableError, UsageError
from pycluster.client.options import Settings
from pycluster.client.patterns.spreading.missed_writes import UNREACHABLE_ERRORS, MissedWrites
from pycluster.client.patterns.spreading.ring import Ring
from pycluster.client.protocol.command_table import Access, CommandTable
from pycluster.client.protocol.resp import Argument, encode
from pycluster.runtime import clock

DOWN_BACKOFF_MS: Final = 1_000
"""How long an unreachable server is skipped before it is tried again."""


class RingClient:
    """A thread-safe client that shards keys across independent servers by consistent hashing.

    While a server is unreachable, its keys map to the next server on the ring. The unreachable server's
    values appear to be missing, as after an eviction. When it returns, the keys that were written in the
    meantime are deleted (see :mod:`~pycluster.client.patterns.spreading.missed_writes`).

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
        self._commands = CommandTable()
        self._missed = MissedWrites(self.ring, copies, self._execute_on, self._is_down)

    def _new_clients(self) -> dict[Address, Cluster[bytes]]:
        return {node: Cluster(*node, **self._settings) for node in self.ring.weights}

    def client(self, key: Argument) -> Cluster[bytes]:
        """Return the client of the server that currently owns ``key``, for running arbitrary commands.

        If that server is a fallback, the key counts as written. Raises NoNodeReachableError if no server is
        usable.
        """
        nodes = self._servers_of(key)
        index = next((index for index, node in enumerate(nodes) if self._is_usable(node)), None)
        if index is None:
            raise NoNodeReachableError([(node, _skipped_error(node)) for node in nodes])
        for skipped in nodes[:index]:
            self._missed.record(skipped, encode(key))
        return self._clients[nodes[index]]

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
        for node in self._servers_of(key):
            try:
                existed |= bool(self._clients[node].execute("DEL", key, repeatable=True))
            except UNREACHABLE_ERRORS as exc:
                failed.append(exc)
                continue
            reply_count += self._missed.catch_up(node)  # until then, a fallback server may have the key too
            if reply_count == self._copies:
                break
        if failed:
            raise failed[0]
        return existed

    def execute(self, *args: Argument) -> Any:
        """Execute a command whose first argument is a key, and return the reply of the key's first server.

        A write is executed on all ``copies`` servers.
        """
        if len(args) < 2:
            raise UsageError("cannot route a command without a key; use client(key) to choose a server")
        replies = self._execute_on_copies(args[1], *args)
        first, *_others = replies if self._is_write(args) else [next(replies)]
        return first

    def _servers_of(self, key: Argument) -> list[Address]:
        return self.ring.nodes(encode(key), len(self.ring))

    def _is_down(self, node: Address) -> bool:
        return node in self._down_until_ms and self._down_until_ms.get(node, 0) > clock.monotonic_ms()

    def _is_usable(self, node: Address) -> bool:
        """Return whether to try a server. If all servers are marked as down, each is tried anyway."""
        is_skipped = self._is_down(node) and not all(map(self._is_down, self._clients))
        return not is_skipped and self._missed.catch_up(node)

    def _execute_on(self, node: Address, *command: Argument) -> Any:
        """Run a command on one server, and record whether the server is reachable."""
        try:
            reply = self._clients[node].execute(*command)
        except UNREACHABLE_ERRORS:
            self._down_until_ms[node] = clock.monotonic_ms() + DOWN_BACKOFF_MS
            raise
        self._down_until_ms.pop(node, None)
        return reply

    def _execute_on_copies(self, key: Argument, *command: Argument) -> Iterator[Any]:
        """Run a command on ``copies`` servers and yield the replies. An unreachable server is replaced by the
        next.
        """
        reply_count, skipped, failed = 0, list[Address](), list[tuple[Address, Exception]]()
        for node in self._servers_of(key):
            if not self._is_usable(node):
                skipped.append(node)
                failed.append((node, _skipped_error(node)))
                continue
            try:
                reply = self._execute_on(node, *command)
            except UNREACHABLE_ERRORS as exc:
                skipped.append(node)
                failed.append((node, exc))
                continue
            self._record_if_write(skipped, key, command)
            reply_count, skipped = reply_count + 1, []
            yield reply
            if reply_count == self._copies:
                return
        if not reply_count:
            raise NoNodeReachableError(failed) from (failed[-1][1] if failed else None)
        self._record_if_write(skipped, key, command)

    def _is_write(self, command: Sequence[Argument]) -> bool:
        spec = self._commands.find(command)
        return spec is None or spec.access is not Access.READ

    def _record_if_write(self, skipped: list[Address], key: Argument, command: Sequence[Argument]) -> None:
        if skipped and self._is_write(command):
            for node in skipped:
                self._missed.record(node, encode(key))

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


def _skipped_error(node: Address) -> ConnectionFailedError:
    return ConnectionFailedError(node, "it is unreachable, or may have missed writes")
