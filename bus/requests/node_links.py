"""Connections to this host's nodes. The bus sends views to each node, and the node reports its state."""

import logging
from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial

import attrs
import trio

from pycluster.bus.pubsub.hub import PubSubHub
from pycluster.bus.requests.node_requests import handle_move_replica, handle_switchover
from pycluster.bus.requests.sessions import SendReply, SessionManager
from pycluster.bus.requests.user_updates import ValidatedChanges
from pycluster.bus.runner.runner import COMMIT_TIMEOUT_S, NOT_RECEIVED_ERROR, HostRunner
from pycluster.cluster.controller.node_health import HelloRefusedError
from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.messages.incarnations import (
    CleanShutdown,
    ExportDirective,
    MoveRequest,
    NodeDirective,
    ReplicationStateUpdate,
    SwitchoverReply,
    SwitchoverRequest,
)
from pycluster.cluster.messages.local import HelloRefused, MessageError, NodeHello, NodeStats, encode
from pycluster.cluster.messages.pubsub import FromNode
from pycluster.cluster.messages.requests import RequestDone
from pycluster.cluster.view import ClusterView, NodeId
from pycluster.runtime import clock
from pycluster.runtime.frames import FrameError, FrameStream, encode_frame
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.shared_state.heartbeat_page import HeartbeatPage
from pycluster.shared_state.lease_page import PAGE_FILE_NAME

log = logging.getLogger(__name__)

LEASE_PAGE_CHECK_INTERVAL_S = 1.0


class NodeLink:
    """The outbox of one connected node, for everything except views."""

    def __init__(self, incarnation: Incarnation, scope: trio.CancelScope) -> None:
        self.incarnation = incarnation
        self.scope = scope
        self.directives: dict[type, NodeDirective | ExportDirective] = {}
        """The latest directive of each type. A new directive replaces the previous one."""
        self.replies: deque[RequestDone | SwitchoverReply] = deque()
        """Pending replies. Each is sent after the view that reflects the result of its request."""


