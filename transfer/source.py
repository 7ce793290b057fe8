"""The replication link to one source primary, which sends a snapshot and then streams its changes.

A lost link is reconnected with a partial resync, or a full resync if the source's backlog no longer covers
the gap.
"""

import ssl
from collections.abc import Awaitable, Callable, Sequence
from typing import NoReturn

import attrs
import trio

from pycluster.client import Address
from pycluster.node.replication.handshake import NO_REPLICATION_ID, HandshakeError, ReplicaInfo, SyncStart
from pycluster.node.replication.link_stream import LinkStream
from pycluster.node.replication.primary_link import PrimaryAddress, connect, describe_error, start_sync
from pycluster.runtime.backoff import ExponentialBackoff
from pycluster.transfer.errors import SourceError
from pycluster.transfer.freshness import Position
from pycluster.transfer.tls_link import ClientTlsLink
from pycluster.transfer.translation.stream import KeyRecord, SourceStream, StreamCommand

RECEIVE_BYTES = 256 * 1024
QUEUED_BATCHES_MAX = 8
"""Backpressure: the number of batches that may be queued for the target. A few megabytes, except for large
values.
"""
READ_TIMEOUT_S = 60
"""The read timeout. A live source sends newlines while it creates the snapshot, and PING afterwards."""
BATCH_ITEMS_MAX = 1_000
BATCH_BYTES_MAX = 4 * 1024 * 1024
"""Queued batches are merged until they hold this many keys and commands, or this many bytes."""
ACK_INTERVAL_S = 1.0
FAILURES_MAX = 8
"""The limit on consecutive reconnect attempts that yield neither a complete snapshot nor a command."""
RETRY_DELAY_INITIAL_S = 0.1
RETRY_DELAY_MAX_S = 5.0


@attrs.frozen
class Batch:
    """Keys and commands in stream order, with the replication state after applying them.

    ``snapshot_done`` is true if the snapshot ends in or before this batch. ``offset`` is the source's offset
    after the batch, or negative during the snapshot. ``resyncs`` is the number of full resyncs before this
    batch.
    """

    items: Sequence[KeyRecord | StreamCommand]
    snapshot_done: bool
    offset: int
    resyncs: int = 0
    size_bytes: int = 0
    """The size of the items in the replication stream."""

    def merged_with(self, other: Batch) -> Batch:
        """Merge this batch with the next one."""
        return attrs.evolve(
            other, items=[*self.items, *other.items], size_bytes=self.size_bytes + other.size_bytes
        )


