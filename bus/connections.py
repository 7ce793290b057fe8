"""Serves the bus's incoming connections: from nodes, the supervisor, the CLI and other hosts."""

import logging
import os
from functools import partial

import attrs
import trio

from pycluster.bus.hosts import Peers
from pycluster.bus.peers.handshake import PeerError
from pycluster.bus.peers.stream import PeerStream
from pycluster.bus.pubsub.hub import FrameSender, PubSubHub, publishing_members
from pycluster.bus.requests.host_removal import remove_host
from pycluster.bus.requests.member_handler import MemberHandler
from pycluster.bus.requests.node_links import NodeLinks
from pycluster.bus.requests.node_requests import handle_move_replica, handle_switchover
from pycluster.bus.requests.placement_handler import send_port_replica
from pycluster.bus.requests.query_handler import HostQueryHandler
from pycluster.bus.requests.reachability import handle_reachability
from pycluster.bus.requests.request_handler import Request, Session
from pycluster.bus.requests.sessions import SessionManager, reply_sender
from pycluster.bus.requests.settings_handler import stream_settings
from pycluster.bus.requests.view_handler import stream_view
from pycluster.bus.runner.runner import COMMIT_TIMEOUT_S, HostRunner
from pycluster.cluster.controller.delays import delayed_nodes
from pycluster.cluster.controller.readiness import node_backfills, unready_replicas
from pycluster.cluster.controller.replication_report import replication_stalls, shards_unable_to_ack
from pycluster.cluster.controller.view_builder import unavailable_shards
from pycluster.cluster.host import Host
from pycluster.cluster.map.cluster_map import HostId, Incarnation
from pycluster.cluster.messages.findings import FindingsReply
from pycluster.cluster.messages.host_requests import ExecRequest, HostRequest
from pycluster.cluster.messages.incarnations import MoveRequest, SwitchoverRequest
from pycluster.cluster.messages.local import (
    BusStatus,
    BusStatusRequest,
    MessageError,
    NodeExited,
    NodeHello,
    NodeReport,
    NodeStarted,
    WatchView,
    decode,
    encode,
)
from pycluster.cluster.messages.membership import (
    AddNodesRequest,
    MembershipReply,
    MembershipRequest,
    MoveReplica,
    RemoveHostRequest,
)
from pycluster.cluster.messages.requests import RequestDone
from pycluster.cluster.messages.settings import WatchSettings
from pycluster.cluster.messages.versions import Versions, VersionsQuestion
from pycluster.cluster.placement.messages import AwaitPortReplica
from pycluster.cluster.view import UnknownNodeError
from pycluster.runtime import clock
from pycluster.runtime.frames import FrameError, FrameStream
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.shared_state.state_file import StateFile

log = logging.getLogger(__name__)

CONNECTIONS_MAX = 4_096
"""Connection limit. A thousand nodes, a supervisor and a few CLI sessions need far fewer."""
MEMBERSHIP_SAVE_TIMEOUT_S = 20.0
"""Timeout for saving a committed membership change. The supervisor waits 30 s for the reply."""


