"""Driving a slot migration through the bus: completion, Ctrl-C and loss of the bus."""

import os
import signal
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.local import decode, encode
from pycluster.cluster.messages.requests import (
    CancelTransfer,
    RequestDone,
    TransferProgress,
    TransferSlots,
    TransferState,
)
from pycluster.cluster.slots import SlotRange
from pycluster.runtime.frames import FrameDecoder, encode_frame
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.progress import Progress
from pycluster.supervisor.slots import migration
from pycluster.supervisor.slots.migration import BATCH_SLOTS, MigrationResult, migrate, split_into_batches

A, B, C = (letter * 40 for letter in "abc")
NAMES = {A: "7000", B: "7001", C: "7002"}
TWO_PORTIONS = (Transfer(source=A, target=C, slots=(SlotRange(0, 2 * BATCH_SLOTS - 1),)),)


class Shown(Progress):
    """Records the progress lines."""

    def __init__(self) -> None:
        super().__init__("moving")
        self.lines: list[str] = []

    def show(self, done: int, total: int, text: str) -> None:
        self.lines.append(f"{done} of {total} {text}")


class Peer:
    """The bus side of the connection."""

    def __init__(self, server: socket.socket) -> None:
        self.connection, _ = server.accept()
        self._decoder = FrameDecoder()

    def hear(self) -> object:
        while (frame := self._decoder.next_frame()) is None:
            self._decoder.feed(self.connection.recv(65_536))
        return decode(frame)

    def say(self, *messages: object) -> None:
        self.connection.sendall(b"".join(encode_frame(encode(message)) for message in messages))


Talk = Callable[[Callable[[Peer], None]], Path]


@pytest.fixture
def bus(tmp_path: Path) -> Iterator[Talk]:
    """A function that runs a fake bus handler in a thread and returns the socket path."""
    path = tmp_path / "bus.sock"
    with socket.socket(socket.AF_UNIX) as server, ThreadPoolExecutor(1) as pool:
        server.bind(str(path))
        server.listen()
        talks = []

        def begin(talk: Callable[[Peer], None]) -> Path:
            talks.append(pool.submit(lambda: talk(Peer(server))))
            return path

        yield begin
        for talk in talks:
            talk.result(10)


def progress(*states: TransferState) -> TransferProgress:
    return TransferProgress(request_id=1, states=states)


def test_slots_move_in_batches_that_alternate_between_sources() -> None:
    more = Transfer(source=B, target=C, slots=(SlotRange(5_000, 5_001), SlotRange(6_000, 6_000)))
    pieces = split_into_batches((*TWO_PORTIONS, more))
    assert [(each.source, each.slot_count) for each in pieces] == [
        (A, BATCH_SLOTS),
        (B, 3),
        (A, BATCH_SLOTS),
    ]


def test_migration_progress_is_shown(bus: Talk) -> None:
    def talk(peer: Peer) -> None:
        request = peer.hear()
        assert isinstance(request, TransferSlots)
        assert request.transfers == split_into_batches(TWO_PORTIONS)
        moved, on_its_way = TransferState(has_moved=True), TransferState(keys_total=10, keys_sent=5)
        peer.say(progress(moved, on_its_way), progress(moved, moved), RequestDone(request_id=1))

    shown = Shown()
    assert migrate(bus(talk), TWO_PORTIONS, shown, NAMES) == MigrationResult(2 * BATCH_SLOTS, 2 * BATCH_SLOTS)
    assert shown.lines == [
        f"{BATCH_SLOTS * 3 // 2} of {2 * BATCH_SLOTS} slots, 7000 to 7002",
        f"{2 * BATCH_SLOTS} of {2 * BATCH_SLOTS} slots",
    ]


def test_ctrl_c_cancels_remaining_batches_and_waits_for_result(bus: Talk) -> None:
    def talk(peer: Peer) -> None:
        assert isinstance(peer.hear(), TransferSlots)
        os.kill(os.getpid(), signal.SIGINT)
        assert isinstance(peer.hear(), CancelTransfer)
        cancelled = TransferState(problem="it was cancelled")
        peer.say(progress(TransferState(has_moved=True), cancelled))
        peer.say(RequestDone(request_id=1, problem="it was cancelled"))

    outcome = migrate(bus(talk), TWO_PORTIONS, Shown(), NAMES)
    assert outcome == MigrationResult(BATCH_SLOTS, 2 * BATCH_SLOTS, is_cancelled=True)


def test_ctrl_c_interrupts_wait_for_bus(bus: Talk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration, "RETRY_DELAY_S", 600)

    def end(peer: Peer) -> None:
        peer.hear()
        peer.connection.close()
        os.kill(os.getpid(), signal.SIGINT)

    with pytest.raises(SupervisorError, match="remaining slots were not moved"):
        migrate(bus(end), TWO_PORTIONS, Shown(), NAMES)


def test_problem_reported_by_bus_is_returned(bus: Talk) -> None:
    def talk(peer: Peer) -> None:
        peer.hear()
        peer.say(RequestDone(request_id=1, problem="the primary of the target is down"))

    assert migrate(bus(talk), TWO_PORTIONS, Shown(), NAMES).problem == "the primary of the target is down"


def test_request_is_resent_after_bus_restart(bus: Talk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration, "RETRY_DELAY_S", 0)

    def end(peer: Peer) -> None:
        peer.hear()
        peer.connection.close()

    def answer(peer: Peer) -> None:
        request = peer.hear()
        assert isinstance(request, TransferSlots)
        peer.say(progress(*[TransferState(has_moved=True)] * 2), RequestDone(request_id=1))

    bus(end)
    assert migrate(bus(answer), TWO_PORTIONS, Shown(), NAMES) == MigrationResult(
        2 * BATCH_SLOTS, 2 * BATCH_SLOTS
    )


def test_migration_fails_if_bus_is_unreachable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration, "RETRY_DELAY_S", 0)
    with pytest.raises(SupervisorError, match="remaining slots were not moved"):
        migrate(tmp_path / "nobody.sock", TWO_PORTIONS, Shown(), NAMES)
