"""The bus's connections to the other hosts of the cluster."""

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any

import trio

from pycluster.bus.peers.addresses import AddressBook
from pycluster.bus.peers.discovery import AddressReply, AddressRequest, Discovery
from pycluster.bus.peers.handshake import VERSION_CHARS_MAX, PeerError, PeerIdentity
from pycluster.bus.peers.inbox import Inbox, drop_superseded
from pycluster.bus.peers.links import Address, PeerLinks
from pycluster.bus.peers.listener import PeerListener
from pycluster.bus.peers.password_auth import PasswordAuthenticator
from pycluster.bus.peers.probation import JOIN_REFUSAL, Probation
from pycluster.bus.peers.stream import PeerStream, call
from pycluster.bus.peers.tls import HostTls
from pycluster.bus.pubsub.hosts import PubSubBridge, SubscriptionsRequest
from pycluster.bus.pubsub.hub import PubSubHub
from pycluster.bus.requests.forwarding import RequestOrigin
from pycluster.bus.requests.join_handler import HostRequest, JoinHandler
from pycluster.bus.runner.runner import HostRunner
from pycluster.bus.spec import BusSpec
from pycluster.cluster.map.cluster_map import HostId, Incarnation
from pycluster.cluster.messages.join import JoinReply, JoinRequest
from pycluster.cluster.messages.local import MessageError, decode, encode
from pycluster.cluster.messages.peers import (
    CommittedDelta,
    CommittedMap,
    Heartbeat,
    LeaseRequest,
    MapRequest,
)
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.release import VERSION
from pycluster.runtime.limited_log import LimitedLog
from pycluster.runtime.sockets.trio_listeners import listen_at

log = logging.getLogger(__name__)

NON_MEMBER_MESSAGE_TYPES = Heartbeat | CommittedMap | CommittedDelta | MapRequest | LeaseRequest
"""The messages that are accepted from hosts that have left the cluster or are not yet known here. Such a host
either needs the latest cluster map or has a newer map than this host.
"""


