"""The blocking near cache: in-process copies of frequently read values, invalidated by the servers."""

from __future__ import annotations

import contextlib
import logging
import socket
import threading
from collections.abc import Sequence
from typing import Any, Self, Unpack

import attrs

from pycluster.client.address import Address
from pycluster.client.cluster import Cluster
from pycluster.client.connections.dedicated import DedicatedConnection
from pycluster.client.connections.gevent_support import GreenThread, has_green_threads
from pycluster.client.connections.readiness import READABLE, wait_ready
from pycluster.client.errors import ClusterError, ConnectionLostError, ResponseError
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
    """A client tracking connection, on which a server sends invalidations for the keys read through it."""

    connection: DedicatedConnection
    health: TrackingHealth
    lock: threading.Lock = attrs.field(factory=threading.Lock)

    def check_open(self) -> None:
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

    _THREAD_NAME = "pycluster-near-cache"

    def __init__(self, cluster: Cluster[Any], **settings: Unpack[NearSettings]) -> None:
        super().__init__(**settings)
        self._cluster = cluster
        self._thread: threading.Thread | GreenThread | None = None
        self._init_connections()
        track_forks(self)

    def _init_connections(self) -> None:
        self._links: dict[Address, TrackingConnection] = {}
        self._lock = threading.Lock()
        self._wakeup_sender, self._wakeup_receiver = socket.socketpair()
        self._wakeup_sender.setblocking(False)

    def reset_after_fork(self) -> None:
        """Drop the connections in a forked child. The parent still uses them."""
        if isinstance(self._thread, GreenThread):
            self._thread.kill()
        self._init_connections()
        if self._thread is not None:
            try:
                self._start_listener()
            except RuntimeError as exc:
                self._thread = None
                log.warning("the near cache is inactive, because its thread cannot start: %s", exc)

    def get(self, key: str) -> Any:
        """Return the value of ``key``, from the local copy if there is one, or else with GET."""
        value = self.lookup(key, RAW_VARIANT)
        if value is MISSING:
            value = self._cluster.execute("GET", key)
            if self.is_hot(key):
                self.remember([key], lambda values: (lambda: values[0], None), variant=RAW_VARIANT)
        return value

    def remember(self, keys: Sequence[str], decode: Decode, *, variant: bytes = b"") -> None:
        """Read ``keys`` and cache the decoded value locally under the first key, until any of the keys
        changes.
        """
        check_fork()
        if self._thread is None:
            return
        entry, stored = self._store.reserve(keys, variant), False
        try:
            now_ms = clock.monotonic_ms()
            values = self._read([("GET", key) for key in keys])
            decoded = decode(values)
            if decoded is not None:
                self._store.put(entry, decoded[0], self._valid_until_ns(decoded[1], now_ms))
                stored = True
        except ClusterError as exc:
            log.info("not caching %s locally: %s", keys[0], exc)
        finally:
            if not stored:
                self._store.cancel_reservation(entry)

    def _read(self, commands: Sequence[tuple[str, str]]) -> list[Any]:
        keys = [key for _, key in commands]
        values: list[Any] = [None] * len(keys)
        for node, positions in group_by_node(self._cluster.primary_of, keys).items():
            link = self._get_or_connect(node)
            try:
                with link.lock:
                    link.check_open()
                    replies = link.connection.execute_many([commands[at] for at in positions])
                    self._drain_pushes(link)
            except ResponseError:
                raise
            except ClusterError:
                self._disconnect(node, link)
                raise
            for position, reply in zip(positions, replies, strict=True):
                if isinstance(reply, Exception):
                    raise reply
                values[position] = reply
        return values

    def _get_or_connect(self, node: Address) -> TrackingConnection:
        with self._lock:
            link = self._links.get(node)
            if link is None:
                now_ms = clock.monotonic_ms()
                connection = self._cluster.dedicated(node=node, protocol=3)  # invalidations are push messages
                tracking, *heartbeat_replies = connection.execute_many(
                    [TRACKING_COMMAND, *self._heartbeat_commands(None, now_ms)]
                )
                if connection.protocol != 3 or isinstance(tracking, Exception):
                    log.warning(
                        "%s sends no invalidations, so local copies can be stale for up to `bound`", node
                    )
                link = TrackingConnection(connection, TrackingHealth())
                self._handle_heartbeat(link.health, heartbeat_replies, now_ms)
                self._links[node] = link
                self._wake_listener()
            return link

    def _disconnect(self, node: Address, link: TrackingConnection) -> None:
        """Drop the connection and all local copies, because invalidations may have been missed."""
        with self._lock:
            if self._links.get(node) is link:
                del self._links[node]
        link.connection.close()  # wakes any thread that is blocked on the connection
        with link.lock:
            link.connection.__exit__()
        self._store.clear()

    # Invalidations and heartbeats.

    def _drain_pushes(self, link: TrackingConnection) -> None:
        while (message := link.connection.next_push(0)) is not None:
            self._handle_push(message)

    def _wake_listener(self) -> None:
        with contextlib.suppress(BlockingIOError):  # earlier wakeups are pending
            self._wakeup_sender.send(b"w")

    def _run_pending(self) -> bool:
        """Do a subclass's work in the listener thread, and return whether more is pending."""
        return False

    def _listen(self) -> None:
        next_heartbeat_ms = clock.monotonic_ms() + self._heartbeat_interval_ms
        thread = self._thread
        while thread is not None and self._thread is thread:
            is_busy = self._run_pending()
            links = dict(self._links)
            by_descriptor = {}
            for node, link in links.items():
                descriptor = link.connection.fileno()
                if descriptor >= 0:
                    by_descriptor[descriptor] = node, link
            interests = dict.fromkeys([self._wakeup_receiver.fileno(), *by_descriptor], READABLE)
            ready = wait_ready(interests, 0 if is_busy else next_heartbeat_ms - clock.monotonic_ms())
            check_fork()  # a greenlet survives a fork
            if self._thread is not thread:
                return
            for descriptor, _ in ready:
                if descriptor in by_descriptor:
                    self._poll_connection(*by_descriptor[descriptor], heartbeat=False)
                else:
                    self._wakeup_receiver.recv(64)
            if clock.monotonic_ms() >= next_heartbeat_ms:
                next_heartbeat_ms = clock.monotonic_ms() + self._heartbeat_interval_ms
                for node, link in links.items():
                    self._poll_connection(node, link, heartbeat=True)
                self._connect_to_candidates()

    def _connect_to_candidates(self) -> None:
        """Connect to the servers whose keys this process reads often, to learn which of the keys are hot."""
        try:
            for node in group_by_node(self._cluster.primary_of, self._hot.candidates()):
                self._get_or_connect(node)
        except ClusterError as exc:
            log.info("failed to query a server for hot keys: %s", exc)

    def _poll_connection(self, node: Address, link: TrackingConnection, *, heartbeat: bool) -> None:
        try:
            with link.lock:
                link.check_open()
                if heartbeat:
                    sent_ms = clock.monotonic_ms()
                    commands = self._heartbeat_commands(link.health, sent_ms)
                    replies = link.connection.execute_many(commands, timeout_s=self._bound_ms / 1_000)
                    self._handle_heartbeat(link.health, replies, sent_ms)
                self._drain_pushes(link)
        except ClusterError as exc:
            log.warning("clearing the near cache after a tracking connection failed: %s", exc)
            self._disconnect(node, link)

    def __enter__(self) -> Self:
        self._cluster.__enter__()
        self._start_listener()
        return self

    def _start_listener(self) -> None:
        if has_green_threads():
            self._thread = GreenThread(self._listen)
            return
        self._thread = threading.Thread(target=self._listen, name=self._THREAD_NAME, daemon=True)
        self._thread.start()

    def __exit__(self, *exc_info: object) -> None:
        check_fork()
        thread, self._thread = self._thread, None
        self._wake_listener()
        if thread is not None:
            thread.join()
        for node, link in list(self._links.items()):
            self._disconnect(node, link)
