"""The near cache for async code, on trio and asyncio."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Any, Self, Unpack

import anyio
import attrs
from anyio.abc import TaskGroup

from pycluster.client.address import Address
from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.connections.async_dedicated import AsyncDedicatedConnection
from pycluster.client.errors import ClusterError
from pycluster.client.forks import check_fork, track_forks
from pycluster.client.patterns.near.state import (
    TRACKING_COMMAND,
    Decode,
    NearSettings,
    NearState,
    TrackingHealth,
    group_by_node,
)
from pycluster.client.patterns.near.store import MISSING, RAW_VARIANT
from pycluster.runtime import clock

log = logging.getLogger(__name__)


@attrs.define(eq=False)
class TrackingConnection:
    """A client tracking connection, on which a server sends invalidations for the keys read through it.

    One task listens for push messages. Other tasks interrupt it to send commands.
    """

    connection: AsyncDedicatedConnection
    health: TrackingHealth
    lock: anyio.Lock = attrs.field(factory=anyio.Lock)
    listening: anyio.CancelScope | None = None
    waiting: int = 0

    async def execute_many(
        self, commands: Sequence[Sequence[str]], *, timeout_s: float | None = None
    ) -> list[Any]:
        """Send commands and return their replies."""
        self.waiting += 1
        try:
            if self.listening is not None:
                self.listening.cancel()
            await self.lock.acquire()
        finally:
            self.waiting -= 1
        try:
            return await self.connection.execute_many(commands, timeout_s=timeout_s)
        finally:
            self.lock.release()

    async def next_push(self, timeout_s: float) -> list[Any] | None:
        """Return the next push message, or None on timeout or if another task needs the connection."""
        async with self.lock:
            # Messages that have already arrived are returned even then, so that commands cannot starve them.
            with anyio.CancelScope() as self.listening:
                return await self.connection.next_push(0 if self.waiting else timeout_s)
            return None


class AsyncNearCache(NearState):
    """Async version of :class:`~pycluster.client.patterns.NearCache`. Active inside its ``async with``
    block.
    """

    def __init__(self, cluster: AsyncCluster[Any], **settings: Unpack[NearSettings]) -> None:
        super().__init__(**settings)
        self._cluster = cluster
        self._links: dict[Address, TrackingConnection] = {}
        self._lock = anyio.Lock()
        self._tasks: TaskGroup | None = None
        self._is_inherited = False
        track_forks(self)

    def reset_after_fork(self) -> None:
        """Make no copies until the child enters its own block, because the listeners run in the parent."""
        self._links, self._is_inherited = {}, True

    async def get(self, key: str) -> Any:
        """Return the value of ``key``, from the local copy if there is one, or else with GET."""
        value = self.lookup(key, RAW_VARIANT)
        if value is MISSING:
            value = await self._cluster.execute("GET", key)
            if self.is_hot(key):
                await self.remember([key], lambda values: (lambda: values[0], None), variant=RAW_VARIANT)
        return value

    async def remember(self, keys: Sequence[str], decode: Decode, *, variant: bytes = b"") -> None:
        """Read ``keys`` and cache the decoded value locally under the first key, until any of the keys
        changes.
        """
        check_fork()
        if self._tasks is None or self._is_inherited:
            return
        entry, stored = self._store.reserve(keys, variant), False
        try:
            now_ms = clock.monotonic_ms()
            values = await self._read(keys)
            decoded = decode(values)
            if decoded is not None:
                self._store.put(entry, decoded[0], self._valid_until_ns(decoded[1], now_ms))
                stored = True
        except ClusterError as exc:
            log.info("not caching %s locally: %s", keys[0], exc)
        finally:
            if not stored:
                self._store.cancel_reservation(entry)

    async def _read(self, keys: Sequence[str]) -> list[Any]:
        values: list[Any] = [None] * len(keys)
        for node, positions in group_by_node(self._cluster.primary_of, keys).items():
            link = await self._get_or_connect(node)
            try:
                replies = await link.execute_many([("GET", keys[at]) for at in positions])
            except BaseException:
                # This also applies to cancellation. Otherwise the next caller would receive this reply.
                await self._disconnect(node, link)
                raise
            for position, reply in zip(positions, replies, strict=True):
                if isinstance(reply, Exception):
                    raise reply
                values[position] = reply
        return values

    async def _get_or_connect(self, node: Address) -> TrackingConnection:
        async with self._lock:
            link = self._links.get(node)
            if link is None:
                assert self._tasks is not None
                now_ms = clock.monotonic_ms()
                connection = await self._cluster.dedicated(
                    node=node, protocol=3
                )  # invalidations are push messages
                tracking, *heartbeat_replies = await connection.execute_many(
                    [TRACKING_COMMAND, *self._heartbeat_commands(None, now_ms)]
                )
                if connection.protocol != 3 or isinstance(tracking, Exception):
                    log.warning(
                        "%s sends no invalidations, so local copies can be stale for up to `bound`", node
                    )
                link = TrackingConnection(connection, TrackingHealth())
                self._handle_heartbeat(link.health, heartbeat_replies, now_ms)
                self._links[node] = link
                self._tasks.start_soon(self._listen, node, link)
            return link

    async def _disconnect(self, node: Address, link: TrackingConnection) -> None:
        """Drop the connection and all local copies, because invalidations may have been missed."""
        if self._links.get(node) is link:
            del self._links[node]
        self._store.clear()
        await link.connection.aclose()

    # Invalidations and heartbeats.

    async def _listen(self, node: Address, link: TrackingConnection) -> None:
        next_heartbeat_ms = clock.monotonic_ms() + self._heartbeat_interval_ms
        try:
            async with link.connection:
                while self._links.get(node) is link:
                    message = await link.next_push(
                        max(0.0, (next_heartbeat_ms - clock.monotonic_ms()) / 1_000)
                    )
                    if message is not None:
                        self._handle_push(message)
                    if clock.monotonic_ms() >= next_heartbeat_ms:
                        sent_ms = clock.monotonic_ms()
                        commands = self._heartbeat_commands(link.health, sent_ms)
                        replies = await link.execute_many(commands, timeout_s=self._bound_ms / 1_000)
                        self._handle_heartbeat(link.health, replies, sent_ms)
                        next_heartbeat_ms = clock.monotonic_ms() + self._heartbeat_interval_ms
        except ClusterError as exc:
            log.warning("clearing the near cache after a tracking connection failed: %s", exc)
        finally:
            await self._disconnect(node, link)

    async def _connect_to_candidates(self) -> None:
        """Connect to the servers whose keys this process reads often, to learn which of the keys are hot."""
        while True:
            await anyio.sleep(self._heartbeat_interval_ms / 1_000)
            try:
                for node in group_by_node(self._cluster.primary_of, self._hot.candidates()):
                    await self._get_or_connect(node)
            except ClusterError as exc:
                log.info("failed to query a server for hot keys: %s", exc)

    async def __aenter__(self) -> Self:
        await self._cluster.__aenter__()
        self._is_inherited = False
        self._lock = anyio.Lock()  # a lock from an earlier block may belong to another async library
        self._tasks = await anyio.create_task_group().__aenter__()
        if self._hot.reads:
            self._tasks.start_soon(self._connect_to_candidates)
        return self

    async def __aexit__(self, *exc_info: Any) -> None:
        tasks, self._tasks = self._tasks, None
        assert tasks is not None
        tasks.cancel_scope.cancel()
        # Do not pass on the block's exception, which the task group would wrap. It propagates by itself.
        await tasks.__aexit__(None, None, None)