class Peers:
    """Maintains links to the other hosts, accepts their connections and tracks their addresses.

    Args:
        spec: This host's bus configuration. Its ``bus_port`` must not be 0.
        runner: Drives the state machine, which receives the peers' messages and produces the outgoing ones.
        hub: Tracks the subscriptions of this host's nodes.
        serve_requests: Serves requests from another host's node or supervisor until the connection closes.
        probation: Receives the connection attempts of other clusters.
    """

    def __init__(
        self,
        spec: BusSpec,
        runner: HostRunner,
        hub: PubSubHub,
        serve_requests: Callable[[PeerStream, Incarnation | None], Awaitable[None]],
        probation: Probation,
    ) -> None:
        host = runner.host
        self._spec = spec
        self._runner = runner
        self._secret = spec.secret
        self._tls = HostTls(spec.tls)
        self._serve_requests = serve_requests
        self._identity = PeerIdentity(
            host_id=host.host_id,
            cluster_id=spec.cluster_id,
            incarnation=host.incarnation,
            token=clock.new_token(),
            bus_host=spec.bus_host,
            bus_port=spec.bus_port,
            version=VERSION[:VERSION_CHARS_MAX],
        )
        self.versions: dict[HostId, str] = {}
        """The pycluster version that each host has reported."""
        self._addresses = AddressBook(self._identity, runner)
        self._links = PeerLinks(
            self._identity, spec.secret, self._tls, self._addresses.address_of, clock.new_rng()
        )
        self.discovery = Discovery(
            spec.directory, runner, self._addresses, self._links, self._connect_as_outsider, clock.new_rng()
        )
        self._links.on_other_host = self.discovery.handle_found
        self.probation = probation
        self._listener = PeerListener(
            self._identity,
            spec.secret,
            self._tls,
            self._serve,
            PasswordAuthenticator(spec.directory),
            probation.handle_claim,
        )
        self._pubsub = PubSubBridge(hub, runner, spec.directory, self.connect, clock.new_rng())
        self._handler = JoinHandler(runner, spec.directory, spec.bus_port, has_supervisor=spec.has_supervisor)
        self._inbox = Inbox(runner.handle_messages)
        self._limited_log = LimitedLog(log)
        runner.send = self._links.send

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Exchange messages with the other hosts until cancelled. Reports started once the port is listening.

        Raises:
            OSError: the port is in use, or the address does not belong to this machine.
        """
        listeners = await listen_at(self._spec.bus_bind, self._spec.bus_port)
        async with trio.open_nursery() as tasks:
            await tasks.start(self._links.run)
            tasks.start_soon(partial(trio.serve_listeners, self._listener.serve_connection, listeners))
            tasks.start_soon(self._inbox.run)
            tasks.start_soon(self._addresses.run)
            tasks.start_soon(self.discovery.run)
            tasks.start_soon(self.probation.run)
            tasks.start_soon(self._pubsub.run)
            log.info("reachable by other hosts at %s:%d", self._spec.bus_host, self._spec.bus_port)
            task_status.started()

    async def flush_messages(self) -> None:
        """Wait briefly for the pub/sub messages that this host's stopped nodes have left."""
        await self._pubsub.wait_until_idle()

    @property
    def connection_errors(self) -> Mapping[HostId, str]:
        """The connection error for each unreachable host."""
        return self._links.problems

    async def connect(self, host_id: HostId) -> PeerStream:
        """Connect to another host's bus. Raises `PeerError` or `OSError` on failure."""
        address = self._addresses.address_of(host_id)
        if address is None:
            raise PeerError(f"the address of host {host_id:.8} is unknown")
        return await self._links.connect(host_id, address)

    async def _connect_as_outsider(self, address: Address) -> PeerStream:
        return await call(*address, PeerIdentity(host_id=clock.new_node_id()), self._secret, self._tls)

    async def _serve(self, stream: PeerStream) -> None:
        """Handle another host's messages until it disconnects."""
        peer = stream.peer
        while (frame := await stream.receive()) is not None:
            if (message := self._decode(peer, frame)) is None:
                continue
            if isinstance(message, JoinRequest) and self.probation.problem:
                await stream.send(encode(JoinReply(problem=JOIN_REFUSAL)))
            elif isinstance(message, HostRequest):
                await stream.send(encode(await self._handler.handle(stream, message)))
            elif peer.cluster_id is None:
                raise PeerError("the peer sent a message that is not allowed before joining the cluster")
            elif isinstance(message, RequestOrigin):
                await self._serve_requests(stream, message.incarnation)
                return
            elif isinstance(message, SubscriptionsRequest):
                await self._pubsub.serve(stream)
                return
            else:
                stream.set_probes(is_relaxed=True)
                self._addresses.learn_own(peer.dialed_host)
                self._handle_message(peer, message)
                await stream.receive_batches(partial(self._handle_link_frames, peer))
                return

    def _decode(self, peer: PeerIdentity, frame: dict[str, Any]) -> object | None:
        try:
            return decode(frame)
        except MessageError as exc:
            # A host running a newer version may send unknown message types.
            self._limited_log.warning("ignored a message from host %.8s: %s", peer.host_id, exc)
            return None

    def _handle_link_frames(self, peer: PeerIdentity, frames: Sequence[dict[str, Any]]) -> None:
        for frame in drop_superseded(frames) if len(frames) > 1 else frames:
            if (message := self._decode(peer, frame)) is not None:
                self._handle_message(peer, message)

    def _handle_message(self, peer: PeerIdentity, message: object) -> None:
        self._listener.record_activity(peer)
        hosts = self._runner.host.cluster_map.hosts_by_id
        if peer.host_id in hosts:
            self.versions[peer.host_id] = peer.version
        if peer.bus_port:
            self._addresses.learn(peer.host_id, (peer.bus_host, peer.bus_port))
        if isinstance(message, AddressRequest | AddressReply):
            self.discovery.handle_message(peer.host_id, message)
            return
        if peer.host_id not in hosts and not isinstance(message, NON_MEMBER_MESSAGE_TYPES):
            return
        if not self._runner.handle_routine_renewal(peer.host_id, message):
            self._inbox.put(peer.host_id, message)
