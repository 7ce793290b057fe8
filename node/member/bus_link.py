"""A node's connection with its host's bus: says hello, receives views, and reports the node's state.

The bus may be away (not started yet, killed, restarting). Then the node continues with the last view that it
has received, and the link reconnects by itself.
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

from pycluster.cluster.charter.rebalancing import Transfer
from pycluster.cluster.messages.local import (
    HelloRefused,
    MessageError,
    NodeHello,
    NodeStatus,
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
    RequestEnded,
    TransferProgress,
    TransferSlots,
)
from pycluster.cluster.messages.runs import (
    EndsInOrder,
    Errand,
    ExportErrand,
    HandoverEnded,
    HandoverRequest,
    MoveRequest,
    NodeData,
    RunData,
)
from pycluster.cluster.messages.settings import UserNews
from pycluster.cluster.view import NODE_COUNT_MAX, ClusterView, NodeId, ShardId
from pycluster.node.commands.cluster_replies import LinkCounters
from pycluster.runtime.frames import FrameError, FrameStream

log = logging.getLogger(__name__)

RECONNECT_FIRST_MS = 10
RECONNECT_MAX_MS = 200
STATUS_INTERVAL_MS = 5_000
"""How often a node reports its figures: rarely, as an idle node should stay idle."""
CANCEL_S = 1.0
"""How long a cancelled request may still wait for a bus that does not read."""

BUS_AWAY = "there is no connection with the bus"


class LinkedMember(Protocol):
    """The node at this end of the link."""

    @property
    def hello(self) -> NodeHello:
        """The first message of this process."""

    @property
    def status(self) -> NodeStatus:
        """The node's present figures."""

    def apply(self, view: ClusterView) -> None:
        """Follow this view from now on."""

    def update(self, update: TopologyUpdate) -> None:
        """Apply changes of the view; raises MessageError if they do not continue it."""


class LinkedPubSub(Protocol):
    """The node's part in pub/sub across nodes."""

    async def send(self, send: Callable[[object], Awaitable[None]]) -> None:
        """Tell the bus of subscriptions, until cancelled."""

    def handle(self, message: FromBus) -> None:
        """Take the bus's messages about other nodes' subscriptions, and about who knows this node's."""


class LinkedCopy(Protocol):
    """The node's copy of its shard."""

    @property
    def changed(self) -> trio.Event:
        """Set when there may be something new to report."""

    def data(self) -> RunData | None:
        """What the copy is worth."""

    def handle_errand(self, errand: Errand | ExportErrand) -> None:
        """Take an errand of the coordinator."""


class _Question:
    """A request that the bus has yet to answer; ``problem`` is the answer."""

    def __init__(self, on_progress: Callable[[TransferProgress], None]) -> None:
        self.on_progress = on_progress
        self.answered = trio.Event()
        self.problem = BUS_AWAY


class _LinkLostError(Exception):
    """The conversation with the bus has ended; the text says how."""


async def _at_once(_update: TopologyUpdate) -> None:
    pass