class Bus:
    """Serves all connections and passes their messages to the host's state machine."""

    def __init__(
        self, host: Host, state_file: StateFile, *, node_timeout_ms: int, has_supervisor: bool = True
    ) -> None:
        self.runner = HostRunner(
            host,
            state_file,
            node_timeout_ms=node_timeout_ms,
            send_directive=lambda directive: self._nodes.send_directive(directive),
        )
        self.peers: Peers | None = None
        """Links to other hosts, or None if there is no bus port."""
        self._members = MemberHandler(self.runner)
        self.conversations = SessionManager(
            self.runner, lambda: None if self.peers is None else self.peers.connect
        )
        self._queries = HostQueryHandler(
            host.host_id,
            state_file.path.parent,
            self.runner.history.wait_until_written,
            lambda request: handle_reachability(request, host.cluster_map, self.runner.published.view),
            has_supervisor=has_supervisor,
            get_state_write_ms=lambda: host.nodes.state_write_ms,
        )
        self.pubsub = PubSubHub(
            member.node_id
            for member in publishing_members(host.cluster_map)
            if member.host_id == host.host_id
        )
        self._has_supervisor = has_supervisor
        self.replacement_requested = trio.Event()
        self._nodes = NodeLinks(
            self.runner,
            self.conversations,
            self.pubsub,
            self.replacement_requested,
            self._queries.validated_changes,
        )
        self.replacement: ExecRequest | None = None
        """The program that replaces this process once ``replacement_requested`` is set."""
        self._connections_count = 0

    async def query_host(self, query: HostRequest) -> object:
        """Return the reply from the host that a query is addressed to."""
        return await self._queries.handle(query, None if self.peers is None else self.peers.connect)

    async def run_pubsub(self) -> None:
        """Run the background tasks of pub/sub, until cancelled."""
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self.pubsub.run)
            await self._nodes.follow_shards()

    async def watch_lease_page(self) -> None:
        """Keep the lease page available to the nodes, until cancelled."""
        await self._nodes.watch_lease_page()

    async def serve_connection(self, stream: trio.SocketStream) -> None:
        """Serve a node, the supervisor or the CLI until it disconnects or violates the protocol."""
        if self._connections_count >= CONNECTIONS_MAX:
            log.warning("refused a connection: the limit of %d connections is reached", CONNECTIONS_MAX)
            await stream.aclose()
            return
        self._connections_count += 1
        try:
            async with FrameStream(stream) as frames:
                await self._serve_frames(frames)
        # Handlers that open a nursery raise their errors in exception groups.
        except* (MessageError, FrameError, UnknownNodeError) as group:
            log.warning("closed a connection: %s", group.exceptions[0])
        except* trio.BrokenResourceError as group:
            log.debug("lost a connection: %s", group.exceptions[0])
        finally:
            self._connections_count -= 1

    async def _serve_frames(self, frames: FrameStream) -> None:
        # The first message identifies the peer: only nodes send `NodeHello`.
        frame = await frames.receive()
        message = None if frame is None else decode(frame)
        if isinstance(message, NodeHello):
            await self._nodes.serve(frames, message)
            return
        with self.conversations.open(partial(self._reply_once_saved, frames)) as try_handle:
            while message is not None:
                if not try_handle(message):
                    await self._handle_client_message(frames, message)
                message = await self.conversations.receive_known_message(frames)

    async def _reply_once_saved(self, frames: FrameSender, reply: object) -> None:
        """Reply to the supervisor or the CLI. A change is confirmed once this host has saved it."""
        if isinstance(reply, MembershipReply | RequestDone) and not reply.problem:
            timeout_s = MEMBERSHIP_SAVE_TIMEOUT_S if isinstance(reply, MembershipReply) else COMMIT_TIMEOUT_S
            reply = attrs.evolve(reply, problem=await self.runner.wait_until_saved(reply.version, timeout_s))
        await frames.send(encode(reply))

    async def serve_host(self, stream: PeerStream, incarnation: Incarnation | None) -> None:
        """Serve requests from another host's node or supervisor until that host's bus disconnects."""
        async with trio.open_nursery() as tasks:
            try:
                with self.conversations.open_local(reply_sender(stream)) as requests:
                    while (frame := await stream.receive()) is not None:
                        await self._handle_host_request(stream, incarnation, decode(frame), requests, tasks)
            except (PeerError, FrameError, MessageError, trio.BrokenResourceError) as exc:
                log.warning("closed a request connection from host %.8s: %s", stream.peer.host_id, exc)
            tasks.cancel_scope.cancel()

    async def _handle_host_request(
        self,
        stream: PeerStream,
        incarnation: Incarnation | None,
        message: object,
        requests: Session,
        tasks: trio.Nursery,
    ) -> None:
        match message:
            case message if isinstance(message, Request):
                requests.handle(message)
            case SwitchoverRequest() if incarnation is not None:
                tasks.start_soon(handle_switchover, self.runner, reply_sender(stream), incarnation, message)
            case MoveRequest() if incarnation is not None:
                tasks.start_soon(handle_move_replica, self.runner, reply_sender(stream), incarnation, message)
            case message if isinstance(message, MembershipRequest):
                await stream.send(encode(await self._change_members(message, stream.peer.host_id)))
            case message if isinstance(message, HostRequest):
                reply = await self._queries.handle(message, None)
                if isinstance(reply, FindingsReply) and self.runner.host.is_coordinator:
                    reply = attrs.evolve(reply, waits=self._status(with_nodes=False).waits)
                await stream.send(encode(reply))
            case _:
                raise MessageError(f"{type(message).__name__} is only accepted from the local host")

    async def _change_members(self, request: MembershipRequest, host_id: HostId) -> MembershipReply:
        if isinstance(request, AddNodesRequest):
            problem = await self._members.add_nodes(request, host_id)
        elif isinstance(request, RemoveHostRequest):
            problem = await remove_host(self.runner, request.host_id, request.abandon)
        elif isinstance(request, MoveReplica):
            problem = await self._members.move_replica(request.node_id, request.shard_id)
        else:
            problem = await self._members.remove_nodes(request)
        return MembershipReply(problem=problem, version=self.runner.host.cluster_map.version)

    async def _handle_client_message(self, frames: FrameStream, message: object) -> None:
        """Handle a message from the supervisor or the CLI."""
        unix_ms = clock.unix_ms()
        if isinstance(message, NodeStarted | NodeExited):
            # Raises `UnknownNodeError` if the sender refers to another cluster's node, which means that it
            # has connected to the wrong bus.
            self.runner.published.view.node(message.node_id)
        match message:
            case NodeStarted():
                incarnation = Incarnation(node_id=message.node_id, run_id=message.run_id)
                with self.runner.handling_process_events(message.node_id) as host:
                    host.nodes.handle_started(incarnation, message.pid, unix_ms=unix_ms)
                if (process := ProcessIdentity.from_pid(message.pid)) is not None:
                    # If the process has already exited, `NodeExited` will follow.
                    self.runner.watch_process(incarnation, process)
            case NodeExited():
                incarnation = Incarnation(node_id=message.node_id, run_id=message.run_id)
                with self.runner.handling_process_events(message.node_id) as host:
                    host.nodes.handle_exited(incarnation, unix_ms=unix_ms)
            case message if isinstance(message, MembershipRequest):
                reply = await self._change_members(message, self.runner.host.host_id)
                await self._reply_once_saved(frames, reply)
            case ExecRequest() if not self._has_supervisor:
                await frames.send(encode(RequestDone(request_id=0)))
                log.info("exiting to be replaced by %s", message.words[0])
                self.replacement = message
                self.replacement_requested.set()
            case message if isinstance(message, HostRequest):
                await frames.send(encode(await self.query_host(message)))
            case WatchSettings():
                await stream_settings(self.runner, frames)
            case AwaitPortReplica() as awaited:
                await send_port_replica(self.runner, frames, awaited)
            case WatchView():
                await stream_view(self.runner, frames)
            case VersionsQuestion():
                await frames.send(encode(self._versions()))
            case BusStatusRequest(with_nodes=with_nodes, known_map_version=known):
                status, cluster_map = self._status(with_nodes=with_nodes), self.runner.host.cluster_map
                if known is not None and known < cluster_map.version:
                    status = attrs.evolve(status, newer_map=cluster_map)
                await frames.send(encode(status))
            case _:
                raise MessageError(f"the bus does not accept {type(message).__name__} messages")

    def _versions(self) -> Versions:
        host = self.runner.host
        reported = {} if self.peers is None else self.peers.versions
        hosts = {
            host_id: version
            for host_id, version in reported.items()
            if host_id in host.cluster_map.hosts_by_id
        }
        # Assume that the last known coordinator is still active, unless it was this host.
        has_coordinator = host.is_coordinator or host.coordinator != host.host_id
        if self.peers is None:
            return Versions(hosts=hosts, is_led=has_coordinator)
        return Versions(
            hosts=hosts,
            is_led=has_coordinator,
            problems=dict(self.peers.connection_errors),
            seed_problem=self.peers.discovery.seed_problem,
            claimant=self.peers.probation.claimant,
        )

    def _status(self, *, with_nodes: bool) -> BusStatus:
        view, lives = self.runner.published.view, self.runner.host.nodes.node_states
        reports = (
            NodeReport(record=node, pid=life.pid, status=life.status)
            if (life := lives.get(node.node_id)) is not None
            else NodeReport(record=node)
            for node in (view.nodes if with_nodes else ())
        )
        cluster_map, all_lives = self.runner.host.cluster_map, self.runner.host.node_states
        waits = shards_unable_to_ack(cluster_map, all_lives, self.runner.host.ack_replicas)
        waits |= self.runner.host.shard_wait_reasons
        return BusStatus(
            cluster_id=view.cluster_id,
            pid=os.getpid(),
            view_version=view.version,
            current_epoch=view.current_epoch,
            nodes=tuple(reports),
            waits=tuple(unavailable_shards(cluster_map, waits)),
            stalls=tuple(replication_stalls(cluster_map, all_lives)),
            backfills=tuple(node_backfills(cluster_map, all_lives)),
            unready=tuple(unready_replicas(cluster_map, all_lives)),
            is_coordinator=self.runner.host.is_coordinator,
            unlinked=tuple(node_id for node_id in lives if not self._nodes.is_linked(node_id)),
            pubsub_gaps=self.pubsub.gap_count,
            delayed=tuple(delayed_nodes(cluster_map, all_lives)),
            state_write_ms=self.runner.host.nodes.state_write_ms,
        )
