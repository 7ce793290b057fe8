"""The blocking near cache: in-process copies of frequently read values, invalidated by the servers."""

from __future__ import annotations

import logging
import os
import select
import socket
import threading
import weakref
from collections.abc import Sequence
from typing import Any, Self, Unpack

import attrs

from pycluster.client.address import Address
from pycluster.client.cluster import Cluster
from pycluster.client.connections.dedicated import DedicatedConnection
from pycluster.client.errors import ClusterError, ConnectionLostError, ResponseError
from pycluster.client.patterns.near.state import TRACK, Decode, Health, NearSettings, NearState, by_node
from pycluster.client.patterns.near.store import MISSING
from pycluster.runtime import clock

log = logging.getLogger(__name__)


_near_caches: weakref.WeakSet[NearCache] = weakref.WeakSet()


@attrs.define(eq=False)
class Link:
    """A client tracking connection, on which a server sends invalidations for the keys read through it."""

    connection: DedicatedConnection
    health: Health
    lock: threading.Lock = attrs.field(factory=threading.Lock)

    def check(self) -> None:
        """Raise ConnectionLostError if another thread has closed the connection. The caller must hold the
        lock.
        """
        if self.connection.fileno() < 0:
            raise ConnectionLostError(self.connection.address, "closed")


class NearCache(NearState):
    """A small, thread-safe, in-process cache in front of a cluster. Active inside its ``with`` block.

    Pass it to a :class:`~pycluster.client.patterns.Cache`, or call :meth:`get` instead of the client's
    ``get``. It uses one connection per server and one background thread for invalidation messages.

    Args:
        cluster: The client to use.
        settings: See :class:`~pycluster.client.patterns.near.state.NearState`.
    """

    def __init__(self, cluster: Cluster[Any], **settings: Unpack[NearSettings]) -> None:
        super().__init__(**settings)
        self._cluster = cluster
        self._thread: threading.Thread | None = None
        self._begin()
        _near_caches.add(self)

    def _begin(self) -> None:
        self._links: dict[Address, Link] = {}
        self._lock = threading.Lock()
        self._wake, self._woken = socket.socketpair()

    def reset_after_fork(self) -> None:
        """Drop the connections in a forked child. The parent still uses them, and their thread is gone."""
        self._store.restart()
        self._begin()
        if self._thread is not None:
            self._start()

    def get(self, key: str) -> Any:
        """Return the value of ``key``, from the local copy if there is one, or else with GET."""
        value = self.lookup(key)
        if value is MISSING:
            value = self._cluster.execute("GET", key)
            if self.is_hot(key):
                self.remember([key], lambda values: (lambda: values[0], None))
        return value

    def remember(self, keys: Sequence[str], decode: Decode) -> None:
        """Read ``keys`` and cache the decoded value locally under the first key, until any of the keys
        changes.
        """
        if self._thread is None:
            return
        copy, kept = self._store.expect(keys), False
        try:
            now_ms = clock.monotonic_ms()
            values, healths = self._read(keys)
            made = decode(values)
            if made is not None:
                self._store.put(copy, made[0], self._until_ns(made[1], now_ms, healths))
                kept = True
        except ClusterError as exc:
            log.info("not caching %s locally: %s", keys[0], exc)
        finally:
            if not kept:
                self._store.abandon(copy)

    def _read(self, keys: Sequence[str]) -> tuple[list[Any], list[Health]]:
        values: list[Any] = [None] * len(keys)
        healths = []
        for node, positions in by_node(self._cluster.primary_of, keys).items():
            link = self._link(node)
            healths.append(link.health)
            try:
                with link.lock:
                    link.check()
                    replies = link.connection.execute_many([("GET", keys[at]) for at in positions])
                    self._take_pushes(link)
            except ResponseError:
                raise
            except ClusterError:
                self._lose(node, link)
                raise
            for position, reply in zip(positions, replies, strict=True):
                if isinstance(reply, Exception):
                    raise reply
                values[position] = reply
        return values, healths

    def _link(self, node: Address) -> Link:
        with self._lock:
            link = self._links.get(node)
            if link is None:
                now_ms = clock.monotonic_ms()
                connection = self._cluster.dedicated(node=node, protocol=3)  # invalidations are push messages
                tracking, *beat = connection.execute_many([TRACK, *self._question(None, now_ms)])
                tracks = connection.protocol == 3 and not isinstance(tracking, Exception)
                link = Link(connection, Health(tracks, now_ms))
                self._take_beat(link.health, beat, now_ms)
                self._links[node] = link
                self._heard([one.health for one in self._links.values()])
                self._wake.send(b"w")
            return link

    def _lose(self, node: Address, link: Link) -> None:
        """Drop the connection and all local copies, because invalidations may have been missed."""
        with self._lock:
            if self._links.get(node) is link:
                del self._links[node]
        link.connection.close()  # wakes any thread that is blocked on the connection
        with link.lock:
            link.connection.__exit__()
        self._store.clear()

    # Invalidations and heartbeats.

    def _take_pushes(self, link: Link) -> None:
        while (message := link.connection.next_push(0)) is not None:
            self._take_push(message)

    def _listen(self) -> None:
        beat_ms = clock.monotonic_ms() + self._beat_ms
        while self._thread is not None:
            links = dict(self._links)
            poller = select.poll()
            poller.register(self._woken, select.POLLIN)
            by_descriptor = {}
            for node, link in links.items():
                descriptor = link.connection.fileno()
                if descriptor >= 0:
                    by_descriptor[descriptor] = node, link
                    poller.register(descriptor, select.POLLIN)
            for descriptor, _ in poller.poll(max(0, beat_ms - clock.monotonic_ms())):
                if descriptor in by_descriptor:
                    self._hear(*by_descriptor[descriptor], beat=False)
                else:
                    self._woken.recv(64)
            if clock.monotonic_ms() >= beat_ms:
                beat_ms = clock.monotonic_ms() + self._beat_ms
                for node, link in links.items():
                    self._hear(node, link, beat=True)
                self._meet()
                with self._lock:
                    if self._links:
                        self._heard([link.health for link in self._links.values()])

    def _meet(self) -> None:
        """Connect to the servers whose keys this process reads often, to learn which of the keys are hot."""
        try:
            for node in by_node(self._cluster.primary_of, self._hot.candidates()):
                self._link(node)
        except ClusterError as exc:
            log.info("failed to query a server for hot keys: %s", exc)

    def _hear(self, node: Address, link: Link, *, beat: bool) -> None:
        try:
            with link.lock:
                link.check()
                if beat:
                    sent_ms = clock.monotonic_ms()
                    question = self._question(link.health, sent_ms)
                    replies = link.connection.execute_many(question, timeout_s=self._bound_ms / 1_000)
                    self._take_beat(link.health, replies, sent_ms)
                self._take_pushes(link)
        except ClusterError as exc:
            log.warning("clearing the near cache after a tracking connection failed: %s", exc)
            self._lose(node, link)

    def __enter__(self) -> Self:
        self._cluster.__enter__()
        self._start()
        return self

    def _start(self) -> None:
        self._thread = threading.Thread(target=self._listen, name="pycluster-near-cache", daemon=True)
        self._thread.start()

    def __exit__(self, *exc_info: object) -> None:
        thread, self._thread = self._thread, None
        self._wake.send(b"w")
        if thread is not None:
            thread.join()
        for node, link in list(self._links.items()):
            self._lose(node, link)


def _reset_after_fork() -> None:
    for near in list(_near_caches):
        near.reset_after_fork()


os.register_at_fork(after_in_child=_reset_after_fork)
