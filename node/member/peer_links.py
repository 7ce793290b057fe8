"""Connects this node to the nodes that subscribe to messages published here.

This module only establishes the connections; the engine sends and receives on them. Each node listens on a
Unix socket in the cluster directory, and the bus listens on behalf of all remote nodes. Links are one-way and
opened by the sender.
"""

import logging
import os
import random
import socket
from pathlib import Path

import attrs
import trio

from pycluster.cluster.view import NodeId
from pycluster.node._engine import Engine, EngineError
from pycluster.runtime.backoff import ExponentialBackoff, jittered
from pycluster.runtime.sockets.private_socket import listen_privately

log = logging.getLogger(__name__)

RECONNECT_INITIAL_MS = 10
RECONNECT_MAX_MS = 1_000
STABLE_LINK_MS = 5_000
"""If a link stayed up for this long, the reconnect backoff is reset when it closes."""


@attrs.define
class _Link:
    """The link to all nodes behind one socket."""

    node_ids: set[NodeId] = attrs.field(factory=set)
    is_announced: bool = True
    """Whether the current bus has announced one of these nodes."""
    has_subscribers: bool = False
    """Whether one of these nodes has had any subscription."""
    is_connected: bool = False
    connected_at_s: float = 0.0
    retry_at_s: float = 0.0
    """The time of the next connection attempt."""
    backoff: ExponentialBackoff[int] = attrs.Factory(
        lambda: ExponentialBackoff(RECONNECT_INITIAL_MS, RECONNECT_MAX_MS)
    )


def link_path(directory: Path, port: int) -> Path:
    """Return the pub/sub socket path of the node with this port. It is no longer than the other socket paths
    in the directory.
    """
    return directory / f"node-{port}.sock"


class PeerLinks:
    """Maintains a link to every socket that leads to a node with subscribers.

    Args:
        engine: Takes over the established connections.
        path: This node's socket, in the same directory as those of the other nodes.
        rng: Source of jitter for the reconnect backoff.
    """

    def __init__(self, engine: Engine, path: Path, rng: random.Random) -> None:
        self._engine = engine
        self._path = path
        self._rng = rng
        # An existing socket file is stale: this process holds the node's port, so an earlier incarnation left
        # the file.
        self._server = listen_privately(path)
        self._links: dict[str, _Link] = {}
        """Links by socket name."""
        self._names: dict[NodeId, str] = {}
        self._changed = trio.Event()

    @property
    def name(self) -> str:
        """The name of this node's socket."""
        return self._path.name

    async def run(self) -> None:
        """Accept incoming links and reconnect lost outgoing ones, until cancelled."""
        listener = trio.SocketListener(trio.socket.from_stdlib_socket(self._server))
        try:
            async with trio.open_nursery() as tasks:
                tasks.start_soon(trio.serve_listeners, self._accept, [listener])
                while True:
                    self._changed = trio.Event()
                    with trio.move_on_at(self._connect_due_links()):
                        await self._changed.wait()
        finally:
            self._path.unlink(missing_ok=True)

    def add_node(self, node_id: NodeId, name: str) -> None:
        """Register a node announced by the bus, with the name of the socket through which it is reached."""
        if self._names.get(node_id, name) != name:
            self.forget(node_id)
        self._names[node_id] = name
        link = self._links.setdefault(name, _Link())
        link.node_ids.add(node_id)
        link.is_announced = True

    def socket_name_of(self, node_id: NodeId) -> str | None:
        """Return the name of the socket through which a node is reached, or None if the node is unknown."""
        return self._names.get(node_id)

    def ensure_link(self, node_id: NodeId) -> None:
        """Ensure that there is a link to a node, because it has subscribers."""
        name = self._names[node_id]
        link = self._links[name]
        if not link.has_subscribers:
            link.has_subscribers = True
            self._connect(name, link)
            self._changed.set()

    def forget(self, node_id: NodeId) -> None:
        """Remove a node and its subscriptions."""
        is_closed = self._engine.forget_peer(node_id)
        name = self._names.pop(node_id, None)
        if name is None:
            return
        link = self._links[name]
        link.node_ids.remove(node_id)
        if not link.node_ids:
            del self._links[name]
        elif is_closed:
            # The link is reopened when another node that is reached through this link has subscribers.
            link.has_subscribers = link.is_connected = False

    def handle_bus_lost(self) -> None:
        """Handle the loss of the bus. Links and subscriptions are kept until their socket becomes
        unreachable.
        """
        for link in self._links.values():
            link.is_announced = False

    def handle_closed_links(self) -> None:
        """Process the links that the engine reports as closed."""
        for name, is_outgoing, reason in self._engine.take_closed_links():
            if not is_outgoing:
                if reason:
                    log.warning("pub/sub link from %s closed: %s", name or "(unknown)", reason)
                continue
            link = self._links.get(name)
            if link is None:
                continue
            log.info("pub/sub link to %s closed: %s", name, reason)
            link.is_connected = False
            if trio.current_time() - link.connected_at_s > STABLE_LINK_MS / 1_000:
                link.backoff.reset()
            self._schedule_retry(link)
            self._changed.set()

    async def _accept(self, stream: trio.SocketStream) -> None:
        try:
            self._engine.attach_incoming_link(stream.socket.fileno())
        except (OSError, EngineError) as exc:
            log.warning("cannot accept a pub/sub link: %s", exc)

    def _connect_due_links(self) -> float:
        """Connect the links that are due, and return the time of the next attempt."""
        now_s = trio.current_time()
        for name, link in tuple(self._links.items()):
            if link.has_subscribers and not link.is_connected and link.retry_at_s <= now_s:
                self._connect(name, link)
        waiting = (
            link.retry_at_s for link in self._links.values() if link.has_subscribers and not link.is_connected
        )
        return min(waiting, default=float("inf"))

    def _connect(self, name: str, link: _Link) -> None:
        """Connect, or schedule a retry on failure. Connecting to a Unix socket does not block."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as stream:
            stream.setblocking(False)
            try:
                stream.connect(os.fspath(self._path.with_name(name)))
                self._engine.attach_outgoing_link(stream.fileno(), name)
            except (FileNotFoundError, ConnectionRefusedError) as exc:
                if not link.is_announced:
                    # The process has exited, and there is no bus to report the exit. Drop the process's
                    # subscriptions.
                    for node_id in tuple(link.node_ids):
                        self.forget(node_id)
                    return
                self._handle_connect_error(name, link, exc)
            except (OSError, EngineError) as exc:
                self._handle_connect_error(name, link, exc)
            else:
                link.is_connected, link.connected_at_s = True, trio.current_time()

    def _handle_connect_error(self, name: str, link: _Link, exc: Exception) -> None:
        level = logging.WARNING if link.backoff.retries == 0 else logging.DEBUG
        log.log(level, "cannot connect to %s: %s", name, exc)
        self._schedule_retry(link)

    def _schedule_retry(self, link: _Link) -> None:
        link.retry_at_s = trio.current_time() + jittered(link.backoff.next_delay(), self._rng) / 1_000
