"""Client-side sharding: uses independent, non-clustered servers as one cache."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from typing import Any, Final, Self, Unpack

from pycluster.client.address import Address
from pycluster.client.cluster import Cluster
from pycluster.client.errors import ConnectionFailedError, NoNodeReachableError, UsageError
from pycluster.client.options import Settings
from pycluster.client.patterns.spreading.membership import Membership
from pycluster.client.patterns.spreading.missed_writes import UNREACHABLE_ERRORS, MissedWrites, raise_if_local
from pycluster.client.patterns.spreading.ring import Ring
from pycluster.client.protocol.command_table import Access, CommandTable
from pycluster.client.protocol.resp import Argument, encode
from pycluster.runtime import clock

DOWN_BACKOFF_MS: Final = 1_000
"""How long an unreachable server is skipped before it is tried again."""
ABSENT_SUFFIX: Final = b":ring:missed:absent"
"""Turns a key into one that does not exist, so that any read command returns its reply for a miss."""


class RingClient:
    """A thread-safe client that shards keys across independent servers by consistent hashing.

    While a server is unreachable, its keys map to the next server on the ring. The unreachable server's
    values appear to be missing, as after an eviction. When it returns, the keys that were written in the
    meantime are deleted (see :mod:`~pycluster.client.patterns.spreading.missed_writes`).

    Args:
        nodes: The ``(host, port)`` addresses, or a mapping of addresses to weights.
        copies: How many servers store each key. Reads try them in order until one has the key.
        strict: Raise an error instead of risking an old value: if another ring has used a server, if a server
            has restarted with its data, or during an outage in a ring of two. False accepts old values.
        settings: See :class:`~pycluster.client.options.ClientOptions`.
    """

    def __init__(
        self,
        nodes: Iterable[tuple[str, int]] | Mapping[tuple[str, int], int],
        *,
        copies: int = 1,
        strict: bool | None = True,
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
        self._is_strict = strict is None or bool(strict)
        self._missed = MissedWrites(self.ring, copies, self._execute_on, self._is_down, self._is_strict)
        self._membership = Membership(self.ring, copies, self._execute_unless_skipped)

    def _new_clients(self) -> dict[Address, Cluster[bytes]]:
        return {node: Cluster(*node, **self._settings) for node in self.ring.weights}

    def client(self, key: Argument) -> Cluster[bytes]:
        """Return the client of the server that currently owns ``key``, for running arbitrary commands.

        The key counts as written, as in :meth:`execute`. Raises NoNodeReachableError if no server is usable.
        """
        node, _reply = self._write(key, (), ("DEL", key))
        return self._clients[node]

    def get(self, key: Argument) -> bytes | None:
        """Return the value of ``key``, or None if no reachable server has it."""
        for value in self._read(key, "GET"):
            if value is not None:
                result: bytes = value
                return result
        return None

    def set(self, key: Argument, value: Argument, *, ex: int | None = None) -> None:
        """Set a key on all its servers, with an expiry of ``ex`` seconds."""
        command = ("SET", key, value, *(() if ex is None else ("EX", ex)))
        self._write(key, command, command)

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

        A write deletes the key's other copies, on which it could have a different result.
        """
        if len(args) < 2:
            raise UsageError("cannot route a command without a key; use client(key) to choose a server")
        name, key, *rest = args
        spec = self._commands.find(args)
        if spec is not None and spec.access is Access.READ:
            return next(self._read(key, name, *rest))
        _node, reply = self._write(key, args, ("DEL", key))
        return reply

    def _read(self, key: Argument, name: Argument, *args: Argument) -> Iterator[Any]:
        """Yield the reply of each of the key's servers to a read command. An invalid copy is a miss."""

        def read(node: Address, is_valid: bool) -> Any:
            return self._execute_on(node, name, key if is_valid else encode(key) + ABSENT_SUFFIX, *args)

        return self._on_copies(key, read, skipped=[])

    def _write(
        self, key: Argument, first: Sequence[Argument], others: Sequence[Argument]
    ) -> tuple[Address, Any]:
        """Run ``first``, unless it is empty, on the key's first server, and ``others`` on its other servers.

        Returns the first server and its reply.
        """
        written, skipped = list[Address](), list[Address]()

        def write(node: Address, is_valid: bool) -> Any:
            if not is_valid:
                self._execute_on(node, "DEL", key)
            command = others if written else first
            reply = self._execute_on(node, *command) if command else None
            written.append(node)
            return reply

        reply, *_others = self._on_copies(key, write, skipped)
        # A server's record validates the copies on later servers, so those servers' records precede it.
        for node in reversed(skipped):
            self._missed.record(node, encode(key))
        return written[0], reply

    def _on_copies(
        self, key: Argument, run: Callable[[Address, bool], Any], skipped: list[Address]
    ) -> Iterator[Any]:
        """Yield the result of ``run`` for ``copies`` servers, replacing an unusable server with the next.

        ``run`` receives the server and whether its copy is valid. Unusable servers are added to ``skipped``.
        """
        reply_count, errors = 0, list[Exception]()
        for index, node in enumerate(self._servers_of(key)):
            try:
                if self._is_skipped(node) or not self._missed.catch_up(node):
                    raise ConnectionFailedError(node, "it is unreachable, or may have missed writes")
                reply = run(node, index < self._copies or self._missed.is_recorded(skipped, encode(key)))
            except UNREACHABLE_ERRORS as exc:
                raise_if_local(exc)
                skipped.append(node)
                errors.append(exc)
                continue
            yield reply
            reply_count += 1
            if reply_count == self._copies:
                return
        if not reply_count:
            raise NoNodeReachableError(list(zip(skipped, errors, strict=True))) from errors[-1]

    def _servers_of(self, key: Argument) -> list[Address]:
        """Return all servers in the key's order. A strict client first checks them for old values."""
        if self._is_strict:
            self._membership.check()
        return self.ring.nodes(encode(key), len(self.ring))

    def _is_down(self, node: Address) -> bool:
        return node in self._down_until_ms and self._down_until_ms.get(node, 0) > clock.monotonic_ms()

    def _is_skipped(self, node: Address) -> bool:
        """Return whether to skip a server. If all servers are marked as down, each is tried anyway."""
        return self._is_down(node) and not all(map(self._is_down, self._clients))

    def _execute_unless_skipped(self, node: Address, *command: Argument) -> Any:
        if self._is_skipped(node):
            raise ConnectionFailedError(node, "it was unreachable a moment ago")
        return self._execute_on(node, *command)

    def _execute_on(self, node: Address, *command: Argument) -> Any:
        """Run a command on one server, and record whether the server is reachable."""
        try:
            reply = self._clients[node].execute(*command)
        except UNREACHABLE_ERRORS as exc:
            raise_if_local(exc)
            self._down_until_ms[node] = clock.monotonic_ms() + DOWN_BACKOFF_MS
            raise
        self._down_until_ms.pop(node, None)
        return reply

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
