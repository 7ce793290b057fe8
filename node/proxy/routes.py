"""Follows the bus's view, and converts it to the routes of the engine's `Proxy`."""

import logging
import os
import socket
from collections.abc import Callable, Container
from contextlib import suppress
from pathlib import Path

import attrs
import trio

from pycluster.cluster.messages.cached_view import CachedView
from pycluster.cluster.messages.local import (
    MessageError,
    NodeWelcome,
    TopologyUpdate,
    ViewPart,
    WatchView,
    decode,
    encode,
)
from pycluster.cluster.view import WILDCARD_HOSTS, Health, NodeId, NodeRecord, Role
from pycluster.node.proxy.affinity import LocalNode, release_abandoned_node
from pycluster.runtime.backoff import ExponentialBackoff
from pycluster.runtime.frames import FrameError, FrameStream
from pycluster.runtime.limited_log import LimitedLog
from pycluster.runtime.sockets.client_sockets import ensure_socket_directory, socket_directory

log = logging.getLogger(__name__)

BUS_SOCKET_NAME = "bus.sock"
RECONNECT_DELAY_INITIAL_S = 0.005
RECONNECT_DELAY_MAX_S = 0.05
RESOLVE_INTERVAL_S = 5.0
"""How often host names are resolved again while the view does not change."""
RESOLVE_TIMEOUT_S = 3.0
UNRESOLVED_IP = "0.0.0.0"


class Routes:
    """The latest known nodes of the cluster. They are retained while the bus is down.

    Args:
        directory: The cluster directory.
        on_change: Called when the routes may have changed.
    """

    def __init__(self, directory: Path, on_change: Callable[[], None]) -> None:
        self._directory = directory
        self._socket_directory = _usable_socket_directory(directory)
        self._on_change = on_change
        self._nodes: tuple[NodeRecord, ...] = ()
        self._ips: dict[str, str] = {}
        self._view_changed = trio.Event()
        self._limited_log = LimitedLog(log)
        self.is_known = trio.Event()
        """Set once the first view has arrived."""

    def to_target(self, plain_port: int, local_nodes: Container[NodeId]) -> list[dict[str, object]]:
        """Return the routes to the shard of `plain_port`, or to the shards with slots if it is 0."""
        return [
            self._route(node, is_local=node.node_id in local_nodes)
            for node in self._nodes
            if node.plain_port == plain_port
        ]

    def primaries(self, plain_port: int, local_nodes: Container[NodeId]) -> list[LocalNode]:
        """Return the processes of the primaries on this host that `to_target` leads to."""
        return [
            process
            for node in self._nodes
            if node.plain_port == plain_port and node.node_id in local_nodes and node.role is Role.PRIMARY
            if (process := LocalNode.find(self._directory, node.port))
        ]

    def release_abandoned_nodes(self, local_nodes: Container[NodeId]) -> None:
        """Restore the affinity of this host's nodes if an earlier proxy has left it changed."""
        for node in self._nodes:
            if node.node_id in local_nodes and (process := LocalNode.find(self._directory, node.port)):
                release_abandoned_node(process)

    def _route(self, node: NodeRecord, *, is_local: bool) -> dict[str, object]:
        host = _host_of(node)
        ip = self._ips.get(host) or (host if _is_ip(host) else "")
        unix_socket = self._unix_socket(node.port) if is_local else ""
        # A restarted bus lists the running nodes as loading until they reconnect, so only a failure counts.
        is_serving = node.run_id is not None and node.health is not Health.FAIL and not node.waits_for
        return {
            "shard": node.shard_id,
            "run_id": node.run_id or "",
            "host": host,
            "ip": ip or UNRESOLVED_IP,
            "port": node.port,
            "unix_socket": unix_socket,
            "is_primary": node.role is Role.PRIMARY,
            "is_available": is_serving and bool(ip or unix_socket),
            "slots": [(slots.start, slots.end) for slots in node.slots],
        }

    def _unix_socket(self, port: int) -> str:
        """Return the path of a local node's Unix socket, or an empty string if it has no usable one."""
        path = f"{self._socket_directory}/{port}.sock"
        return path if self._socket_directory and os.access(path, os.W_OK) else ""

    async def run(self) -> None:
        """Follow the bus's view until cancelled, reconnecting when the bus restarts."""
        backoff = ExponentialBackoff(RECONNECT_DELAY_INITIAL_S, RECONNECT_DELAY_MAX_S)
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._resolve_names)
            while True:
                try:
                    async with FrameStream(
                        await trio.open_unix_socket(self._directory / BUS_SOCKET_NAME)
                    ) as frames:
                        await self._follow(frames, backoff)
                except (OSError, trio.BrokenResourceError) as exc:
                    log.debug("no connection to the bus: %s", exc)
                except (FrameError, MessageError) as exc:
                    self._limited_log.warning("closed the connection to the bus: %s", exc)
                await trio.sleep(backoff.next_delay())

    async def _follow(self, frames: FrameStream, backoff: ExponentialBackoff[float]) -> None:
        await frames.send(encode(WatchView()))
        parts: list[NodeRecord] = []
        cached: CachedView | None = None
        while (frame := await frames.receive()) is not None:
            match decode(frame):
                case ViewPart(nodes=nodes):
                    parts += nodes
                    continue
                case NodeWelcome(view=view):
                    cached = CachedView(attrs.evolve(view, nodes=(*parts, *view.nodes)))
                    backoff.reset()
                case TopologyUpdate() as update if cached is not None:
                    cached.update(update)
                case message:
                    raise MessageError(f"unexpected {type(message).__name__} from the bus")
            self._nodes = cached.view.nodes
            self._on_change()
            self._view_changed.set()

    async def _resolve_names(self) -> None:
        """Resolve host names in the background, so that a slow name server never delays a failover."""
        await self._view_changed.wait()
        while True:
            self._view_changed = trio.Event()
            names = {host for node in self._nodes if not _is_ip(host := _host_of(node))}
            self._ips = {name: ip for name, ip in self._ips.items() if name in names}
            async with trio.open_nursery() as tasks:
                for name in names:
                    tasks.start_soon(self._resolve, name)
            self.is_known.set()
            with trio.move_on_after(RESOLVE_INTERVAL_S if names else float("inf")):
                await self._view_changed.wait()

    async def _resolve(self, name: str) -> None:
        with trio.move_on_after(RESOLVE_TIMEOUT_S):
            try:
                found = await trio.socket.getaddrinfo(name, 0, type=socket.SOCK_STREAM)
            except (OSError, UnicodeError) as exc:
                self._limited_log.warning("cannot resolve %s: %s", name, exc)
                return
            ips = [str(each[4][0]) for each in found]
            if self._ips.get(name) not in ips:
                self._ips[name] = ips[0]
                self._on_change()


def _usable_socket_directory(directory: Path) -> Path | None:
    """Return the directory of the nodes' Unix sockets, or None if it cannot be trusted or created."""
    folder = socket_directory(directory)
    try:
        ensure_socket_directory(folder)
    except OSError as exc:
        log.warning("connecting to the local nodes over TCP: cannot use %s: %s", folder, exc)
        return None
    return folder


def _host_of(node: NodeRecord) -> str:
    """Return a node's host. Only nodes of this host have a wildcard address in the view."""
    if node.host not in WILDCARD_HOSTS:
        return node.host
    return "::1" if node.host == "::" else "127.0.0.1"


def _is_ip(host: str) -> bool:
    with suppress(OSError):
        return bool(socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host))
    return False
