"""Accepts connections on the bus port, and rejects peers that fail to authenticate."""

import logging
from collections.abc import Awaitable, Callable

import attrs
import trio

from pycluster.bus.peers.guests import Guests
from pycluster.bus.peers.handshake import PeerError, PeerIdentity
from pycluster.bus.peers.stream import PeerStream, answer
from pycluster.bus.peers.tls import HostTls
from pycluster.cluster.charter.charter import HostId
from pycluster.cluster.messages.local import MessageError
from pycluster.cluster.view import WILDCARD_HOSTS
from pycluster.runtime import clock
from pycluster.runtime.frames import FrameError
from pycluster.runtime.limited_log import LimitedLog

log = logging.getLogger(__name__)

STRANGERS_MAX = 128
"""Maximum number of unauthenticated connections. Beyond it, a new connection evicts the oldest."""
ALIVE_MS = 1_000
"""A bus that sent a message within this time is considered alive, so another bus with its host id is a
duplicate.
"""


@attrs.frozen
class _Heard:
    """The bus instance that most recently sent a message for a host."""

    start: tuple[int, str]
    at_ms: int


class PeerReception:
    """Authenticates incoming connections from other hosts.

    Args:
        me: This host's identity.
        secret: The cluster secret.
        tls: This host's TLS configuration.
        serve: Serves an authenticated peer until the connection closes.
        guests: Handles password authentication for peers that lack the secret.
    """

    def __init__(
        self,
        me: PeerIdentity,
        secret: str,
        tls: HostTls,
        serve: Callable[[PeerStream], Awaitable[None]],
        guests: Guests,
    ) -> None:
        self._me = me
        self._secret = secret
        self._tls = tls
        self._serve = serve
        self._guests = guests
        self._strangers: dict[int, trio.CancelScope] = {}
        self._heard: dict[HostId, _Heard] = {}
        self._complaints = LimitedLog(log)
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
                peer = await self._let_in(stream)
                if peer.peer.bus_host in WILDCARD_HOSTS:
                    # The peer listens on a wildcard address, so use the connection's source address.
                    peer.peer = attrs.evolve(peer.peer, bus_host=host)
                log.debug("host %.8s connected from %s", peer.peer.host_id, address)
                await self._serve(peer)
            except (PeerError, FrameError, MessageError, OSError, trio.BrokenResourceError) as exc:
                self._complaints.warning("closed a connection from %s: %s", address, exc or "connection lost")

    def note_heard(self, peer: PeerIdentity) -> None:
        """Record that `peer` sent a message. Raises `PeerError` if a newer bus with the same host id is
        alive.
        """
        if problem := self._double(peer):
            raise PeerError(problem)
        self._heard[peer.host_id] = _Heard(_start_of(peer), clock.monotonic_ms())

    async def _let_in(self, stream: trio.SocketStream) -> PeerStream:
        if len(self._strangers) >= STRANGERS_MAX:
            self._strangers.pop(next(iter(self._strangers))).cancel()
        self._count += 1
        number = self._count
        with trio.CancelScope() as scope:
            self._strangers[number] = scope
            try:
                peer = await answer(
                    stream, self._me, self._secret, self._tls, self._refusal, self._guests.exchange
                )
                if peer.is_guest and peer.peer.cluster_id is not None:
                    raise PeerError(
                        "a host that authenticates by password must not already belong to a cluster"
                    )
                return peer
            finally:
                self._strangers.pop(number, None)
        raise PeerError("too many unauthenticated connections")

    def _refusal(self, caller: PeerIdentity) -> str:
        """Return the reason to reject an authenticated peer, or an empty string to accept it."""
        if caller.host_id == self._me.host_id:
            return "a host cannot be its own peer: both ends have the same host id"
        if caller.cluster_id not in (None, self._me.cluster_id):
            return f"this is cluster {self._me.cluster_id:.8}, not {caller.cluster_id:.8}"
        return self._double(caller)

    def _double(self, caller: PeerIdentity) -> str:
        """Return a rejection reason if a newer, live bus has the same host id, or else an empty string."""
        heard = self._heard.get(caller.host_id)
        is_older = heard is not None and _start_of(caller) < heard.start
        if heard is None or not is_older or clock.monotonic_ms() - heard.at_ms >= ALIVE_MS:
            return ""
        return (
            f"a newer bus is running as host {caller.host_id:.8}: one of their directories is a copy of "
            "the other"
        )


def _start_of(peer: PeerIdentity) -> tuple[int, str]:
    return peer.incarnation, peer.token
