"""A node's connection to its host's bus. The node receives views and reports its state over this connection.

The bus may be unavailable (not yet started, killed or restarting). The node then keeps using the last view it
received, and the link reconnects automatically.

The bus sends the complete view in chunks, and after that only the records that change. If an update does not
apply to the current view, the node reconnects.
"""

import logging
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Protocol

import attrs
import trio

from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.incarnations import (
    CleanShutdown,
    ExportDirective,
    MoveRequest,
    NodeDirective,
    ReplicationState,
    ReplicationStateUpdate,
    SwitchoverReply,
    SwitchoverRequest,
)
from pycluster.cluster.messages.local import (
    HelloRefused,
    MessageError,
    NodeHello,
    NodeStats,
    NodeWelcome,
    TopologyUpdate,
    UnknownMessageError,
    ViewPart,
    decode,
    encode,
)
from pycluster.cluster.messages.pubsub import FromBus
from pycluster.cluster.messages.requests import (
    CancelTransfer,
    ChangeSlots,
    ForgetNode,
    JoinShard,
    RequestDone,
    TransferProgress,
    TransferSlots,
)
from pycluster.cluster.messages.settings import UsersUpdate
from pycluster.cluster.view import NODE_COUNT_MAX, ClusterView, NodeId, ShardId
from pycluster.node.commands.cluster_replies import LinkCounters
from pycluster.runtime.backoff import ExponentialBackoff, jittered
from pycluster.runtime.frames import FrameError, FrameStream

log = logging.getLogger(__name__)

RECONNECT_INITIAL_MS = 10
RECONNECT_MAX_MS = 200
STATUS_INTERVAL_MS = 5_000
"""How often a node reports its stats. The interval is long so that an idle node stays idle."""
FINAL_SEND_TIMEOUT_S = 1.0
"""Timeout for sending a cancellation or final message to a bus that is not reading."""

BUS_DISCONNECTED_ERROR = "not connected to the bus"


class LinkedMember(Protocol):
    """The node-side state that the link reports and updates."""

    @property
    def hello(self) -> NodeHello:
        """The hello message for this process."""

    @property
    def status(self) -> NodeStats:
        """The node's current stats."""

    @property
    def status_inputs(self) -> tuple[int, int]:
        """The number of slots that the node owns, and of changes to its settings."""

    def apply(self, view: ClusterView) -> None:
        """Replace the current view."""

    def update(self, update: TopologyUpdate) -> None:
        """Apply a view delta. Raises `MessageError` if it does not follow from the current view."""


class LinkedPubSub(Protocol):
    """The node's side of cluster-wide pub/sub."""

    async def send(self, send: Callable[[object], Awaitable[None]]) -> None:
        """Send subscription updates to the bus until cancelled."""

    def handle(self, message: FromBus) -> None:
        """Handle a bus message with other nodes' subscriptions, or an acknowledgement of this node's
        subscriptions.
        """


class LinkedShardState(Protocol):
    """The node's local copy of its shard's data."""

    @property
    def changed(self) -> trio.Event:
        """Set when there may be new state to report."""

    def replication_state(self) -> ReplicationState | None:
        """Return the replication state to report to the bus."""

    def handle_directive(self, directive: NodeDirective | ExportDirective) -> None:
        """Handle a directive from the coordinator."""


class _PendingRequest:
    """A pending request to the bus. ``problem`` holds the result: an error message, or empty on success."""

    def __init__(self, on_progress: Callable[[TransferProgress], None]) -> None:
        self.on_progress = on_progress
        self.completed = trio.Event()
        self.problem = BUS_DISCONNECTED_ERROR


class _LinkLostError(Exception):
    """The connection to the bus was lost."""


async def _no_wait(_update: TopologyUpdate) -> None:
    pass