class BusLink:
    """Keeps one connection with the bus while :meth:`run` runs.

    Args:
        socket_path: The bus's Unix socket.
        member: The node.
        rng: For the jitter between attempts to connect.
        pubsub: The node's part in pub/sub across nodes.
        copy: The node's copy of its shard.
        wait_ready: Returns when a change of the view may be applied.
        handle_users: Takes news of users, which come before the views that they belong to.
    """

    def __init__(
        self,
        socket_path: Path,
        member: LinkedMember,
        rng: random.Random,
        pubsub: LinkedPubSub,
        copy: LinkedCopy,
        wait_ready: Callable[[TopologyUpdate], Awaitable[None]] | None = None,
        handle_users: Callable[[UserNews], None] = lambda _news: None,
    ) -> None:
        self._handle_users = handle_users
        self._wait_ready = wait_ready or _at_once
        self._socket_path = socket_path
        self._member = member
        self._pubsub = pubsub
        self._copy = copy
        self._rng = rng
        self._delay_ms = RECONNECT_FIRST_MS
        self._said: NodeHello | None = None
        self._frames: FrameStream | None = None
        self._questions: dict[int, _Question] = {}
        self._sent_count = 0
        self._received_count = 0
        self._has_left = False
        self._running = trio.CancelScope()

    @property
    def counters(self) -> LinkCounters:
        """The number of messages exchanged so far."""
        return LinkCounters(sent_count=self._sent_count, received_count=self._received_count)

    async def hand_over(self, *, to_me: bool, is_forced: bool = False) -> str:
        """Give this node's shard another owner: this node, or any replica.

        Returns once that is decided: an empty text, or why the old owner remains.
        """
        return await self._ask(
            lambda number: HandoverRequest(number=number, to_me=to_me, is_forced=is_forced)
        )

    async def move(self, shard_id: ShardId) -> str:
        """Move this node, a replica, to another shard.

        Returns once that is decided: an empty text, or why it stays.
        """
        return await self._ask(lambda number: MoveRequest(number=number, shard_id=shard_id))

    async def begin_shard(self, shard_id: ShardId) -> str:
        """Make this node, a replica, the primary of a new shard without slots; returns as :meth:`move`."""
        return await self._ask(lambda number: MoveRequest(number=number, shard_id=shard_id, begins=True))

    async def give_shard_up(self, shard_id: ShardId) -> str:
        """Make this node, a primary without data, a replica in another shard; returns as :meth:`move`."""
        node_id = self._member.hello.node_id
        return await self._ask(lambda number: JoinShard(number=number, node_id=node_id, shard_id=shard_id))

    async def forget(self, node_id: NodeId) -> str:
        """Remove a node from the cluster; returns as :meth:`move`."""
        return await self._ask(lambda number: ForgetNode(number=number, node_id=node_id))

    async def change_slots(self, request_of: Callable[[int], ChangeSlots]) -> str:
        """Assign or open slots; ``request_of`` makes the request with the given number.

        Returns once that is decided: an empty text, or why nothing has changed.
        """
        return await self._ask(request_of)

    async def transfer_slots(
        self,
        transfers: tuple[Transfer, ...],
        on_progress: Callable[[TransferProgress], None] = lambda _progress: None,
    ) -> str:
        """Move slots to other shards with their data; slots that have not moved when this is cancelled stay.

        Returns once all transfers are over: an empty text, or what went wrong first.
        """
        frames, sent_as = self._frames, -1

        def request_of(number: int) -> TransferSlots:
            nonlocal sent_as
            sent_as = number
            return TransferSlots(number=number, transfers=transfers)

        try:
            return await self._ask(request_of, on_progress)
        except trio.Cancelled:
            if frames is not None and frames is self._frames:
                with trio.move_on_after(CANCEL_S, shield=True), suppress(trio.BrokenResourceError):
                    await self._send(frames, CancelTransfer(number=sent_as))
            raise

    async def _ask(
        self,
        question_of: Callable[[int], object],
        on_progress: Callable[[TransferProgress], None] = lambda _progress: None,
    ) -> str:
        if self._frames is None:
            return BUS_AWAY
        number = self._sent_count
        self._questions[number] = question = _Question(on_progress)
        try:
            await self._send(self._frames, question_of(number))
            await question.answered.wait()
        except trio.BrokenResourceError:
            return BUS_AWAY
        finally:
            del self._questions[number]
        return question.problem

    async def leave(self, last_word: EndsInOrder) -> None:
        """Tell the bus that this run ends, and send nothing more, so that the run cannot be chosen to
        lead."""
        self._has_left = True
        if self._frames is not None:
            with trio.move_on_after(CANCEL_S), suppress(trio.BrokenResourceError):
                await self._send(self._frames, last_word)
        self._running.cancel()

    async def run(self) -> None:
        """Connect, talk, and connect again, until cancelled or :meth:`leave`."""
        with self._running:
            await self._run()

    async def _run(self) -> None:
        while True:
            try:
                await self._converse()
            except _LinkLostError as exc:
                # Nodes start beside the bus and often before it.
                text = (
                    "lost the connection to the bus: %s"
                    if self._received_count
                    else "waiting for the bus: %s"
                )
                log.log(logging.INFO if self._is_fresh else logging.DEBUG, text, exc)
            # The jitter keeps the nodes of a host from reconnecting all at the same moment.
            await trio.sleep(self._delay_ms * (0.5 + self._rng.random() / 2) / 1_000)
            self._delay_ms = min(2 * self._delay_ms, RECONNECT_MAX_MS)

    @property
    def _is_fresh(self) -> bool:
        """Whether this is the first loss since the last welcome; further ones say nothing new."""
        return self._delay_ms == RECONNECT_FIRST_MS

    async def _converse(self) -> None:
        """Talk with the bus until the connection is lost, which always happens in the end.

        Raises:
            _LinkLostError: always.
        """
        try:
            async with FrameStream(await trio.open_unix_socket(self._socket_path)) as frames:
                self._said = self._member.hello
                await self._send(frames, self._said)
                self._member.apply(await self._receive_welcome(frames))
                self._delay_ms = RECONNECT_FIRST_MS
                await self._receive_views(frames)
        except (OSError, trio.BrokenResourceError, FrameError, MessageError) as exc:
            reason = (isinstance(exc, OSError) and exc.strerror) or str(exc) or type(exc).__name__
            raise _LinkLostError(reason) from exc

    async def _receive_welcome(self, frames: FrameStream) -> ClusterView:
        parts: list[ViewPart] = []
        # There are never more parts than a view can have nodes.
        while isinstance(message := await self._receive(frames), ViewPart) and len(parts) < NODE_COUNT_MAX:
            parts.append(message)
        match message:
            case NodeWelcome(view=view):
                nodes = (node for part in parts for node in part.nodes)
                try:
                    return attrs.evolve(view, nodes=(*nodes, *view.nodes)) if parts else view
                except ValueError as exc:
                    raise MessageError(f"the parts of a view do not fit: {exc}") from exc
            case HelloRefused(reason=reason):
                log.warning("the bus refuses this node: %s", reason)
                raise _LinkLostError("refused")
            case message:
                raise MessageError(f"the bus answered {type(message).__name__} to a hello")

    async def _receive_views(self, frames: FrameStream) -> None:
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._send_status, frames)
            tasks.start_soon(self._send_pubsub, frames)
            tasks.start_soon(self._send_data, frames)
            self._frames = frames
            try:
                # The reason is raised outside the nursery, which would wrap it in a group.
                lost = await self._apply_views(frames)
            finally:
                self._frames = None
                for question in self._questions.values():
                    question.answered.set()
            tasks.cancel_scope.cancel()
        raise lost

    async def _apply_views(self, frames: FrameStream) -> Exception:
        """Apply views as they come; returns the error that ended the conversation."""
        try:
            while True:
                match await self._receive(frames):
                    case TopologyUpdate() as update:
                        await self._wait_ready(update)
                        # Changes that do not continue the view end the conversation; the next welcome has the
                        # whole view.
                        self._member.update(update)
                    case TransferProgress(number=number) as progress:
                        if (question := self._questions.get(number)) is not None:
                            question.on_progress(progress)
                    case (
                        HandoverEnded(number=number, problem=problem)
                        | RequestEnded(number=number, problem=problem)
                    ):
                        if (question := self._questions.get(number)) is not None:
                            question.problem = problem
                            question.answered.set()
                    case Errand() | ExportErrand() as errand:
                        if not self._has_left:
                            self._copy.handle_errand(errand)
                    case message if isinstance(message, FromBus):
                        self._pubsub.handle(message)
                    case message:
                        raise MessageError(f"the bus sent {type(message).__name__} instead of a view")
        except (_LinkLostError, trio.BrokenResourceError, FrameError, MessageError) as exc:
            return exc

    async def _send_status(self, frames: FrameStream) -> None:
        # If the connection breaks here, the receiving side notices that as well and ends the conversation.
        with suppress(trio.BrokenResourceError):
            while True:
                if (hello := self._member.hello) != self._said:
                    self._said = hello
                    await self._send(frames, hello)
                await self._send(frames, self._member.status)
                await trio.sleep(STATUS_INTERVAL_MS / 1_000)

    async def _send_data(self, frames: FrameStream) -> None:
        with suppress(trio.BrokenResourceError):
            while True:
                changed = self._copy.changed
                if (data := self._copy.data()) is not None:
                    await self._send(frames, NodeData(data=data))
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
                raise _LinkLostError("it closed the connection")
            self._received_count += 1
            try:
                message = decode(frame)
            except UnknownMessageError as exc:
                # A bus of a later version may send messages that this node does not know.
                log.debug("passed over an %s from the bus", exc)
                continue
            if not isinstance(message, UserNews):
                return message
            self._handle_users(message)
