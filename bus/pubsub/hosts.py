"""Pub/sub between hosts.

Each host opens one connection to every other host. On that connection it receives the subscriptions of the
remote nodes and sends the matching published messages. A message is sent once per host, however many of that
host's nodes subscribe to it.

These connections are mostly idle and their number is quadratic, so TCP keepalive probes are rare. A host
must still notice that its peer has reset the connection during a partition, or it would miss new
subscriptions. It therefore sends an empty message as a probe when the peer connects or reports a lost
connection.

A receiver that loses the connection makes its nodes disconnect their subscribers, unless the sender has
reported that it is idle, as it does when all its nodes have stopped in order.

New subscriptions wait for a disconnected host until it has *failed*: it is fenced, and its nodes refuse
`PUBLISH`. A node disconnects the subscribers that it has confirmed after a timeout when that wait ends.
"""

import logging
import math
import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import attrs
import trio

from pycluster.bus.peers.handshake import PeerError
from pycluster.bus.peers.links import mass_outage_delay_s
from pycluster.bus.peers.stream import PeerStream, reason_of
from pycluster.bus.pubsub.hub import PubSubHub, publishing_members
from pycluster.bus.pubsub.queue import CHUNK_BYTES, MessageQueue
from pycluster.bus.pubsub.relay import RELAY_SOCKET_NAME, PubSubRelay
from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.consensus.leases import GRANT_DURATION_MS
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.messages.local import MessageError, decode, encode, message_class
from pycluster.cluster.messages.pubsub import FromBus, PeerListingBegin
from pycluster.cluster.pubsub.frames import GAP_NOTICE
from pycluster.cluster.pubsub.subscription_table import PeerKind
from pycluster.cluster.view import NodeId
from pycluster.cluster.wire import LATER, wire_names
from pycluster.runtime.backoff import ExponentialBackoff, jittered
from pycluster.runtime.frames import FrameError
from pycluster.runtime.limited_log import LimitedLog

log = logging.getLogger(__name__)

RECONNECT_DELAY_MIN_S = 0.05
RECONNECT_DELAY_MAX_S = 1.0
CLUSTER_MAP_TIMEOUT_S = 2.0
"""How long to wait for a cluster map that includes another host's new node."""
FINAL_SEND_TIMEOUT_S = 0.5
FAILURE_DELAY_S = GRANT_DURATION_MS / 1_000
"""How much longer than its fence a host may publish: its node timeout starts when its lease expires."""
MULTIPART_BYTES_MAX = 64 << 20
"""Size limit for a multi-part message, larger than any batch that a node sends."""
_GAP_WARNING = (
    "restored the pub/sub link to host %.8s, which disconnects subscribers that missed messages: %s"
)


@message_class
@attrs.frozen(kw_only=True)
class SubscriptionsRequest:
    """Requests the subscriptions of the receiver's nodes, followed by all changes to them.

    The sender then sends `PublishedMessages` on the same connection.
    """

    wire_name = "SubscriptionsWanted"


@message_class
@wire_names(is_last_part="whole")
@attrs.frozen(kw_only=True)
class PublishedMessages:
    """A batch of published messages in the nodes' encoding, and the nodes that subscribe to any of them.

    A large batch is split into consecutive parts. Only the last part has ``is_last_part`` set. A probe is
    an empty part, which may arrive between any others. With ``requests_probe``, it reports that the sender
    has lost the receiver's connection. A last part with ``is_idle`` reports that the sender has no further
    messages, and no node that could publish one.
    """

    wire_name = "PublishedMessages"

    node_ids: tuple[NodeId, ...]
    data: bytes
    is_last_part: bool = True
    requests_probe: bool = attrs.field(default=False, metadata={LATER: True})
    is_idle: bool = attrs.field(default=False, metadata={LATER: True})


class _Prober:
    """Sends probes on an outgoing connection. A dead connection then fails at once."""

    def __init__(self) -> None:
        self._is_due = trio.Event()
        self._requests_probe = False

    def probe(self, *, requests_probe: bool = False) -> None:
        """Queue a probe."""
        self._requests_probe |= requests_probe
        self._is_due.set()

    async def run(self, stream: PeerStream) -> None:
        """Send the probes until the connection breaks, which the receiving task also detects."""
        with suppress(trio.BrokenResourceError):
            while True:
                await self._is_due.wait()
                probe = PublishedMessages(
                    node_ids=(), data=b"", is_last_part=False, requests_probe=self._requests_probe
                )
                self._is_due, self._requests_probe = trio.Event(), False
                await stream.send(encode(probe))


