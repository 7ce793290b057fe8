"""Runs a slot migration through the bus, reports its progress, and supports cancellation between batches."""

import math
import signal
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import zip_longest
from pathlib import Path

import attrs
import trio

from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.failures import (
    NO_COORDINATOR_FAILURES,
    classify_failure,
    is_target_out_of_memory,
)
from pycluster.cluster.messages.local import MessageError, decode, encode
from pycluster.cluster.messages.requests import (
    CancelTransfer,
    RequestDone,
    TransferProgress,
    TransferSlots,
    TransferState,
)
from pycluster.cluster.slots import compress_to_ranges
from pycluster.cluster.view import ShardId
from pycluster.runtime.frames import FrameError, FrameStream
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.progress import Progress

BATCH_SLOTS = 1_024
"""Slots per batch. Batching lets the source free memory as it goes, and completed batches survive a
cancellation.
"""
ATTEMPTS_MAX = 20
RETRY_DELAY_S = 0.5
ELECTION_WAIT_S = 20.0
"""The longest time for which an interrupted migration waits for the next coordinator."""
REQUEST_ID = 1
"""The request id. Each connection carries only one request."""


@attrs.frozen
class MigrationResult:
    """The result of a migration. `problem` is empty if it completed or the user cancelled it.

    `full_targets` are the shards that ran out of memory. `is_count_exact` is false if the coordinator was
    lost after its last report, so that more slots than `moved_count` may have moved.
    """

    moved_count: int
    total_count: int
    problem: str = ""
    is_cancelled: bool = False
    full_targets: frozenset[ShardId] = frozenset()
    is_count_exact: bool = True


def split_into_batches(transfers: Sequence[Transfer]) -> tuple[Transfer, ...]:
    """Split transfers into batches, interleaved round-robin."""
    pieces = (tuple(_batches(transfer)) for transfer in transfers)
    return tuple(piece for each in zip_longest(*pieces) for piece in each if piece is not None)


def migrate(
    socket: Path, transfers: Sequence[Transfer], progress: Progress, names: Mapping[ShardId, str]
) -> MigrationResult:
    """Migrate slots. Blocks. Ctrl-C cancels after the batch that is being committed; a second Ctrl-C aborts
    immediately.

    Args:
        socket: The path of the bus socket.
        transfers: The plan.
        progress: Receives progress updates.
        names: The display names of the shards.

    Raises:
        SupervisorError: the bus does not respond.
        KeyboardInterrupt: a second signal arrived.
    """
    return trio.run(_MigrationRequest(split_into_batches(transfers), progress, names).run, socket)


