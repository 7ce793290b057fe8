"""Replicating from one source over a real socket: read-ahead does not count as applied, and lost links
reconnect.
"""

from functools import partial

import pytest
import trio
import trio.testing
from support.waiting import WAIT_TIMEOUT_S
from unit.transfer.test_stream import EOF_MARK, ID, SET, SNAPSHOT

from pycluster.client import Address
from pycluster.transfer import source as source_module
from pycluster.transfer.errors import SourceError
from pycluster.transfer.source import Batch, Source

HOST = "127.0.0.1"


async def test_snapshot_counts_as_applied_only_after_target_has_it(
    nursery: trio.Nursery,
) -> None:
    resume = trio.Event()

    async def serve(stream: trio.SocketStream) -> None:
        received = b""
        while b"PSYNC" not in received:
            received += await stream.receive_some()
            await stream.send_all(b"" if b"PSYNC" in received else b"+OK\r\n" * received.count(b"*"))
            received = received if b"PSYNC" in received else b""
        # PSYNC is never pipelined. Send the first key now and the rest of the snapshot later.
        await stream.send_all(
            b"+FULLRESYNC " + ID.encode() + b" 100\r\n$EOF:" + EOF_MARK + b"\r\n" + SNAPSHOT[:-9]
        )
        await resume.wait()
        await stream.send_all(SNAPSHOT[-9:] + EOF_MARK + SET)
        await trio.sleep_forever()

    listeners = await nursery.start(partial(trio.serve_tcp, serve, 0, host=HOST))
    source = Source(Address(HOST, listeners[0].socket.getsockname()[1]))
    batches: list[Batch] = []

    async def apply_batch(batch: Batch) -> None:
        if not batches:
            # The rest is read while the target is still applying the first key.
            resume.set()
            while source.stream is None or not source.stream.snapshot_done:
                await trio.lowlevel.checkpoint()
        batches.append(batch)
        assert not source.snapshot_applied or len(batches) > 1
        assert source.applied_offset < 0 or len(batches) > 1

    with trio.fail_after(WAIT_TIMEOUT_S):
        nursery.start_soon(source.run, apply_batch)
        await source.wait_snapshot_applied()
        assert len(batches) >= 2
        await source.wait_applied(100 + len(SET))
    assert (source.keys, source.changes) == (1, 1)
    nursery.cancel_scope.cancel()


async def test_source_reconnects_as_long_as_it_makes_progress(
    nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(source_module, "RETRY_DELAY_INITIAL_S", 0.001)
    monkeypatch.setattr(source_module, "RETRY_DELAY_MAX_S", 0.001)
    full = b"+FULLRESYNC " + ID.encode() + b" 100\r\n$EOF:" + EOF_MARK + b"\r\n" + SNAPSHOT + EOF_MARK
    # The second connection delivers one complete and one partial command; the third is a full resync.
    replies = [full + SET, b"+CONTINUE\r\n" + SET + SET[:9], full]
    requested_offsets: list[bytes] = []

    async def serve(stream: trio.SocketStream) -> None:
        received = b""
        while b"PSYNC" not in received:
            received = await stream.receive_some()
            await stream.send_all(b"" if b"PSYNC" in received else b"+OK\r\n" * received.count(b"*"))
        requested_offsets.append(received.split(b"\r\n")[-2])
        if replies:
            await stream.send_all(replies.pop(0))
        await stream.aclose()

    listeners = await nursery.start(partial(trio.serve_tcp, serve, 0, host=HOST))
    source = Source(Address(HOST, listeners[0].socket.getsockname()[1]))
    offsets: list[int] = []

    async def apply_batch(batch: Batch) -> None:
        offsets.append(batch.offset)

    with (
        trio.fail_after(WAIT_TIMEOUT_S),
        pytest.RaisesGroup(pytest.RaisesExc(SourceError, match="cannot reconnect")),
    ):
        await source.run(apply_batch)
    after = 100 + len(SET)
    assert requested_offsets[:4] == [b"-1", b"%d" % (after + 1), b"%d" % (after + len(SET) + 1), b"101"]
    assert source.resyncs == 1
    assert max(offsets) == after + len(SET)
    nursery.cancel_scope.cancel()


async def test_source_lost_mid_snapshot_raises_with_cause(
    nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(source_module, "RETRY_DELAY_MAX_S", 0.001)
    (listener,) = await trio.open_tcp_listeners(0, host=HOST)
    source = Source(Address(HOST, listener.socket.getsockname()[1]))

    async def serve_once() -> None:
        async with await listener.accept() as stream:
            await listener.aclose()
            received = b""
            while b"PSYNC" not in received:
                received = await stream.receive_some()
                await stream.send_all(b"" if b"PSYNC" in received else b"+OK\r\n" * received.count(b"*"))
            await stream.send_all(
                b"+FULLRESYNC " + ID.encode() + b" 100\r\n$EOF:" + EOF_MARK + b"\r\n" + SNAPSHOT[:-9]
            )

    async def apply_batch(batch: Batch) -> None:
        pass

    nursery.start_soon(serve_once)
    message = "cannot reconnect to .*: Connection refused; check that it .*, then run the import again"
    with trio.fail_after(WAIT_TIMEOUT_S), pytest.RaisesGroup(pytest.RaisesExc(SourceError, match=message)):
        await source.run(apply_batch)


async def test_newline_keepalives_prevent_timeout_while_source_saves(
    nursery: trio.Nursery, mock_clock: trio.testing.MockClock
) -> None:
    """Keepalives arrive both before the PSYNC reply and before the snapshot."""

    async def save(stream: trio.SocketStream) -> None:
        for _ in range(3):
            await trio.testing.wait_all_tasks_blocked(0.01)
            mock_clock.jump(0.7 * source_module.READ_TIMEOUT_S)
            await stream.send_all(b"\n")

    async def serve(stream: trio.SocketStream) -> None:
        received = b""
        while b"PSYNC" not in received:
            received = await stream.receive_some()
            await stream.send_all(b"" if b"PSYNC" in received else b"+OK\r\n" * received.count(b"*"))
        await save(stream)
        await stream.send_all(b"+FULLRESYNC " + ID.encode() + b" 100\r\n")
        await save(stream)
        await stream.send_all(b"$EOF:" + EOF_MARK + b"\r\n" + SNAPSHOT + EOF_MARK)
        await trio.sleep_forever()

    listeners = await nursery.start(partial(trio.serve_tcp, serve, 0, host=HOST))
    source = Source(Address(HOST, listeners[0].socket.getsockname()[1]))

    async def apply_batch(batch: Batch) -> None:
        pass

    nursery.start_soon(source.run, apply_batch)
    await source.wait_snapshot_applied()
    assert (source.keys, source.resyncs) == (1, 0)
    nursery.cancel_scope.cancel()
