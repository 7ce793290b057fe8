"""One primary that is copied: the link on which it first sends all its data, and then all changes.

If the link is lost, it is made again: the source sends what was missed, or everything if it has not kept
that.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import NoReturn

import attrs
import trio

from pycluster.client import Address
from pycluster.node.replication.handshake import NOTHING_YET, HandshakeError, Introduction, SyncStart
from pycluster.node.replication.link_stream import LinkStream, SecuringEngine
from pycluster.node.replication.replication import PrimaryAddress, connect, reason_of
from pycluster.transfer.errors import SourceError
from pycluster.transfer.freshness import Position
from pycluster.transfer.translation.stream import KeyRecord, SourceStream, StreamCommand

RECEIVE_BYTES = 256 * 1024
BATCHES_AHEAD_MAX = 8
"""How many batches may wait for the cluster: some megabytes at most, apart from large values."""
SILENCE_MAX_S = 60
"""After this much silence, a source is gone: while it saves it sends line breaks, and later PING."""
ITEMS_AT_ONCE = 1_000
"""Batches are combined up to this many keys and commands."""
ACK_INTERVAL_S = 1.0
FAILURES_MAX = 8
"""After a lost link, how many attempts in a row may bring neither a whole image nor a command."""
RETRY_FIRST_S = 0.1
RETRY_MAX_S = 5.0


@attrs.frozen
class Batch:
    """Keys and commands in their order, and how far they bring the cluster.

    ``image_done``: the image ends with them or before; ``offset`` is the source's after them, negative before
    the end of the image. ``resyncs`` is how many images the source had to send again before this one.
    """

    items: Sequence[KeyRecord | StreamCommand]
    image_done: bool
    offset: int
    resyncs: int = 0

    def followed_by(self, other: "Batch") -> "Batch":
        """Combine two successive batches."""
        return attrs.evolve(other, items=[*self.items, *other.items])


@attrs.define
class Source:
    """A primary, and how far it is copied.

    Attributes:
        address: Its address.
        engine: Has the certificates for TLS; None if the link is not encrypted.
        stream: Reads what the primary sends; set once it has begun.
        applied_offset: How much of its live stream the cluster has; negative if nothing.
        image_applied: Whether the cluster has everything that the source had when the stream began.
        keys, image_bytes, commands: What the cluster has received of the image, and of the stream.
        changes: Commands of the stream, without signs of life.
        resyncs: How often it has sent everything again: keys that were removed meanwhile may still be copied.
        say: Reports a lost link, and module data that was skipped.
        progressed: Set, and replaced, whenever one of these changes.
    """

    address: Address
    user: str = ""
    password: str = attrs.field(default="", repr=False)
    engine: SecuringEngine | None = None
    stream: SourceStream | None = None
    applied_offset: int = -1
    image_applied: bool = False
    keys: int = 0
    image_bytes: int = 0
    commands: int = 0
    changes: int = 0
    resyncs: int = 0
    say: Callable[[str], None] = lambda _text: None
    _replication_id: str = NOTHING_YET
    progressed: trio.Event = attrs.field(factory=trio.Event)

    async def run(self, take: Callable[[Batch], Awaitable[None]]) -> NoReturn:
        """Have the source send, and pass everything to ``take``, which puts it into the cluster, until
        cancelled.

        Raises:
            SourceError: the source does not let us follow it, or not again after the link broke.
        """
        connection, start = await self._connect()
        sender, receiver = trio.open_memory_channel[Batch](BATCHES_AHEAD_MAX)
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._read, connection, start, sender)
            async for first in receiver:
                batch = _with_those_behind(first, receiver)
                await take(batch)
                self._note_applied(batch)
        raise SourceError(f"{self._name} has nothing more to say")

    @property
    def applied_position(self) -> Position:
        """The replication position of the data that the cluster has received."""
        return Position(self._replication_id, self.applied_offset)

    async def wait_image_applied(self) -> None:
        """Return when the cluster has what the source had when the stream began."""
        while not self.image_applied:
            await self.progressed.wait()

    async def wait_applied(self, offset: int) -> None:
        """Return when the cluster has the source's stream up to this offset, or if the stream begins
        again."""
        resyncs = self.resyncs
        while self.applied_offset < offset and self.resyncs == resyncs:
            await self.progressed.wait()

    def _note_applied(self, batch: Batch) -> None:
        """The cluster has all of this batch."""
        if batch.resyncs == self.resyncs:
            self.applied_offset, self.image_applied = batch.offset, batch.image_done
        records = [item for item in batch.items if isinstance(item, KeyRecord)]
        self.keys += len(records)
        self.image_bytes += sum(len(record.key) + len(record.payload) for record in records)
        self.commands += len(batch.items) - len(records)
        self.changes += sum(_is_change(item) for item in batch.items)
        self._note_progress()

    def _note_progress(self) -> None:
        self.progressed.set()
        self.progressed = trio.Event()

    @property
    def _name(self) -> str:
        return str(PrimaryAddress(*self.address))

    async def _connect(self) -> tuple[LinkStream, SyncStart]:
        """Have the source send everything, or what follows the part that was read."""
        follows = self.stream is not None and self.stream.image_done
        introduction = Introduction(
            user=self.user,
            password=self.password,
            replication_id=self._replication_id if follows else NOTHING_YET,
            offset=self.stream.offset if self.stream is not None and follows else -1,
        )
        try:
            return await connect(
                PrimaryAddress(*self.address),
                introduction,
                silence_max_s=SILENCE_MAX_S,
                engine=self.engine,
            )
        except (HandshakeError, OSError, trio.BrokenResourceError, trio.TooSlowError) as exc:
            raise SourceError(f"cannot follow {self._name}: {reason_of(exc)}") from exc

    async def _read(
        self, connection: LinkStream, start: SyncStart, sender: trio.MemorySendChannel[Batch]
    ) -> None:
        """Read from one link after the other."""
        failures = 0
        async with sender:
            while True:
                stream = self._begin(start)
                offset = stream.offset
                async with connection, trio.open_nursery() as tasks:
                    tasks.start_soon(self._acknowledge, connection)
                    reason = await self._read_link(stream, connection, start.received, sender)
                    tasks.cancel_scope.cancel()
                failures = 0 if stream.image_done and (start.full or stream.offset > offset) else failures + 1
                self.say(f"lost {self._name}: {reason}; trying to go on")
                connection, start = await self._connect_again(reason, failures)

    def _begin(self, start: SyncStart) -> SourceStream:
        self._replication_id = start.replication_id
        if self.stream is not None and not start.full:
            self.stream.go_on()
            return self.stream
        if self.stream is not None:
            # What was read before is still on its way to the cluster, and not a part of the new image.
            self.resyncs += 1
            self.applied_offset, self.image_applied, self.keys = -1, False, 0
            self._note_progress()
        self.stream = SourceStream(start)
        return self.stream

    async def _connect_again(self, reason: str, failures: int) -> tuple[LinkStream, SyncStart]:
        delay_s = RETRY_FIRST_S
        hint = (
            "if it ran out of room for what happened meanwhile, raise its client-output-buffer-limit replica"
        )
        while failures < FAILURES_MAX:
            await trio.sleep(delay_s)
            try:
                return await self._connect()
            except SourceError as exc:
                reason, hint = reason_of(exc.__cause__ or exc), "check that it runs"
            failures += 1
            delay_s = min(2 * delay_s, RETRY_MAX_S)
        raise SourceError(f"lost {self._name} for good: {reason}; {hint}, then start the import again")

    async def _read_link(
        self,
        stream: SourceStream,
        connection: LinkStream,
        data: bytes,
        sender: trio.MemorySendChannel[Batch],
    ) -> str:
        """Read until the link is lost; returns the reason."""
        while True:
            if data:
                was_done = stream.image_done
                items = stream.feed(data)
                if stream.image_done and not was_done:
                    for warning in stream.warnings:
                        self.say(f"warning: {self._name}: {warning}")
                # Even without items: PING moves the offset, and the end is recognised by that.
                if stream.image_done or items:
                    done = stream.image_done
                    await sender.send(Batch(items, done, stream.offset if done else -1, self.resyncs))
            try:
                with trio.fail_after(SILENCE_MAX_S):
                    data = bytes(await connection.receive_some(RECEIVE_BYTES))
            except (trio.BrokenResourceError, trio.TooSlowError) as exc:
                return reason_of(exc)
            if not data:
                return "it has closed the link"

    async def _acknowledge(self, connection: LinkStream) -> None:
        """Tell the source regularly that we live, and how far we are."""
        try:
            while True:
                await connection.send_all(self._sign_of_life())
                await trio.sleep(ACK_INTERVAL_S)
        except trio.BrokenResourceError:
            # The reader notices it as well, and reports it.
            return

    def _sign_of_life(self) -> bytes:
        assert self.stream is not None
        if not self.stream.image_done:
            return b"\n"
        offset = b"%d" % max(self.applied_offset, 0)
        return b"*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$%d\r\n%s\r\n" % (len(offset), offset)


def _with_those_behind(batch: Batch, receiver: trio.MemoryReceiveChannel[Batch]) -> Batch:
    """Add what has been read meanwhile: small batches would each take a round trip to the cluster."""
    while len(batch.items) < ITEMS_AT_ONCE and receiver.statistics().current_buffer_used:
        batch = batch.followed_by(receiver.receive_nowait())
    return batch


def _is_change(item: KeyRecord | StreamCommand) -> bool:
    return isinstance(item, StreamCommand) and item.args[0].upper() not in (b"PING", b"REPLCONF", b"SELECT")
