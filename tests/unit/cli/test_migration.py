"""Driving a slot migration through the bus: completion, Ctrl-C, and loss of the bus or the coordinator."""

import os
import signal
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pycluster.bus.runner.runner import NO_QUORUM_ERROR
from pycluster.cli.slots import migration
from pycluster.cli.slots.migration import BATCH_SLOTS, MigrationResult, migrate, split_into_batches
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.constants import (
    COORDINATOR_CHANGED_ERROR,
    COORDINATOR_CLOSED_ERROR,
    COORDINATOR_UNREACHABLE_ERROR,
)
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

A, B, C = (letter * 40 for letter in "abc")
NAMES = {A: "7000", B: "7001", C: "7002"}
TWO_BATCHES = (Transfer(source=A, target=C, slots=(SlotRange(0, 2 * BATCH_SLOTS - 1),)),)


class RecordedProgress(Progress):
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

    def receive(self) -> object:
        while (frame := self._decoder.next_frame()) is None:
            self._decoder.feed(self.connection.recv(65_536))
        return decode(frame)

    def send(self, *messages: object) -> None:
        self.connection.sendall(b"".join(encode_frame(encode(message)) for message in messages))


StartBus = Callable[[Callable[[Peer], None]], Path]


@pytest.fixture
def bus(tmp_path: Path) -> Iterator[StartBus]:
    """A function that runs a fake bus handler in a thread and returns the socket path."""
    path = tmp_path / "bus.sock"
    with socket.socket(socket.AF_UNIX) as server, ThreadPoolExecutor(1) as pool:
        server.bind(str(path))
        server.listen()
        futures = []

        def start(handler: Callable[[Peer], None]) -> Path:
            futures.append(pool.submit(lambda: handler(Peer(server))))
            return path

        yield start
        for handler in futures:
            handler.result(10)


def progress(*states: TransferState) -> TransferProgress:
    return TransferProgress(request_id=1, states=states)


def test_slots_move_in_batches_that_alternate_between_sources() -> None:
    more = Transfer(source=B, target=C, slots=(SlotRange(5_000, 5_001), SlotRange(6_000, 6_000)))
    batches = split_into_batches((*TWO_BATCHES, more))
    assert [(each.source, each.slot_count) for each in batches] == [
        (A, BATCH_SLOTS),
        (B, 3),
        (A, BATCH_SLOTS),
    ]


def test_migration_progress_is_shown(bus: StartBus) -> None:
    def handler(peer: Peer) -> None:
        request = peer.receive()
        assert isinstance(request, TransferSlots)
        assert request.transfers == split_into_batches(TWO_BATCHES)
        moved, in_progress = TransferState(has_moved=True), TransferState(keys_total=10, keys_sent=5)
        peer.send(progress(moved, in_progress), progress(moved, moved), RequestDone(request_id=1))

    recorded = RecordedProgress()
    assert migrate(bus(handler), TWO_BATCHES, recorded, NAMES) == MigrationResult(
        2 * BATCH_SLOTS, 2 * BATCH_SLOTS
    )
    assert recorded.lines == [
        f"{BATCH_SLOTS * 3 // 2} of {2 * BATCH_SLOTS} slots, 7000 to 7002",
        f"{2 * BATCH_SLOTS} of {2 * BATCH_SLOTS} slots",
    ]


def test_progress_does_not_count_a_failed_batch(bus: StartBus) -> None:
    failed = TransferState(keys_total=10, keys_sent=10, problem="OOM")
    recorded = RecordedProgress()
    migrate(bus(replying(TransferState(has_moved=True), failed, problem="OOM")), TWO_BATCHES, recorded, NAMES)
    assert recorded.lines == [f"{BATCH_SLOTS} of {2 * BATCH_SLOTS} slots"]


def test_count_is_a_lower_bound_after_a_cancellation_during_an_election(
    bus: StartBus, monkeypatch: pytest.MonkeyPatch
) -> None:
    def cancel_before_start(peer: Peer) -> None:
        peer.receive()
        os.kill(os.getpid(), signal.SIGINT)
        assert isinstance(peer.receive(), CancelTransfer)
        peer.send(RequestDone(request_id=1, problem="it was cancelled"))

    monkeypatch.setattr(migration, "RETRY_DELAY_S", 0)
    bus(replying(TransferState(), TransferState(), problem=COORDINATOR_CLOSED_ERROR))
    outcome = migrate(bus(cancel_before_start), TWO_BATCHES, RecordedProgress(), NAMES)
    assert outcome == MigrationResult(0, 2 * BATCH_SLOTS, is_cancelled=True, is_count_exact=False)