@attrs.define
class Source:
    """A source primary and the progress of replicating it.

    Attributes:
        address: The primary's address.
        ssl_context: The TLS context, or None for a plaintext link.
        stream: The parser of the replication stream. Set once the sync has started.
        applied_offset: The replication offset applied to the target, or negative if there is none yet.
        snapshot_applied: Whether the entire snapshot has been applied to the target.
        keys, snapshot_bytes, commands: The snapshot keys, snapshot bytes and stream commands applied so far.
        changes: The stream commands applied, excluding heartbeats.
        resyncs: The number of full resyncs. After a full resync, the target may still have keys that the
            source deleted.
        report: Reports a lost link or skipped module data.
        progressed: An event that is set and replaced whenever the progress changes.
    """

    address: Address
    user: str = ""
    password: str = attrs.field(default="", repr=False)
    ssl_context: ssl.SSLContext | None = None
    stream: SourceStream | None = None
    applied_offset: int = -1
    snapshot_applied: bool = False
    keys: int = 0
    snapshot_bytes: int = 0
    commands: int = 0
    changes: int = 0
    resyncs: int = 0
    report: Callable[[str], None] = lambda _text: None
    _replication_id: str = NO_REPLICATION_ID
    progressed: trio.Event = attrs.field(factory=trio.Event)

    async def run(self, apply_batch: Callable[[Batch], Awaitable[None]]) -> NoReturn:
        """Replicate until cancelled, passing each batch to ``apply_batch``, which applies it to the target.

        Raises:
            SourceError: the source refused replication, or the link could not be re-established.
        """
        connection, start = await self._connect()
        sender, receiver = trio.open_memory_channel[Batch](QUEUED_BATCHES_MAX)
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._read, connection, start, sender)
            async for first in receiver:
                batch = _merge_queued(first, receiver)
                await apply_batch(batch)
                self._record_applied(batch)
        raise SourceError(f"the replication stream from {self._name} ended")

    @property
    def applied_position(self) -> Position:
        """The replication position of the data that the cluster has received."""
        return Position(self._replication_id, self.applied_offset)

    async def wait_snapshot_applied(self) -> None:
        """Wait until the entire snapshot has been applied to the target."""
        while not self.snapshot_applied:
            await self.progressed.wait()

    async def wait_applied(self, offset: int) -> None:
        """Wait until the target has applied the stream up to `offset`, or a full resync starts."""
        resyncs = self.resyncs
        while self.applied_offset < offset and self.resyncs == resyncs:
            await self.progressed.wait()

    def _record_applied(self, batch: Batch) -> None:
        """Record that `batch` has been applied to the target."""
        if batch.resyncs == self.resyncs:
            self.applied_offset, self.snapshot_applied = batch.offset, batch.snapshot_done
        records = [item for item in batch.items if isinstance(item, KeyRecord)]
        self.keys += len(records)
        self.snapshot_bytes += sum(len(record.key) + len(record.payload) for record in records)
        self.commands += len(batch.items) - len(records)
        self.changes += sum(_is_change(item) for item in batch.items)
        self._notify_progress()

    def _notify_progress(self) -> None:
        self.progressed.set()
        self.progressed = trio.Event()

    @property
    def _name(self) -> str:
        return str(PrimaryAddress(*self.address))

    async def _connect(self) -> tuple[LinkStream, SyncStart]:
        """Connect and request a partial resync if the snapshot was complete, otherwise a full sync."""
        can_resume = self.stream is not None and self.stream.snapshot_done
        handshake = ReplicaInfo(
            user=self.user,
            password=self.password,
            replication_id=self._replication_id if can_resume else NO_REPLICATION_ID,
            offset=self.stream.offset if self.stream is not None and can_resume else -1,
        )
        try:
            if self.ssl_context is None:
                return await connect(PrimaryAddress(*self.address), handshake, timeout_s=READ_TIMEOUT_S)
            with trio.fail_after(READ_TIMEOUT_S):
                link = await ClientTlsLink.open(self.address, self.ssl_context)
            return link, await start_sync(link, handshake, timeout_s=READ_TIMEOUT_S)
        except (HandshakeError, OSError, trio.BrokenResourceError, trio.TooSlowError) as exc:
            raise SourceError(f"cannot replicate from {self._name}: {describe_error(exc)}") from exc

    async def _read(
        self, connection: LinkStream, start: SyncStart, sender: trio.MemorySendChannel[Batch]
    ) -> None:
        """Read batches into `sender`, reconnecting whenever the link is lost."""
        failures = 0
        async with sender:
            while True:
                stream = self._start_stream(start)
                offset = stream.offset
                async with connection, trio.open_nursery() as tasks:
                    tasks.start_soon(self._send_acks, connection)
                    reason = await self._read_link(stream, connection, start.received, sender)
                    tasks.cancel_scope.cancel()
                failures = (
                    0 if stream.snapshot_done and (start.full or stream.offset > offset) else failures + 1
                )
                self.report(f"lost the link to {self._name}: {reason}; reconnecting")
                connection, start = await self._reconnect(reason, failures)

    def _start_stream(self, start: SyncStart) -> SourceStream:
        self._replication_id = start.replication_id
        if self.stream is not None and not start.full:
            self.stream.resume()
            return self.stream
        if self.stream is not None:
            # Batches from the old link may still be queued. The resync count distinguishes those batches from
            # the new snapshot.
            self.resyncs += 1
            self.applied_offset, self.snapshot_applied, self.keys = -1, False, 0
            self._notify_progress()
        self.stream = SourceStream(start)
        return self.stream

    async def _reconnect(self, reason: str, failures: int) -> tuple[LinkStream, SyncStart]:
        backoff = ExponentialBackoff(RETRY_DELAY_INITIAL_S, RETRY_DELAY_MAX_S)
        hint = "if its replica output buffer overflowed, raise its client-output-buffer-limit replica"
        while failures < FAILURES_MAX:
            await trio.sleep(backoff.next_delay())
            try:
                return await self._connect()
            except SourceError as exc:
                reason, hint = describe_error(exc.__cause__ or exc), "check that it is running"
            failures += 1
        raise SourceError(f"cannot reconnect to {self._name}: {reason}; {hint}, then run the import again")

    async def _read_link(
        self,
        stream: SourceStream,
        connection: LinkStream,
        data: bytes,
        sender: trio.MemorySendChannel[Batch],
    ) -> str:
        """Read until the link is lost, and return the reason."""
        size_bytes = 0
        while True:
            if data:
                size_bytes += len(data)
                was_done = stream.snapshot_done
                items = stream.feed(data)
                if stream.snapshot_done and not was_done:
                    for warning in stream.warnings:
                        self.report(f"warning: {self._name}: {warning}")
                # Send even an empty batch: it carries the offset and marks the end of the snapshot.
                if stream.snapshot_done or items:
                    done = stream.snapshot_done
                    await sender.send(
                        Batch(items, done, stream.offset if done else -1, self.resyncs, size_bytes)
                    )
                    size_bytes = 0 if items else size_bytes
            # A connection reset would restart the snapshot, which is slower than waiting for TCP's backoff.
            receive = connection.receive_unless_stalled if stream.snapshot_done else connection.receive_some
            try:
                with trio.fail_after(READ_TIMEOUT_S):
                    data = bytes(await receive(RECEIVE_BYTES))
            except (trio.BrokenResourceError, trio.TooSlowError) as exc:
                return describe_error(exc)
            if not data:
                return "the source closed the connection"

    async def _send_acks(self, connection: LinkStream) -> None:
        """Periodically send a keepalive or, after the snapshot, REPLCONF ACK with the applied offset."""
        try:
            while True:
                await connection.send_all(self._heartbeat_message())
                await trio.sleep(ACK_INTERVAL_S)
        except trio.BrokenResourceError:
            # The reading task detects and reports the broken link.
            return

    def _heartbeat_message(self) -> bytes:
        assert self.stream is not None
        if not self.stream.snapshot_done:
            return b"\n"
        offset = b"%d" % max(self.applied_offset, 0)
        return b"*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$%d\r\n%s\r\n" % (len(offset), offset)


def _merge_queued(batch: Batch, receiver: trio.MemoryReceiveChannel[Batch]) -> Batch:
    """Merge the batches that are already queued, to avoid one round trip per small batch."""
    while receiver.statistics().current_buffer_used:
        if len(batch.items) >= BATCH_ITEMS_MAX or batch.size_bytes >= BATCH_BYTES_MAX:
            break
        batch = batch.merged_with(receiver.receive_nowait())
    return batch


def _is_change(item: KeyRecord | StreamCommand) -> bool:
    return isinstance(item, StreamCommand) and item.args[0].upper() not in (b"PING", b"REPLCONF", b"SELECT")
