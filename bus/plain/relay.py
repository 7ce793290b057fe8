"""Sends this host's relay the address of the primary behind each plain port.

The relay is a small TCP proxy (``crates/relay``) that accepts clients while the primary is on another host.
It receives the full routing table after each change and once per second, so it can be restarted at any time.
"""

import hmac
import logging
import socket
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import trio

from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.view import WILDCARD_HOSTS, ClusterView, NodeRecord, Role
from pycluster.runtime.member_login import secrets_of
from pycluster.runtime.sockets.tcp_links import LinkTimeout

log = logging.getLogger(__name__)

CONTROL_SOCKET_NAME = "relay.sock"
RESEND_INTERVAL_S = 1.0
NO_PORTS: Mapping[int, int] = frozendict()
LOOPBACK = "127.0.0.1"


def relay_token(secret: str, run_id: str) -> str:
    """Return the token with which a relay authenticates its clients to a node incarnation. Must match
    ``clients/challenge.rs``.
    """
    return hmac.digest(secret.encode(), f"pycluster relay to run {run_id}".encode(), "sha256").hex()


def plain_port_primaries(view: ClusterView) -> Iterator[NodeRecord]:
    """Return the primary of each plain-port shard, whether or not it currently accepts writes."""
    return (node for node in view.nodes if node.plain_port and node.role is Role.PRIMARY)


class RelayRouteSender:
    """Sends the routing table to the relay while :meth:`run` is running.

    Args:
        directory: The cluster directory, which contains the relay's control socket.
        secret: The secret with which nodes authenticate each other.
        host_id: This host's id.
        state: Returns the latest cluster map and the matching view.
        changed: Returns an event that is set at the next view change.
        memcached: Maps each memcached port to the plain port of its shard.
    """

    def __init__(
        self,
        directory: Path,
        secret: str,
        host_id: HostId,
        state: Callable[[], tuple[ClusterMap, ClusterView]],
        changed: Callable[[], trio.Event],
        memcached: Mapping[int, int] = NO_PORTS,
    ) -> None:
        self._path = directory / CONTROL_SOCKET_NAME
        self._secret = secret
        self._host_id = host_id
        self._state = state
        self._changed = changed
        self._memcached = memcached

    async def run(self) -> None:
        """Send the node timeout and the routes after each change, until cancelled."""
        timeout = b"node-timeout %d\n" % LinkTimeout.node_timeout_ms
        with trio.socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection:
            while True:
                changed = self._changed()
                message = "".join(
                    [await self._format_routes(node) for node in plain_port_primaries(self._state()[1])]
                )
                try:
                    await connection.sendto(timeout, str(self._path))
                    await connection.sendto(message.encode(), str(self._path))
                except OSError as exc:
                    # The relay is still starting, or this host has none.
                    log.debug("cannot send routes to the relay: %s", exc)
                with trio.move_on_after(RESEND_INTERVAL_S):
                    await changed.wait()

    async def _format_routes(self, primary: NodeRecord) -> str:
        """Return the route lines for a primary's ports, in the format parsed by
        ``crates/relay/src/routes.rs``.
        """
        destination = await self._route_destination(primary)
        memcached_ports = [
            port for port, plain_port in self._memcached.items() if plain_port == primary.plain_port
        ]
        plain = "" if primary.plain_port in memcached_ports else f"{primary.plain_port} {destination}\n"
        return plain + "".join(f"{port} {destination} memcached\n" for port in memcached_ports)

    async def _route_destination(self, primary: NodeRecord) -> str:
        cluster_map, _view = self._state()
        member = cluster_map.members_by_id.get(primary.node_id)
        if member is None or primary.run_id is None or primary.waits_for:
            return "none"
        is_local = member.host_id == self._host_id
        host = LOOPBACK if is_local and primary.host in WILDCARD_HOSTS else primary.host
        try:
            addresses = await trio.socket.getaddrinfo(host, primary.port, type=socket.SOCK_STREAM)
        except OSError as exc:
            log.warning("clients of port %d must wait: cannot resolve %s: %s", primary.plain_port, host, exc)
            return "none"
        locality = "here" if is_local else "away"
        token = relay_token(secrets_of(self._secret)[0], primary.run_id)
        return f"{locality} {addresses[0][4][0]} {primary.port} {token}"