class BusLink:
    """Maintains the connection to the bus while :meth:`run` is running.

    Args:
        socket_path: The bus's Unix socket.
        member: The node.
        rng: Source of jitter for the reconnect backoff.
        pubsub: The node's side of cluster-wide pub/sub.
        shard_state: The node's local copy of its shard's data.
        wait_ready: Waits until a view delta may be applied.
        handle_users: Handles user updates. Each update arrives before its view.
    """

    def __init__(
        self,
        socket_path: Path,
        member: LinkedMember,
        rng: random.Random,
        pubsub: LinkedPubSub,
        shard_state: LinkedShardState,
        wait_ready: Callable[[TopologyUpdate], Awaitable[None]] | None = None,
        handle_users: Callable[[UsersUpdate], None] = lambda _update: None,
    ) -> None:
        self._handle_users = handle_users
        self._wait_ready = wait_ready or _no_wait
        self._socket_path = socket_path
        self._member = member
        self._pubsub = pubsub
        self._shard_state = shard_state
        self._rng = rng
        self._backoff = ExponentialBackoff(RECONNECT_INITIAL_MS, RECONNECT_MAX_MS)
        self._refusal = ""
        self._sent_hello: NodeHello | None = None
        self._sent_stats: NodeStats | None = None
        self._frames: FrameStream | None = None
        self._pending: dict[int, _PendingRequest] = {}
        self._sent_count = 0
        self._received_count = 0
        self._has_left = False
        self._run_scope = trio.CancelScope()
        self.first_connected = trio.Event()
        """Set once the node has its first view and can send requests."""

    @property
    def counters(self) -> LinkCounters:
        """The number of messages exchanged so far."""
        return LinkCounters(sent_count=self._sent_count, received_count=self._received_count)

    async def switch_over(
        self, *, promote_self: bool, is_forced: bool = False, needs_indexes: bool = True
    ) -> str:
        """Request a switchover in this node's shard, to this node or to any replica.

        Waits for the outcome, then returns an error message, or an empty string on success.
        """
        return await self._request(
            lambda number: SwitchoverRequest(
                request_id=number, promote_self=promote_self, is_forced=is_forced, needs_indexes=needs_indexes
            )
        )

    async def move_to_shard(self, shard_id: ShardId) -> str:
        """Move this replica to another shard.

        Waits for the outcome, then returns an error message, or an empty string on success.
        """
        return await self._request(lambda number: MoveRequest(request_id=number, shard_id=shard_id))

    async def create_shard(self, shard_id: ShardId) -> str:
        """Make this replica the primary of a new shard without slots. The result is as for
        :meth:`move_to_shard`.
        """
        return await self._request(
            lambda number: MoveRequest(request_id=number, shard_id=shard_id, creates_shard=True)
        )

    async def demote_into_shard(self, shard_id: ShardId) -> str:
        """Make this empty primary a replica in another shard. The result is as for :meth:`move_to_shard`."""
        node_id = self._member.hello.node_id
        return await self._request(
            lambda number: JoinShard(request_id=number, node_id=node_id, shard_id=shard_id)
        )

    async def forget(self, node_id: NodeId) -> str:
        """Remove a node from the cluster. The result is as for :meth:`move_to_shard`."""
        return await self._request(lambda number: ForgetNode(request_id=number, node_id=node_id))

    async def change_slots(self, make_request: Callable[[int], ChangeSlots]) -> str:
        """Assign or open slots. ``make_request`` builds the request from its request number.

        Waits for the outcome, then returns an error message, or an empty string on success.
        """
        return await self._request(make_request)

    async def transfer_slots(
        self,
        transfers: tuple[Transfer, ...],
        on_progress: Callable[[TransferProgress], None] = lambda _progress: None,
    ) -> str:
        """Migrate slots and their data to other shards. On cancellation, slots that have not moved yet stay.

        Waits for all transfers, then returns the first error message, or an empty string on success.
        """
        frames, request_number = self._frames, -1

        def make_request(number: int) -> TransferSlots:
            nonlocal request_number
            request_number = number
            return TransferSlots(request_id=number, transfers=transfers)

        try:
            return await self._request(make_request, on_progress)
        except trio.Cancelled:
            if frames is not None and frames is self._frames:
                with (
                    trio.move_on_after(FINAL_SEND_TIMEOUT_S, shield=True),
                    suppress(trio.BrokenResourceError),
                ):
                    await self._send(frames, CancelTransfer(request_id=request_number))
            raise

    async def _request(
        self,
        make_request: Callable[[int], object],
        on_progress: Callable[[TransferProgress], None] = lambda _progress: None,
    ) -> str:
        if self._frames is None:
            return BUS_DISCONNECTED_ERROR
        number = self._sent_count
        self._pending[number] = pending = _PendingRequest(on_progress)
        try:
            await self._send(self._frames, make_request(number))
            await pending.completed.wait()
        except trio.BrokenResourceError:
            return BUS_DISCONNECTED_ERROR
        finally:
            del self._pending[number]
        return pending.problem

    async def leave(self, exit_notice: CleanShutdown) -> None:
        """Tell the bus that this incarnation is exiting, then disconnect so that this incarnation cannot be
        promoted.
        """
        self._has_left = True
        if self._frames is not None:
            with trio.move_on_after(FINAL_SEND_TIMEOUT_S), suppress(trio.BrokenResourceError):
                await self._send(self._frames, exit_notice)
        self._run_scope.cancel()

    async def run(self) -> None:
        """Stay connected to the bus, reconnecting with backoff, until cancelled or :meth:`leave` is
        called.
        """
        with self._run_scope:
            await self._run()

    async def _run(self) -> None:
        while True:
            try:
                await self._run_connection()
            except _LinkLostError as exc:
                # Nodes start concurrently with the bus and are often ready first.
                text = (
                    "lost the connection to the bus: %s"
                    if self._received_count
                    else "waiting for the bus: %s"
                )
                log.log(logging.INFO if self._is_first_failure else logging.DEBUG, text, exc)
            await trio.sleep(jittered(self._backoff.next_delay(), self._rng) / 1_000)

    @property
    def _is_first_failure(self) -> bool:
        """Whether this is the first failure since the last welcome. Repeated failures are logged at debug
        level.
        """
        return self._backoff.retries == 0

    async def _run_connection(self) -> None:
        """Connect to the bus and exchange messages until the connection is lost.

        Raises:
            _LinkLostError: always.
        """
        try:
            async with FrameStream(await trio.open_unix_socket(self._socket_path)) as frames:
                self._sent_hello = self._member.hello
                await self._send(frames, self._sent_hello)
                self._member.apply(await self._receive_welcome(frames))
                self._backoff.reset()
                self._refusal = ""
                await self._exchange_messages(frames)
        except (OSError, trio.BrokenResourceError, FrameError, MessageError) as exc:
            reason = (isinstance(exc, OSError) and exc.strerror) or str(exc) or type(exc).__name__
            raise _LinkLostError(reason) from exc

    async def _receive_welcome(self, frames: FrameStream) -> ClusterView:
        parts: list[ViewPart] = []
        # A view never has more parts than the maximum number of nodes.
        while isinstance(message := await self._receive(frames), ViewPart) and len(parts) < NODE_COUNT_MAX:
            parts.append(message)
        match message:
            case NodeWelcome(view=view):
                nodes = (node for part in parts for node in part.nodes)
                try:
                    return attrs.evolve(view, nodes=(*nodes, *view.nodes)) if parts else view
                except ValueError as exc:
                    raise MessageError(f"the parts of a view are inconsistent: {exc}") from exc
            case HelloRefused(reason=reason):
                # The nodes of a removed host are rejected until the host is stopped.
                if reason != self._refusal:
                    log.warning("the bus rejected this node: %s", reason)
                self._refusal = reason
                raise _LinkLostError("refused")
            case message:
                raise MessageError(
                    f"the bus replied to the hello with an unexpected {type(message).__name__}"
                )

    async def _exchange_messages(self, frames: FrameStream) -> None:
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._send_status, frames)
            tasks.start_soon(self._send_pubsub, frames)
            tasks.start_soon(self._send_replication_state, frames)
            self._frames = frames
            self.first_connected.set()
            try:
                # Raise the error outside the nursery, because the nursery would wrap the error in an
                # exception group.
                error = await self._handle_messages(frames)
            finally:
                self._frames = None
                for pending in self._pending.values():
                    pending.completed.set()
            tasks.cancel_scope.cancel()
        raise error

    async def _handle_messages(self, frames: FrameStream) -> Exception:
        """Handle incoming messages, and return the error that ended the connection."""
        try:
            while True:
                match await self._receive(frames):
                    case TopologyUpdate() as update:
                        await self._wait_ready(update)
                        # A delta that does not match the current view drops the connection. The next welcome
                        # carries a full view.
                        self._member.update(update)
                    case TransferProgress(request_id=number) as progress:
                        if (pending := self._pending.get(number)) is not None:
                            pending.on_progress(progress)
                    case (
                        SwitchoverReply(request_id=number, problem=problem)
                        | RequestDone(request_id=number, problem=problem)
                    ):
                        if (pending := self._pending.get(number)) is not None:
                            pending.problem = problem
                            pending.completed.set()
                    case NodeDirective() | ExportDirective() as directive:
                        if not self._has_left:
                            self._shard_state.handle_directive(directive)
                    case message if isinstance(message, FromBus):
                        self._pubsub.handle(message)
                    case message:
                        raise MessageError(f"the bus sent {type(message).__name__} instead of a view")
        except (_LinkLostError, trio.BrokenResourceError, FrameError, MessageError) as exc:
            return exc

    async def _send_status(self, frames: FrameStream) -> None:
        # If the connection breaks here, the receiving task also detects it and closes the link.
        self._sent_stats = None
        with suppress(trio.BrokenResourceError):
            while True:
                if (hello := self._member.hello) != self._sent_hello:
                    self._sent_hello = hello
                    await self._send(frames, hello)
                if (stats := self._member.status) != self._sent_stats:
                    self._sent_stats = stats
                    await self._send(frames, stats)
                await trio.sleep(STATUS_INTERVAL_MS / 1_000)

    async def _send_replication_state(self, frames: FrameStream) -> None:
        sent: ReplicationState | None = None
        status_inputs = self._member.status_inputs
        with suppress(trio.BrokenResourceError):
            while True:
                changed = self._shard_state.changed
                if (data := self._shard_state.replication_state()) is not None and data != sent:
                    sent = data
                    await self._send(frames, ReplicationStateUpdate(data=data))
                if status_inputs != (status_inputs := self._member.status_inputs):
                    # Automatic placement needs the new size or memory limit before it moves further slots.
                    self._sent_stats = self._member.status
                    await self._send(frames, self._sent_stats)
                await changed.wait()

    async def _send_pubsub(self, frames: FrameStream) -> None:
        with suppress(trio.BrokenResourceError):
            await self._pubsub.send(partial(self._send, frames))

    async def _send(self, frames: FrameStream, message: object) -> None:
        self._sent_count += 1
        await frames.send(encode(message))

    async def _receive(self, frames: FrameStream) -> object:
        while True:
            frame = await frames.receive()
            if frame is None:
                raise _LinkLostError("the bus closed the connection")
            self._received_count += 1
            try:
                message = decode(frame)
            except UnknownMessageError as exc:
                # A bus running a newer version may send unknown message types.
                log.debug("ignored a message from the bus: %s", exc)
                continue
            if not isinstance(message, UsersUpdate):
                return message
            self._handle_users(message)