class NodeLinks:
    """The connections to all of this host's nodes.

    Args:
        runner: Drives the host's state machine.
        sessions: Handles the nodes' requests.
        pubsub: Tracks subscriptions.
        lease_file_lost: Set if the host's lease file was deleted. Only a new bus can recreate it.
        validated_changes: The setting changes that this host has recently validated.
    """

    def __init__(
        self,
        runner: HostRunner,
        sessions: SessionManager,
        pubsub: PubSubHub,
        lease_file_lost: trio.Event,
        validated_changes: ValidatedChanges,
    ) -> None:
        self._validated_changes = validated_changes
        self._runner = runner
        self._sessions = sessions
        self._pubsub = pubsub
        self._links: dict[NodeId, NodeLink] = {}
        self._lease_file_lost = lease_file_lost

    async def serve(self, frames: FrameStream, hello: NodeHello) -> None:
        """Serve a node that has sent its hello, until the connection closes."""
        self._restore_lease_page()
        if self._runner.lease is not None and not self._runner.lease.is_published_in(self._runner.directory):
            # Without the lease file, the node would assume that its host needs no lease.
            log.error("the lease file %s was deleted; exiting so that a new bus recreates it", PAGE_FILE_NAME)
            self._lease_file_lost.set()
            return
        incarnation = Incarnation(node_id=hello.node_id, run_id=hello.run_id)
        try:
            # The process may have exited while its hello was waiting in the socket buffer.
            process = ProcessIdentity.from_pid(hello.pid)
            if process is None:
                raise HelloRefusedError(f"process {hello.pid} has exited")
            self._handle_hello(incarnation, hello)
        except HelloRefusedError as exc:
            log.debug("rejected a node's hello: %s", exc)  # the node logs a warning
            await frames.send(encode(HelloRefused(reason=str(exc))))
            return
        self._runner.watch_process(incarnation, process, _open_heartbeat_page(hello))
        if (older := self._links.get(hello.node_id)) is not None:
            older.scope.cancel()
        with trio.CancelScope() as scope:
            self._links[hello.node_id] = link = NodeLink(incarnation, scope)
            try:
                await self._serve_link(frames, link, since_version=self._runner.published.view.version)
            finally:
                if self._links.get(hello.node_id) is link:
                    del self._links[hello.node_id]
                    with self._runner.handling_events() as host:
                        host.nodes.handle_link_lost(incarnation, unix_ms=clock.unix_ms())

    async def follow_shards(self) -> None:
        """Pass each new cluster map to pub/sub, until cancelled."""
        followed = None

        def has_changed() -> bool:
            return self._runner.host.cluster_map is not followed

        while True:
            await self._runner.wait_until(has_changed)
            followed = self._runner.host.cluster_map
            self._pubsub.follow_shards(followed)

    async def watch_lease_page(self) -> None:
        """Recreate a deleted lease page until cancelled, because its readers report an expired lease."""
        while self._runner.lease is not None:
            await trio.sleep(LEASE_PAGE_CHECK_INTERVAL_S)
            self._restore_lease_page()

    def _restore_lease_page(self) -> None:
        try:
            if self._runner.lease is None or not self._runner.lease.restore_page():
                return
        except OSError as exc:
            log.error("cannot recreate the deleted lease page; exiting so that a new bus does: %s", exc)
            self._lease_file_lost.set()
            return
        log.warning("the lease page was deleted from shared memory, and has been recreated")
        # A node maps the page when it connects.
        for link in self._links.values():
            link.scope.cancel()

    def _handle_hello(self, incarnation: Incarnation, hello: NodeHello) -> None:
        """Pass a node's hello to the state machine. Raises `HelloRefusedError` if it is rejected."""
        with self._runner.handling_process_events(incarnation.node_id) as host:
            host.nodes.handle_hello(
                incarnation, hello.pid, hello.host, hello.port, hello.announced, unix_ms=clock.unix_ms()
            )

    def is_linked(self, node_id: NodeId) -> bool:
        """Return whether a node is connected to this bus."""
        return node_id in self._links

    def send_directive(self, directive: NodeDirective | ExportDirective) -> None:
        """Queue a directive for its target incarnation, if that incarnation is connected."""
        link = self._links.get(directive.incarnation.node_id)
        if link is not None and link.incarnation == directive.incarnation:
            link.directives[type(directive)] = directive
            self._runner.wake_links()

    async def _serve_link(self, frames: FrameStream, link: NodeLink, *, since_version: int) -> None:
        # Receive and send concurrently, and stop all tasks when one ends. Errors are raised outside the
        # nursery, which would wrap them in an exception group.
        errors: list[Exception] = []

        async def run_then_cancel_link(task: Callable[[], Awaitable[None]]) -> None:
            try:
                await task()
            except (MessageError, FrameError, trio.BrokenResourceError) as exc:
                errors.append(exc)
            tasks.cancel_scope.cancel()

        node_id = link.incarnation.node_id
        record = self._runner.published.view.node(node_id)
        welcomed = trio.Event()
        async with trio.open_nursery() as tasks:
            tasks.start_soon(run_then_cancel_link, partial(self._receive_from_node, frames, link, tasks))
            tasks.start_soon(
                run_then_cancel_link, partial(self._send_views, frames, link, since_version, welcomed)
            )
            if not record.plain_port:
                wait_turn = partial(self._runner.failover_priority.wait_turn, record.shard_id)
                tasks.start_soon(
                    run_then_cancel_link,
                    partial(
                        self._pubsub.serve, frames, node_id, record.shard_id, welcomed, wait_turn=wait_turn
                    ),
                )
        if errors:
            raise errors[0]

    async def _receive_from_node(self, frames: FrameStream, link: NodeLink, tasks: trio.Nursery) -> None:
        async def send_reply(message: object) -> None:
            if isinstance(message, RequestDone):
                # Another host may have committed the change. Wait for that map version, so that the node sees
                # the change before the reply.
                version, problem = message.version, message.problem or NOT_RECEIVED_ERROR
                with trio.move_on_after(COMMIT_TIMEOUT_S):
                    await self._runner.wait_until(lambda: self._runner.host.cluster_map.version >= version)
                    problem = message.problem
                link.replies.append(attrs.evolve(message, problem=problem))
                self._runner.wake_links()
            elif isinstance(message, SwitchoverReply):
                link.replies.append(message)
                self._runner.wake_links()
            else:
                await frames.send(encode(message))

        incarnation = link.incarnation
        with self._sessions.open(send_reply, incarnation) as try_handle:
            while (message := await self._sessions.receive_known_message(frames)) is not None:
                if not try_handle(message):
                    self._handle_node_message(send_reply, incarnation, message, tasks)

    def _handle_node_message(
        self, send_reply: SendReply, incarnation: Incarnation, message: object, tasks: trio.Nursery
    ) -> None:
        match message:
            case ReplicationStateUpdate(data=data):
                with self._runner.handling_events() as host:
                    host.nodes.update_replication_state(incarnation, data)
            case CleanShutdown() as message:
                with self._runner.handling_events() as host:
                    host.nodes.handle_clean_shutdown(incarnation, message)
            case SwitchoverRequest() as message:
                tasks.start_soon(handle_switchover, self._runner, send_reply, incarnation, message)
            case MoveRequest() as message:
                tasks.start_soon(handle_move_replica, self._runner, send_reply, incarnation, message)
            case NodeStats() as message:
                self._runner.host.nodes.update_stats(incarnation.node_id, message)
                if self._runner.host.cluster_map.placement.goals is not None:
                    # Report to the coordinator now, instead of at the next health check.
                    with self._runner.handling_events():
                        pass
            case NodeHello(node_id=node_id) as hello if node_id == incarnation.node_id:
                self._handle_hello(incarnation, hello)
            case message if isinstance(message, FromNode):
                self._pubsub.handle(incarnation.node_id, message)
            case message:
                raise MessageError(f"unexpected {type(message).__name__} from a node after its hello")

    async def _send_views(
        self, frames: FrameStream, link: NodeLink, since_version: int, welcomed: trio.Event
    ) -> None:
        """Send one full view, then only deltas. The full view is the first published view of
        ``since_version`` or later.
        """
        sent: ClusterView | None = None
        sent_settings: ClusterSettings | None = None
        while True:
            # Send users first: after a view, the node may receive data that revoked passwords must not
            # unlock.
            if (cluster_map := self._runner.host.cluster_map).settings is not sent_settings:
                update = self._validated_changes.user_update(
                    sent_settings, cluster_map, link.incarnation.node_id, now_ms=clock.boottime_ms()
                )
                sent_settings = cluster_map.settings
                if update is not None:
                    await frames.send(encode(update))
                    continue
            published = self._runner.published
            if sent is None:
                is_due = published.view.version >= since_version
            else:
                # Directives and replies depend on the view, so send the view first.
                has_more = bool(link.directives or link.replies)
                is_due = published.view is not sent and (
                    has_more or self._runner.may_send_view(link.incarnation.node_id, sent.version)
                )
            if is_due:
                data = published.welcome_frames if sent is None else published.update_frame_since(sent)
                if link.directives:
                    # A failover waits for the directive, so it shares one write with the view.
                    data += encode_frame(encode(link.directives.popitem()[1]))
                await frames.send_encoded(data)
                sent = published.view
                welcomed.set()
                if sent.get(link.incarnation.node_id) is None:
                    # The node now knows that it has left the cluster, so there is nothing more to send.
                    return
            elif link.directives:
                await frames.send(encode(link.directives.popitem()[1]))
            elif link.replies:
                await frames.send(encode(link.replies.popleft()))
            else:
                await self._runner.newly_published.wait()


def _open_heartbeat_page(hello: NodeHello) -> HeartbeatPage | None:
    """Open a node's heartbeat page. Without it, the bus can detect a stopped process but not a hung one."""
    if hello.heartbeat_page_fd is None:
        return None
    try:
        return HeartbeatPage(hello.pid, hello.heartbeat_page_fd)
    except OSError as exc:
        log.warning("cannot read the heartbeat page of process %d: %s", hello.pid, exc)
        return None
