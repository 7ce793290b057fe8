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
from pycluster.client.patterns.near.state import (
    TRACK,
    Decode,
    Health,
    NearSettings,
    NearState,
    by_node,
)
from pycluster.client.patterns.near.store import MISSING
from pycluster.runtime import clock

log = logging.getLogger(__name__)


@attrs.define(eq=False)
class Link:
    """A connection on which a server reports changes of the keys that were read on it.

    One task listens. Others interrupt it when they want to read.
    """

    connection: AsyncDedicatedConnection
    health: Health
    lock: anyio.Lock = attrs.field(factory=anyio.Lock)
    listening: anyio.CancelScope | None = None
    waiting: int = 0

    async def ask(self, commands: Sequence[Sequence[str]], *, timeout_s: float | None = None) -> list[Any]:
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
        """The next message of the server; None if none comes in time, or if another task wants to read."""
        async with self.lock:
            if self.waiting:
                return None
            with anyio.CancelScope() as self.listening:
                return await self.connection.next_push(timeout_s)
            return None


class AsyncNearCache(NearState):
    """:class:`~pycluster.client.patterns.NearCache` for async code; works inside its ``async with`` block."""

    def __init__(self, cluster: AsyncCluster[Any], **settings: Unpack[NearSettings]) -> None:
        super().__init__(**settings)
        self._cluster = cluster
        self._links: dict[Address, Link] = {}
        self._lock = anyio.Lock()
        self._tasks: TaskGroup | None = None

    async def get(self, key: str) -> Any:
        """GET, from the copy if there is one."""
        value = self.lookup(key)
        if value is MISSING:
            value = await self._cluster.execute("GET", key)
            if self.is_hot(key):
                await self.remember([key], lambda values: (lambda: values[0], None))
        return value

    async def remember(self, keys: Sequence[str], decode: Decode) -> None:
        """Read keys and keep a copy of the value that they make, under the first key, until one of them
        changes."""
        if self._tasks is None:
            return
        copy, kept = self._store.expect(keys), False
        try:
            now_ms = clock.monotonic_ms()
            values, healths = await self._read(keys)
            made = decode(values)
            if made is not None:
                self._store.put(copy, made[0], self._until_ns(made[1], now_ms, healths))
                kept = True
        except ClusterError as exc:
            log.info("%s gets no copy: %s", keys[0], exc)
        finally:
            if not kept:
                self._store.abandon(copy)

    async def _read(self, keys: Sequence[str]) -> tuple[list[Any], list[Health]]:
        values: list[Any] = [None] * len(keys)
        healths = []
        for node, positions in by_node(self._cluster.primary_of, keys).items():
            link = await self._link(node)
            healths.append(link.health)
            try:
                replies = await link.ask([("GET", keys[at]) for at in positions])
            except BaseException:
                # Also after a cancellation: otherwise another caller would get the reply.
                await self._lose(node, link)
                raise
            for position, reply in zip(positions, replies, strict=True):
                if isinstance(reply, Exception):
                    raise reply
                values[position] = reply
        return values, healths

    async def _link(self, node: Address) -> Link:
        async with self._lock:
            link = self._links.get(node)
            if link is None:
                assert self._tasks is not None
                now_ms = clock.monotonic_ms()
                connection = await self._cluster.dedicated(
                    node=node, protocol=3
                )  # invalidations are push messages
                tracking, *beat = await connection.execute_many([TRACK, *self._question(None, now_ms)])
                tracks = connection.protocol == 3 and not isinstance(tracking, Exception)
                link = Link(connection, Health(tracks, now_ms))
                self._take_beat(link.health, beat, now_ms)
                self._links[node] = link
                self._heard([one.health for one in self._links.values()])
                self._tasks.start_soon(self._listen, node, link)
            return link

    async def _lose(self, node: Address, link: Link) -> None:
        """Messages of this server may have been lost, so no copy can be trusted."""
        if self._links.get(node) is link:
            del self._links[node]
        await link.connection.aclose()
        self._store.clear()

    # Messages of the servers.

    async def _listen(self, node: Address, link: Link) -> None:
        beat_ms = clock.monotonic_ms() + self._beat_ms
        try:
            async with link.connection:
                while self._links.get(node) is link:
                    message = await link.next_push(max(0.0, (beat_ms - clock.monotonic_ms()) / 1_000))
                    if message is not None:
                        self._take_push(message)
                    if clock.monotonic_ms() >= beat_ms:
                        sent_ms = clock.monotonic_ms()
                        question = self._question(link.health, sent_ms)
                        replies = await link.ask(question, timeout_s=self._bound_ms / 1_000)
                        self._take_beat(link.health, replies, sent_ms)
                        self._heard([one.health for one in self._links.values()] or [link.health])
                        beat_ms = clock.monotonic_ms() + self._beat_ms
        except ClusterError as exc:
            log.warning("copies are dropped: %s", exc)
        finally:
            await self._lose(node, link)

    async def _meet(self) -> None:
        """Connect to servers that may have hot keys which this process reads."""
        while True:
            await anyio.sleep(self._beat_ms / 1_000)
            try:
                for node in by_node(self._cluster.primary_of, self._hot.candidates()):
                    await self._link(node)
            except ClusterError as exc:
                log.info("a server does not say which keys are hot: %s", exc)

    async def __aenter__(self) -> Self:
        await self._cluster.__aenter__()
        self._lock = anyio.Lock()  # a lock from an earlier block may belong to another async library
        self._tasks = await anyio.create_task_group().__aenter__()
        if self._hot.reads:
            self._tasks.start_soon(self._meet)
        return self

    async def __aexit__(self, *exc_info: Any) -> None:
        tasks, self._tasks = self._tasks, None
        assert tasks is not None
        tasks.cancel_scope.cancel()
        # Without our error, which the group would wrap: it is raised by itself.
        await tasks.__aexit__(None, None, None)
