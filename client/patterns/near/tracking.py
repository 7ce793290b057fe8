"""Client tracking connections, on which servers send invalidations for the keys read through them."""

import contextlib
import logging
import socket
import threading
import weakref
from collections.abc import Callable, Sequence
from typing import Any, Final

import attrs

from pycluster.client.address import Address
from pycluster.client.connections.connection import Connection
from pycluster.client.connections.gevent_support import GreenThread, has_green_threads
from pycluster.client.connections.readiness import READABLE, wait_ready
from pycluster.client.errors import ClusterError
from pycluster.client.forks import check_fork
from pycluster.client.options import ClientOptions
from pycluster.client.patterns.near.hot_keys import HOT_KEYS_COMMAND, WINDOW_MS, HotKeys
from pycluster.client.patterns.near.store import NearStore
from pycluster.client.protocol.resp import encode
from pycluster.runtime import clock

log = logging.getLogger(__name__)

HEARTBEATS_PER_STALENESS_BOUND: Final = 4
QUEUED_READS_MAX: Final = 256

type Command = tuple[str, str]
"""A command's name and its key."""
type OnReplies = Callable[[Sequence[Any]], None]


class TrackingConnection:
    """A connection to one server. Its own thread does all I/O, so a hung server delays no other server.

    The thread exits when ``owner`` is garbage.

    Attributes:
        closed_at_ms: When the connection failed or was closed, or None.
        reports_hot_keys: False unless the server is pycluster and the user may run ``HOTKEYS TOP``.
    """

    def __init__(
        self,
        owner: object,
        node: Address,
        options: ClientOptions,
        store: NearStore,
        hot: HotKeys,
        bound_ms: int,
    ) -> None:
        self.closed_at_ms: int | None = None
        self.reports_hot_keys = True
        self._node, self._store, self._hot, self._bound_ms = node, store, hot, bound_ms
        # Invalidations are push messages, which need RESP3.
        self._options = options if options.protocol == 3 else attrs.evolve(options, protocol=3)
        self._epoch, self._next_query_ms = b"", 0
        self._connection: Connection | None = None
        self._reads: list[tuple[Sequence[Command], OnReplies]] = []
        self._lock = threading.RLock()
        self._wakeup_sender, self._wakeup_receiver = socket.socketpair()
        self._wakeup_sender.setblocking(False)
        sender = self._wakeup_sender
        self._owner = weakref.ref(owner, lambda _: _wake(sender))
        if has_green_threads():
            self.thread: threading.Thread | GreenThread = GreenThread(self._run)
        else:
            self.thread = threading.Thread(target=self._run, name="pycluster-near-cache", daemon=True)
            self.thread.start()

    def read(self, commands: Sequence[Command], on_replies: OnReplies) -> None:
        """Queue commands. ``on_replies`` is called once, and gets no replies if the read fails."""
        with self._lock:
            if self.closed_at_ms is None and len(self._reads) < QUEUED_READS_MAX:
                self._reads.append((commands, on_replies))
                _wake(self._wakeup_sender)
                return
        on_replies(())

    def is_closed_since(self, time_ms: int) -> bool:
        """Return whether the connection failed or was closed no later than ``time_ms``."""
        return self.closed_at_ms is not None and self.closed_at_ms <= time_ms

    def close(self) -> None:
        """Make the thread exit, and drop all local copies, whose invalidations may no longer arrive."""
        with self._lock:
            was_open, self.closed_at_ms = self.closed_at_ms is None, clock.monotonic_ms()
            if was_open and self._connection is not None:
                self._connection.shutdown()
                self._store.clear()

    def abandon(self) -> None:
        """Leave the connection to the parent, in a forked child."""
        self.closed_at_ms, self._lock = 0, threading.RLock()
        if isinstance(self.thread, GreenThread):
            self.thread.kill()
        self._close_sockets()

    def _close_sockets(self) -> None:
        for sock in (self._connection, self._wakeup_sender, self._wakeup_receiver):
            if sock is not None:
                sock.close()

    def _run(self) -> None:
        try:
            deadline_ms = clock.monotonic_ms() + self._options.timeout_ms + self._options.connect_timeout_ms
            self._connection = Connection.open(self._node, self._options, deadline_ms=deadline_ms)
            self._listen(self._connection)
        except ClusterError as exc:
            if self.closed_at_ms is None:
                level = logging.INFO if self._connection is None else logging.WARNING
                log.log(level, "a tracking connection of the near cache failed: %s", exc)
        finally:
            self.close()
            self._close_sockets()
            while self._reads:
                self._reads.pop()[1](())

    def _listen(self, connection: Connection) -> None:
        connection.enable_push_queue()
        (reply,) = connection.call_many([("CLIENT", "TRACKING", "ON")], self._options.timeout_ms)
        if connection.protocol != 3 or isinstance(reply, Exception):
            log.warning("%s sends no invalidations, so copies can be stale for up to `bound`", self._node)
        wakeup, heartbeat_ms = self._wakeup_receiver.fileno(), 0
        interests = dict.fromkeys((wakeup, connection.fileno()), READABLE)
        while self.closed_at_ms is None and self._owner() is not None:
            if clock.monotonic_ms() >= heartbeat_ms:
                self._heartbeat(connection)
                heartbeat_ms = clock.monotonic_ms() + max(1, self._bound_ms // HEARTBEATS_PER_STALENESS_BOUND)
            batch = [commands for commands, _ in self._reads.copy()]
            pipeline = [command for commands in batch for command in commands]
            replies = iter(connection.call_many(pipeline, self._options.timeout_ms) if pipeline else ())
            while (message := connection.read_push(0)) is not None:
                self._handle_push(message)
            for commands in batch:
                self._reads.pop(0)[1]([next(replies) for _ in commands])
            ready = dict(wait_ready(interests, heartbeat_ms - clock.monotonic_ms()))
            check_fork()  # a greenlet survives a fork
            if wakeup in ready and self.closed_at_ms is None:
                self._wakeup_receiver.recv(QUEUED_READS_MAX)

    def _handle_push(self, message: Sequence[Any]) -> None:
        """Handle an invalidation message for specific keys or for all keys."""
        if len(message) == 2 and message[0] in (b"invalidate", "invalidate"):
            if message[1] is None:
                self._store.clear()
            else:
                self._store.drop(message[1])

    def _heartbeat(self, connection: Connection) -> None:
        """Check that the server responds, and query its hot keys at most once per window.

        A new epoch clears the cache, because the server may have stopped tracking keys whose slots moved.
        """
        now_ms = clock.monotonic_ms()
        commands: list[Sequence[str]] = [("CLUSTER", "INFO")]
        if self._hot.reads and self.reports_hot_keys and now_ms >= self._next_query_ms:
            commands.append(HOT_KEYS_COMMAND)
            self._next_query_ms = now_ms + WINDOW_MS
        info, *reports = connection.call_many(commands, self._options.timeout_ms)
        if reports:
            self.reports_hot_keys = not isinstance(reports[0], Exception)
            if self.reports_hot_keys:
                self._hot.record_reports(reports[0], now_ms)
        text = b"" if isinstance(info, Exception) else encode(info)
        epoch = text.partition(b"cluster_current_epoch:")[2].partition(b"\r")[0]
        if self._epoch and epoch != self._epoch:
            self._store.clear()
        self._epoch = epoch


def _wake(sender: socket.socket) -> None:
    with contextlib.suppress(OSError):  # earlier wakeups are pending, or the thread has exited
        sender.send(b"w")