class PubSubBridge:
    """Bridges pub/sub between this host's nodes and the other hosts.

    Args:
        hub: Tracks the subscriptions of this host's nodes.
        runner: Provides the current list of hosts.
        directory: Contains the sockets of this host's nodes.
        connect: Connects to another host. Raises `PeerError` or `OSError`.
        rng: Source of jitter for the reconnect backoff.
    """

    def __init__(
        self,
        hub: PubSubHub,
        runner: HostRunner,
        directory: Path,
        connect: Callable[[HostId], Awaitable[PeerStream]],
        rng: random.Random,
    ) -> None:
        self._hub = hub
        self._runner = runner
        self._connect = connect
        self._rng = rng
        self._relay = PubSubRelay(
            directory, runner.host.host_id, hub.socket_name_of, self._send_to_remote, self._handle_node_links
        )
        self._scopes: dict[HostId, trio.CancelScope] = {}
        self._queues: dict[HostId, MessageQueue] = {}
        """The send queue of each host. Without a connection, it holds only a gap notice."""
        self._probers: dict[HostId, _Prober] = {}
        self._awaiting_idle: set[MessageQueue] = set()
        """The queues whose host would take the end of its connection for a gap."""
        self._has_sent = trio.Event()
        self._streams: dict[PeerStream, HostId] = {}
        self._incoming: dict[trio.CancelScope, HostId] = {}
        self._fenced = runner.host.cluster_map.fenced_hosts
        self._fails_at_s: dict[HostId, float] = {}
        """The fenced hosts that have not failed yet."""
        self._reconnect_events: dict[HostId, trio.Event] = {}
        """For each unreachable host, an event that is set when that host connects or is unfenced."""
        self._report_live_hosts(runner.host.cluster_map)

    async def run(self) -> None:
        """Maintain connections to all other hosts that have nodes, until cancelled."""
        async with trio.open_nursery() as tasks:
            await tasks.start(self._relay.run)
            while True:
                cluster_map = self._runner.host.cluster_map
                hosts = {member.host_id for member in cluster_map.members} - {self._runner.host.host_id}
                for host_id in self._scopes.keys() - hosts:
                    self._scopes.pop(host_id).cancel()
                    self._reconnect_events.pop(host_id, None)
                    del self._queues[host_id]
                for host_id in hosts - self._scopes.keys():
                    self._scopes[host_id] = scope = trio.CancelScope()
                    self._queues[host_id] = queue = MessageQueue(f"host {host_id:.8}")
                    tasks.start_soon(self._maintain_connection, host_id, queue, scope)
                self._set_fenced(cluster_map.fenced_hosts)
                self._close_failed_connections()
                self._report_live_hosts(cluster_map)
                with trio.move_on_at(min(self._fails_at_s.values(), default=math.inf)):
                    await self._wait_for_change(cluster_map)

    async def wait_until_idle(self) -> None:
        """Before the bus stops, wait briefly for the last messages of the stopped nodes to leave."""
        with trio.move_on_after(FINAL_SEND_TIMEOUT_S):
            while self._awaiting_idle:
                self._has_sent = trio.Event()
                await self._has_sent.wait()

    def _set_fenced(self, fenced: frozenset[HostId]) -> None:
        """Probe fenced hosts every second, so that subscribers and publishers do not wait for a dead host."""
        changed, self._fenced = fenced ^ self._fenced, fenced
        self._fails_at_s = {host_id: at_s for host_id, at_s in self._fails_at_s.items() if host_id in fenced}
        self._fails_at_s |= dict.fromkeys(changed & fenced, trio.current_time() + FAILURE_DELAY_S)
        for host_id in (changed - fenced) & self._reconnect_events.keys():
            self._reconnect_events[host_id].set()
        for stream, host_id in self._streams.items():
            if host_id in changed:
                stream.set_probes(is_relaxed=host_id not in fenced)

    def _close_failed_connections(self) -> None:
        """Close the connections from hosts that have just failed. TCP would keep those of a hung bus open."""
        failed = {host_id for host_id, at_s in self._fails_at_s.items() if at_s <= trio.current_time()}
        for host_id in failed:
            del self._fails_at_s[host_id]
        for scope, host_id in self._incoming.items():
            if host_id in failed:
                scope.cancel()

    def _report_live_hosts(self, cluster_map: ClusterMap) -> None:
        hosts = frozenset(member.host_id for member in publishing_members(cluster_map))
        failed = self._fenced - self._fails_at_s.keys()
        self._hub.set_live_hosts(hosts - failed - {self._runner.host.host_id})

    @contextmanager
    def _managing_probes(self, stream: PeerStream, host_id: HostId) -> Iterator[None]:
        stream.set_probes(is_relaxed=host_id not in self._fenced)
        self._streams[stream] = host_id
        try:
            yield
        finally:
            del self._streams[stream]

    def _probe(self, host_id: HostId, *, requests_probe: bool = False) -> None:
        if (prober := self._probers.get(host_id)) is not None:
            prober.probe(requests_probe=requests_probe)

    async def _wait_for_change(self, cluster_map: ClusterMap) -> None:
        await self._runner.wait_until(lambda: self._runner.host.cluster_map is not cluster_map)

    def _send_to_remote(self, node_ids: Sequence[NodeId], messages: bytes) -> None:
        """Queue messages for remote nodes, once per host."""
        members = self._runner.host.cluster_map.members_by_id
        nodes_by_host: dict[HostId, list[NodeId]] = {}
        for node_id in node_ids:
            if (member := members.get(node_id)) is not None:
                nodes_by_host.setdefault(member.host_id, []).append(node_id)
        for host_id, host_nodes in nodes_by_host.items():
            if (queue := self._queues.get(host_id)) is None:
                continue
            if host_id in self._probers:
                queue.put(tuple(host_nodes), messages)
            else:
                queue.report_gap(host_nodes)

    def _handle_node_links(self, has_gap: bool) -> None:
        """Notify the other hosts after a local node's link has opened or closed."""
        for host_id, queue in self._queues.items():
            if has_gap:
                queue.report_gap(self._nodes_of(host_id))
            if host_id in self._probers and self._relay.publishers_count <= 1:
                queue.put((), b"")  # carries `is_idle`

    def _nodes_of(self, host_id: HostId) -> list[NodeId]:
        members = self._runner.host.cluster_map.members_by_id
        return [node_id for node_id, member in members.items() if member.host_id == host_id]

    async def serve(self, stream: PeerStream) -> None:
        """Send local subscriptions to another host and deliver its published messages, until it
        disconnects.
        """
        host_id = stream.peer.host_id
        if (reconnected := self._reconnect_events.get(host_id)) is not None:
            reconnected.set()
        self._probe(host_id)
        with self._managing_probes(stream, host_id), trio.CancelScope() as scope:
            self._incoming[scope] = host_id
            try:
                await self._serve_connection(stream)
            finally:
                del self._incoming[scope]
        self._probe(host_id, requests_probe=True)

    async def _serve_connection(self, stream: PeerStream) -> None:
        welcomed = trio.Event()
        welcomed.set()
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._send_subscriptions, stream, welcomed, tasks.cancel_scope)
            try:
                await self._receive_published(stream)
            except (PeerError, FrameError, MessageError, trio.BrokenResourceError) as exc:
                log.info(
                    "stopped receiving published messages from host %.8s: %s",
                    stream.peer.host_id,
                    reason_of(exc),
                )
            tasks.cancel_scope.cancel()

    async def _send_subscriptions(
        self, stream: PeerStream, welcomed: trio.Event, scope: trio.CancelScope
    ) -> None:
        try:
            await self._hub.serve(stream, stream.peer.host_id, "", welcomed, PeerKind.HOST)
        except (FrameError, trio.BrokenResourceError) as exc:
            log.info("stopped sending subscriptions to host %.8s: %s", stream.peer.host_id, reason_of(exc))
            scope.cancel()

    async def _receive_published(self, stream: PeerStream) -> None:
        parts: list[bytes] = []
        is_idle = True
        try:
            while (frame := await stream.receive()) is not None:
                message = decode(frame)
                if not isinstance(message, PublishedMessages):
                    raise MessageError(f"expected PublishedMessages, got {type(message).__name__}")
                if message.requests_probe:
                    self._probe(stream.peer.host_id)
                if message.data:
                    parts.append(message.data)
                if message.is_last_part:
                    self._relay.deliver(message.node_ids, b"".join(parts))
                    parts.clear()
                    is_idle = message.is_idle
                elif sum(map(len, parts)) > MULTIPART_BYTES_MAX:
                    raise MessageError("a multi-part message exceeds the size limit")
        finally:
            if parts or not is_idle:
                self._relay.deliver(self._nodes_of(self._runner.host.host_id), GAP_NOTICE)

    async def _maintain_connection(
        self, host_id: HostId, queue: MessageQueue, scope: trio.CancelScope
    ) -> None:
        backoff = ExponentialBackoff(RECONNECT_DELAY_MIN_S, RECONNECT_DELAY_MAX_S)
        limited_log, loss_reason = LimitedLog(log), None
        with scope:
            while True:
                self._reconnect_events[host_id] = reconnected = trio.Event()
                attempted_at, was_connected = trio.current_time(), False
                try:
                    async with await self._connect(host_id) as stream:
                        backoff.reset()
                        was_connected = True
                        if loss_reason is not None:
                            self._hub.gap_count += 1
                            limited_log.warning(_GAP_WARNING, host_id, loss_reason)
                        with self._managing_probes(stream, host_id):
                            await self._run_connection(host_id, stream, queue)
                    reason = "the peer closed the connection"
                except (PeerError, FrameError, MessageError, OSError, trio.BrokenResourceError) as exc:
                    reason = reason_of(exc)
                finally:
                    self._hub.handle_host_lost(host_id)
                if was_connected:
                    loss_reason = reason
                log.debug("no pub/sub connection to host %.8s: %s", host_id, reason)
                jitter = jittered(1, self._rng)
                await trio.sleep(RECONNECT_DELAY_MIN_S * jitter)
                # Cut the backoff short if the host comes back: its clients' subscriptions are only confirmed
                # once this host has received those subscriptions.
                delay_s = backoff.next_delay() * jitter
                if host_id in self._fenced:
                    delay_s += mass_outage_delay_s(len(self._fenced), self._rng)
                with trio.move_on_at(attempted_at + delay_s):
                    await reconnected.wait()

    async def _run_connection(self, host_id: HostId, stream: PeerStream, queue: MessageQueue) -> None:
        """Receive a host's subscriptions and send it the matching messages, until it disconnects.

        Raises:
            PeerError, FrameError, MessageError, trio.BrokenResourceError: the connection is no longer usable.
        """
        failure: Exception | None = None
        await stream.send(encode(SubscriptionsRequest()))
        if self._relay.publishers_count:
            queue.put((), b"")  # carries `is_idle`
        self._probers[host_id] = prober = _Prober()
        try:
            async with trio.open_nursery() as tasks:
                tasks.start_soon(self._send_all, stream, queue)
                tasks.start_soon(prober.run, stream)
                try:
                    await self._receive_subscriptions(host_id, stream)
                except (PeerError, FrameError, MessageError, trio.BrokenResourceError) as exc:
                    failure = exc
                tasks.cancel_scope.cancel()
        finally:
            del self._probers[host_id]
            queue.drop_batches()
            self._awaiting_idle.discard(queue)
        if failure is not None:
            raise failure

    async def _send_all(self, stream: PeerStream, queue: MessageQueue) -> None:
        """Send queued messages to a host until the connection breaks, which the receiving task detects."""
        with suppress(trio.BrokenResourceError):
            while True:
                node_ids, messages = await queue.take()
                self._awaiting_idle.add(queue)
                for start in range(0, max(len(messages), 1), CHUNK_BYTES):
                    part = PublishedMessages(
                        node_ids=node_ids,
                        data=messages[start : start + CHUNK_BYTES],
                        is_last_part=start + CHUNK_BYTES >= len(messages),
                        is_idle=queue.is_empty and not self._relay.publishers_count,
                    )
                    await stream.send(encode(part))
                if part.is_idle:
                    self._awaiting_idle.discard(queue)
                    self._has_sent.set()

    async def _receive_subscriptions(self, host_id: HostId, stream: PeerStream) -> None:
        while (frame := await stream.receive()) is not None:
            message = decode(frame)
            if not isinstance(message, FromBus):
                raise MessageError(f"expected a subscription update, got {type(message).__name__}")
            # Check only the first message about a node: later ones may arrive after it has left the cluster
            # map.
            shard = (
                await self._shard_of(message.node_id, host_id)
                if isinstance(message, PeerListingBegin)
                else ""
            )
            self._hub.handle_host_message(host_id, message, shard, RELAY_SOCKET_NAME)

    async def _shard_of(self, node_id: NodeId, host_id: HostId) -> str:
        """Return the shard of a remote node, waiting briefly for a cluster map that includes the node.

        Raises:
            MessageError: the cluster map does not list the node on that host.
        """
        with trio.move_on_after(CLUSTER_MAP_TIMEOUT_S):
            await self._runner.wait_until(lambda: node_id in self._runner.host.cluster_map.members_by_id)
        member = self._runner.host.cluster_map.members_by_id.get(node_id)
        if member is None or member.host_id != host_id:
            raise MessageError(f"the cluster map does not list node {node_id} on that host")
        return member.shard_id
