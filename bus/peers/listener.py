"""Accepts connections on the bus port, and rejects peers that fail to authenticate."""

import logging
from collections.abc import Awaitable, Callable

import attrs
import trio

from pycluster.bus.peers.handshake import (
    OtherClusterError,
    PeerError,
    PeerIdentity,
    PlaintextProbeError,
    release_problem,
)
from pycluster.bus.peers.password_auth import PasswordAuthenticator
from pycluster.bus.peers.stream import PeerStream, accept_peer
from pycluster.bus.peers.tls import HostTls
from pycluster.cluster.map.cluster_map import HostId
from pycluster.cluster.messages.local import MessageError
from pycluster.cluster.view import WILDCARD_HOSTS
from pycluster.runtime import clock
from pycluster.runtime.frames import FrameError
from pycluster.runtime.limited_log import LimitedLog

log = logging.getLogger(__name__)

PENDING_HANDSHAKES_MAX = 128
"""Maximum number of unauthenticated connections. Beyond it, a new connection evicts the oldest."""
LIVENESS_WINDOW_MS = 1_000
"""A bus that sent a message within this time is considered alive, so another bus with the same host id is a
duplicate.
"""


@attrs.frozen
class _LastSeenInstance:
    """The bus instance that most recently sent a message for a host."""

    instance: tuple[int, str]
    at_ms: int


class PeerListener:
    """Authenticates incoming connections from other hosts.

    Args:
        identity: This host's identity.
        secret: The cluster secret.
        tls: This host's TLS configuration.
        serve: Serves an authenticated peer until the connection closes.
        password_auth: Handles password authentication for peers that lack the secret.
        on_other_cluster: Receives the cluster id and the IP address of a refused bus of another cluster.
    """

    def __init__(
        self,
        identity: PeerIdentity,
        secret: str,
        tls: HostTls,
        serve: Callable[[PeerStream], Awaitable[None]],
        password_auth: PasswordAuthenticator,
        on_other_cluster: Callable[[str, str], None],
    ) -> None:
        self._identity = identity
        self._secret = secret
        self._tls = tls
        self._serve = serve
        self._password_auth = password_auth
        self._on_other_cluster = on_other_cluster
        self._unauthenticated: dict[int, trio.CancelScope] = {}
        self._last_seen: dict[HostId, _LastSeenInstance] = {}
        self._limited_log = LimitedLog(log)
        self._count = 0

    async def serve_connection(self, stream: trio.SocketStream) -> None:
        """Authenticate and serve one incoming connection."""
        try:
            host, port = stream.socket.getpeername()[:2]
        except OSError:
            # The peer disconnected before sending anything.
            await trio.aclose_forcefully(stream)
            return
        address = f"{host}:{port}"
        async with stream:
            try:
                peer = await self._authenticate(stream)
                if peer.peer.bus_host in WILDCARD_HOSTS:
                    # The peer listens on a wildcard address, so use the connection's source address.
                    peer.peer = attrs.evolve(peer.peer, bus_host=host)
                log.debug("host %.8s connected from %s", peer.peer.host_id, address)
                await self._serve(peer)
            except PlaintextProbeError:
                log.debug("refused a first contact without TLS from %s", address)
            except OtherClusterError as exc:
                self._on_other_cluster(exc.cluster_id, host)
            except (PeerError, FrameError, MessageError, OSError, trio.BrokenResourceError) as exc:
                self._limited_log.warning(
                    "closed a connection from %s: %s", address, exc or "connection lost"
                )

    def record_activity(self, peer: PeerIdentity) -> None:
        """Record that `peer` sent a message. Raises `PeerError` if a newer bus with the same host id is
        alive.
        """
        if problem := self._duplicate_host_error(peer):
            raise PeerError(problem)
        self._last_seen[peer.host_id] = _LastSeenInstance(_instance_of(peer), clock.monotonic_ms())

    async def _authenticate(self, stream: trio.SocketStream) -> PeerStream:
        if len(self._unauthenticated) >= PENDING_HANDSHAKES_MAX:
            self._unauthenticated.pop(next(iter(self._unauthenticated))).cancel()
        self._count += 1
        number = self._count
        with trio.CancelScope() as scope:
            self._unauthenticated[number] = scope
            try:
                peer = await accept_peer(
                    stream,
                    self._identity,
                    self._secret,
                    self._tls,
                    self._rejection_reason,
                    self._password_auth.start_exchange,
                )
                if peer.uses_password and peer.peer.cluster_id is not None:
                    raise PeerError(
                        "a host that authenticates by password must not already belong to a cluster"
                    )
                return peer
            finally:
                self._unauthenticated.pop(number, None)
        raise PeerError("too many unauthenticated connections")

    def _rejection_reason(self, client: PeerIdentity) -> str:
        """Return the reason to reject an authenticated peer, or an empty string to accept it."""
        if client.host_id == self._identity.host_id:
            return "a host cannot be its own peer: both ends have the same host id"
        if client.cluster_id not in (None, self._identity.cluster_id):
            return f"this is cluster {self._identity.cluster_id:.8}, not {client.cluster_id:.8}"
        # A client without an address only sends requests, and may omit its version.
        if client.bus_port and (problem := release_problem(client)):
            return problem
        return self._duplicate_host_error(client)

    def _duplicate_host_error(self, client: PeerIdentity) -> str:
        """Return a rejection reason if a newer, live bus has the same host id, or else an empty string."""
        last_seen = self._last_seen.get(client.host_id)
        is_older = last_seen is not None and _instance_of(client) < last_seen.instance
        if last_seen is None or not is_older or clock.monotonic_ms() - last_seen.at_ms >= LIVENESS_WINDOW_MS:
            return ""
        return (
            f"a newer bus is running as host {client.host_id:.8}: one of their directories is a copy of "
            "the other"
        )


def _instance_of(peer: PeerIdentity) -> tuple[int, str]:
    return peer.incarnation, peer.token