class _MigrationRequest:
    """The client side of one migration request to the bus."""

    def __init__(
        self, transfers: Sequence[Transfer], progress: Progress, names: Mapping[ShardId, str]
    ) -> None:
        self._transfers = tuple(transfers)
        self._progress = progress
        self._names = names
        self._states: tuple[TransferState, ...] = ()
        self._has_stale_states = self._lacks_coordinator = False
        self._frames: FrameStream | None = None
        self._is_cancelled = self._is_aborted = False
        self._problem = self._connection_error = ""
        self._resume_deadline_s = -math.inf

    async def run(self, socket: Path) -> MigrationResult:
        """Run the request to completion, even across bus restarts and changes of the coordinator."""
        with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
            async with trio.open_nursery() as tasks:
                tasks.start_soon(self._handle_signals, signals, tasks.cancel_scope)
                await self._request_with_retries(socket)
                tasks.cancel_scope.cancel()
        if self._is_aborted:
            raise KeyboardInterrupt
        if self._connection_error:
            raise SupervisorError(
                "lost the connection to the bus, so the remaining slots were not moved: "
                f"{self._connection_error}"
            )
        outcomes = list(zip(self._transfers, self._states, strict=False))
        moved = sum(transfer.slot_count for transfer, state in outcomes if state.has_moved)
        full = frozenset(
            transfer.target for transfer, state in outcomes if is_target_out_of_memory(state.problem)
        )
        total = sum(transfer.slot_count for transfer in self._transfers)
        problem = "" if self._is_cancelled else self._problem
        return MigrationResult(moved, total, problem, self._is_cancelled, full, not self._has_stale_states)

    async def _handle_signals(self, signals: AsyncIterator[int], work: trio.CancelScope) -> None:
        """Cancel the migration on the first signal. Abort on the second signal, or if the bus is not
        connected.
        """
        async for _signum in signals:
            self._is_aborted, self._is_cancelled = self._is_cancelled, True
            if self._is_aborted or self._frames is None:
                work.cancel()
            else:
                # The bus may have just closed the connection.
                with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
                    await self._frames.send(encode(CancelTransfer(request_id=REQUEST_ID)))

    async def _request_with_retries(self, socket: Path) -> None:
        """Send the request, and resend it after an interruption until the bus reports the outcome."""
        for _ in range(ATTEMPTS_MAX):
            await self._request_once(socket)
            if self._states and (self._connection_error or self._lacks_coordinator):
                self._has_stale_states = True
            if self._is_cancelled or not (self._connection_error or self._awaits_coordinator()):
                return
            # The supervisor restarts the bus, and the voters elect a coordinator. The request is idempotent,
            # so it is safe to resend.
            await trio.sleep(RETRY_DELAY_S)

    def _awaits_coordinator(self) -> bool:
        """Whether a migration that had started has recently lost its coordinator."""
        is_recent = trio.current_time() < self._resume_deadline_s
        return is_recent and self._lacks_coordinator

    async def _request_once(self, socket: Path) -> None:
        """Send the request over a new connection and process the replies."""
        try:
            async with FrameStream(await trio.open_unix_socket(socket)) as frames:
                await frames.send(encode(TransferSlots(request_id=REQUEST_ID, transfers=self._transfers)))
                self._connection_error, self._frames = "", frames
                await self._receive_updates(frames)
        except (OSError, trio.BrokenResourceError) as exc:
            self._connection_error = str(exc)
        finally:
            self._frames = None

    async def _receive_updates(self, frames: FrameStream) -> None:
        """Process messages from the bus until the request ends or the connection is lost."""
        try:
            while (frame := await frames.receive()) is not None:
                match decode(frame):
                    case TransferProgress(states=states):
                        self._states, self._has_stale_states = states, False
                        self._resume_deadline_s = trio.current_time() + ELECTION_WAIT_S
                        self._show_progress()
                    case RequestDone(problem=problem):
                        self._problem = problem
                        self._lacks_coordinator = classify_failure(problem) in NO_COORDINATOR_FAILURES
                        return
            self._connection_error = "the bus closed the connection"
        except (trio.BrokenResourceError, FrameError, MessageError) as exc:
            self._connection_error = str(exc)

    def _show_progress(self) -> None:
        total = sum(transfer.slot_count for transfer in self._transfers)
        done, in_flight = 0.0, []
        for transfer, state in zip(self._transfers, self._states, strict=True):
            if state.problem:
                continue
            fraction = min(state.keys_sent / state.keys_total, 1) if state.keys_total else 0
            done += transfer.slot_count * (1 if state.has_moved else fraction)
            if state.waits_for and not state.has_moved:
                in_flight.append(f"{self._names[transfer.target]} {state.waits_for}")
            elif state.keys_total and not state.has_moved:
                source, target = self._names[transfer.source], self._names[transfer.target]
                in_flight.append(f"{source} to {target}")
        self._progress.show(int(done), total, ", ".join(["slots", *dict.fromkeys(in_flight)]))


def _batches(transfer: Transfer) -> Iterator[Transfer]:
    slots = [slot for each in transfer.slots for slot in each]
    for start in range(0, len(slots), BATCH_SLOTS):
        yield attrs.evolve(transfer, slots=compress_to_ranges(slots[start : start + BATCH_SLOTS]))