def test_ctrl_c_cancels_remaining_batches_and_waits_for_result(bus: StartBus) -> None:
    def handler(peer: Peer) -> None:
        assert isinstance(peer.receive(), TransferSlots)
        os.kill(os.getpid(), signal.SIGINT)
        assert isinstance(peer.receive(), CancelTransfer)
        cancelled = TransferState(problem="it was cancelled")
        peer.send(progress(TransferState(has_moved=True), cancelled))
        peer.send(RequestDone(request_id=1, problem="it was cancelled"))

    outcome = migrate(bus(handler), TWO_BATCHES, RecordedProgress(), NAMES)
    assert outcome == MigrationResult(BATCH_SLOTS, 2 * BATCH_SLOTS, is_cancelled=True)


def test_ctrl_c_interrupts_wait_for_bus(bus: StartBus, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration, "RETRY_DELAY_S", 600)

    def disconnect(peer: Peer) -> None:
        peer.receive()
        peer.connection.close()
        os.kill(os.getpid(), signal.SIGINT)

    with pytest.raises(SupervisorError, match="remaining slots were not moved"):
        migrate(bus(disconnect), TWO_BATCHES, RecordedProgress(), NAMES)


def test_problem_reported_by_bus_is_returned(bus: StartBus) -> None:
    def handler(peer: Peer) -> None:
        peer.receive()
        peer.send(RequestDone(request_id=1, problem="the primary of the target is down"))

    assert (
        migrate(bus(handler), TWO_BATCHES, RecordedProgress(), NAMES).problem
        == "the primary of the target is down"
    )


def test_request_is_resent_after_bus_restart(bus: StartBus, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration, "RETRY_DELAY_S", 0)

    def disconnect(peer: Peer) -> None:
        peer.receive()
        peer.connection.close()

    def complete(peer: Peer) -> None:
        request = peer.receive()
        assert isinstance(request, TransferSlots)
        peer.send(progress(*[TransferState(has_moved=True)] * 2), RequestDone(request_id=1))

    bus(disconnect)
    assert migrate(bus(complete), TWO_BATCHES, RecordedProgress(), NAMES) == MigrationResult(
        2 * BATCH_SLOTS, 2 * BATCH_SLOTS
    )


def replying(*states: TransferState, problem: str = "") -> Callable[[Peer], None]:
    """Return a bus handler that reports `states`, if there are any, and then ends the request."""

    def handler(peer: Peer) -> None:
        assert peer.receive() == TransferSlots(request_id=1, transfers=split_into_batches(TWO_BATCHES))
        peer.send(*([progress(*states)] if states else []), RequestDone(request_id=1, problem=problem))

    return handler


@pytest.mark.parametrize(
    "problem",
    [COORDINATOR_CHANGED_ERROR, COORDINATOR_CLOSED_ERROR, f"{COORDINATOR_UNREACHABLE_ERROR}: reset"],
)
def test_migration_continues_with_the_next_coordinator(
    bus: StartBus, monkeypatch: pytest.MonkeyPatch, problem: str
) -> None:
    monkeypatch.setattr(migration, "RETRY_DELAY_S", 0)
    moved = TransferState(has_moved=True)
    bus(replying(moved, TransferState(), problem=problem))
    bus(replying(problem=NO_QUORUM_ERROR))
    outcome = migrate(bus(replying(moved, moved)), TWO_BATCHES, RecordedProgress(), NAMES)
    assert outcome == MigrationResult(2 * BATCH_SLOTS, 2 * BATCH_SLOTS)


def test_migration_reports_the_moved_slots_if_no_coordinator_is_elected(
    bus: StartBus, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(migration, "RETRY_DELAY_S", 0)
    monkeypatch.setattr(migration, "ATTEMPTS_MAX", 2)
    bus(replying(TransferState(has_moved=True), TransferState(), problem=COORDINATOR_CHANGED_ERROR))
    outcome = migrate(bus(replying(problem=NO_QUORUM_ERROR)), TWO_BATCHES, RecordedProgress(), NAMES)
    assert outcome == MigrationResult(BATCH_SLOTS, 2 * BATCH_SLOTS, NO_QUORUM_ERROR, is_count_exact=False)


@pytest.mark.parametrize("states", [(), (TransferState(),) * 2], ids=["not started", "wait is over"])
def test_migration_does_not_wait_for_a_coordinator(
    bus: StartBus, monkeypatch: pytest.MonkeyPatch, states: tuple[TransferState, ...]
) -> None:
    if states:
        monkeypatch.setattr(migration, "ELECTION_WAIT_S", 0)
    path = bus(replying(*states, problem=NO_QUORUM_ERROR))
    assert migrate(path, TWO_BATCHES, RecordedProgress(), NAMES).problem == NO_QUORUM_ERROR


def test_migration_fails_if_bus_is_unreachable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration, "RETRY_DELAY_S", 0)
    with pytest.raises(SupervisorError, match="remaining slots were not moved"):
        migrate(tmp_path / "nobody.sock", TWO_BATCHES, RecordedProgress(), NAMES)
