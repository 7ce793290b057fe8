"""Runs the workloads of one event in threads, and tracks their progress and violations."""

import random
import threading
import time
import traceback
import uuid
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import attrs

from pycluster.chaos.matrix.cells import Cell, Result, Status
from pycluster.chaos.matrix.deployments import Deployment
from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.workloads.base import EXPLICIT_ERRORS, Circumstances, Crash, Workload
from pycluster.client.errors import ProtocolError, UnexpectedReplyError, UsageError
from pycluster.runtime.polling import poll

PROGRESS_TIMEOUT_S = 60.0
RETRY_INTERVAL_S = 0.2
STEP_INTERVAL_S, BACKOFF_FACTOR, BACKOFF_MAX_S = 0.002, 4, 0.1

_ADMISSION_LOCK = threading.Lock()
_FIRST_ATTEMPTS = threading.Semaphore(12)
"""Limits the concurrent preparations and final checks, which open most of the connections."""


def _wait_for_admission() -> None:
    """Admit one step at a time, and back off in proportion to this thread's wait for the GIL and a CPU.

    All cells share one interpreter, and TLS releases the GIL several times per request. Without backpressure,
    the runner's own checks take minutes, and clients time out and add handshakes to the overload.
    """
    with _ADMISSION_LOCK:
        due = time.monotonic() + STEP_INTERVAL_S
        time.sleep(STEP_INTERVAL_S)
        time.sleep(min(BACKOFF_FACTOR * max(time.monotonic() - due, 0), BACKOFF_MAX_S))


@attrs.define
class _Loop:
    """The progress of one thread. ``lock`` is held while it runs a step."""

    lock: threading.Lock = attrs.field(factory=threading.Lock)
    wake: threading.Event = attrs.field(factory=threading.Event)
    """Ends the pause between two steps early."""
    steps: int = 0
    errors: int = 0
    succeeded_since: float = 0.0
    """The start time of the last successful step."""


class CellRun:
    """The workload of one cell. The cell's first verdict is final, and stops the workload's threads."""

    def __init__(self, cell: Cell, kind: type[Workload], deployment: Deployment, seed: int) -> None:
        self.cell = cell
        self.loops: list[_Loop] = []
        self.workload: Workload | None = None
        self.last_error = "a step did not return"
        self.is_yielding = False
        self._kind, self._deployment, self._rng = kind, deployment, random.Random(f"{seed} {cell}")
        self._verdict: tuple[Status, str] | None = None
        self._threads: list[threading.Thread] = []
        self._stop, self._abort = threading.Event(), threading.Event()

    @property
    def is_decided(self) -> bool:
        """Whether the cell has a verdict."""
        return self._verdict is not None

    @property
    def result(self) -> Result:
        """The cell's verdict. A cell that was not verified is inconclusive."""
        status, reason = self._verdict or (Status.INCONCLUSIVE, "the final state was not checked")
        return Result(
            status, reason, sum(each.steps for each in self.loops), sum(each.errors for each in self.loops)
        )

    def decide(self, status: Status, reason: str = "") -> None:
        """Record a verdict, unless the cell has one."""
        self._verdict = self._verdict or (status, reason)
        self._stop.set()

    def start(self, may_run: threading.Event) -> None:
        """Prepare the workload, and start its threads, which take steps while ``may_run`` is set."""
        if not self._retry(self._prepare) or self.workload is None:
            self.decide(Status.INCONCLUSIVE, f"the workload could not start: {self.last_error}")
            return
        for step in self.workload.loops():
            self.loops.append(loop := _Loop())
            thread = threading.Thread(target=self._repeat, args=(step, loop, may_run), daemon=True)
            self._threads.append(thread)
            thread.start()

    def wake(self) -> None:
        """Make every thread take its next step now."""
        for loop in self.loops:
            loop.wake.set()

    def verify(self, circumstances: Circumstances) -> None:
        """Stop the threads, and check the final state."""
        self._stop.set()
        self.wake()
        for thread in self._threads:
            thread.join(PROGRESS_TIMEOUT_S)
            if thread.is_alive():
                self.decide(Status.VIOLATED, f"a call did not return within {PROGRESS_TIMEOUT_S:.0f} s")
        if self.workload is not None and self._retry(partial(self.workload.verify, circumstances)):
            self.decide(Status.PASSED)
        self.decide(Status.VIOLATED, f"no recovery: the final check keeps failing with {self.last_error}")

    def close(self) -> None:
        """Stop the threads without waiting for them, and close the clients."""
        self._stop.set()
        self._abort.set()
        if self.workload is not None:
            self.workload.resources.close()

    def _prepare(self) -> None:
        if self.workload is not None:
            self.workload.resources.close()
        name = f"{self.cell.workload}-{uuid.uuid4().hex[:8]}"
        self.workload = self._kind(self._deployment, self.cell.port, name, self._rng)
        self.workload.prepare()

    def _repeat(self, step: Callable[[], None], loop: _Loop, may_run: threading.Event) -> None:
        while not self._stop.is_set():
            if may_run.is_set() and not self.is_yielding:
                _wait_for_admission()
            with loop.lock:
                begin = time.monotonic()
                is_due = may_run.is_set() and not self.is_yielding and not self._stop.is_set()
                if is_due and self._attempt(step):
                    loop.steps, loop.succeeded_since = loop.steps + 1, begin
                elif is_due and may_run.is_set():
                    loop.errors += 1
            loop.wake.wait(self._rng.uniform(0.5, 1.5) * self._kind.pause_s)
            loop.wake.clear()

    def _retry(self, action: Callable[[], None]) -> bool:
        with _FIRST_ATTEMPTS:
            if not (self.is_decided or self._abort.is_set()) and self._attempt(action):
                return True
        for _ in poll(PROGRESS_TIMEOUT_S, RETRY_INTERVAL_S):
            if self.is_decided or self._abort.is_set():
                break
            _wait_for_admission()
            if self._attempt(action):
                return True
        return False

    def _attempt(self, action: Callable[[], None]) -> bool:
        """Return whether ``action`` succeeds. Any failure but an explicit error is a violation."""
        try:
            action()
        except ViolationError as exc:
            self.decide(Status.VIOLATED, str(exc))
        except (UsageError, ProtocolError, UnexpectedReplyError) as exc:
            self.decide(Status.VIOLATED, f"unexpected {exc!r}")
        except EXPLICIT_ERRORS as exc:
            self.last_error = f"{type(exc).__name__}: {exc}"
        except Exception as exc:
            place = traceback.extract_tb(exc.__traceback__)[-1]
            self.decide(Status.VIOLATED, f"unexpected {exc!r} at {place.filename}:{place.lineno}")
        else:
            return True
        return False


class Load:
    """The cells of one event."""

    def __init__(self, runs: Sequence[CellRun]) -> None:
        self.runs = runs
        self.memory_peak: float | None = None
        self._may_run = threading.Event()

    @property
    def results(self) -> dict[Cell, Result]:
        """The result of each cell."""
        return {run.cell: attrs.evolve(run.result, memory_peak=self.memory_peak) for run in self.runs}

    def start(self) -> None:
        """Prepare all workloads, and wait until each has made progress."""
        self._for_each(lambda run: run.start(self._may_run))
        self._may_run.set()
        self.require_progress(Status.INCONCLUSIVE, "no progress before the event")

    def require_progress(self, status: Status, reason: str) -> None:
        """Wait until each thread has completed a new step. Cells without progress get the given verdict."""
        begin = time.monotonic()
        stalled = list(self.runs)
        for run in stalled:
            run.wake()
        for _ in poll(PROGRESS_TIMEOUT_S):
            stalled = [
                run
                for run in stalled
                if not run.is_decided and any(loop.succeeded_since < begin for loop in run.loops)
            ]
            if not stalled:
                break
            for run in self.runs:
                run.is_yielding = run not in stalled
        for run in self.runs:
            run.is_yielding = False
        for run in stalled:
            run.decide(status, f"{reason} within {PROGRESS_TIMEOUT_S:.0f} s: {run.last_error}")

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Wait for the running steps to finish, and pause all workloads during the block."""
        self._may_run.clear()
        try:
            for run in self.runs:
                for loop in run.loops:
                    if not loop.lock.acquire(timeout=PROGRESS_TIMEOUT_S):
                        run.decide(
                            Status.VIOLATED, f"a call did not return within {PROGRESS_TIMEOUT_S:.0f} s"
                        )
                    else:
                        loop.lock.release()
            yield
        finally:
            self._may_run.set()

    def handle_restore(self) -> None:
        """Notify the paused workloads that their keys are being replaced with a copy."""
        for run in self.runs:
            if run.workload is not None and not run.is_decided:
                run.workload.handle_restore()

    def handle_crash(self, crash: Crash) -> None:
        """Notify the workloads of a crash that may have undone recent writes."""
        for run in self.runs:
            if run.workload is not None:
                run.workload.handle_crash(crash)

    def verify(self, circumstances: Circumstances) -> None:
        """Stop all workloads, and check their final states."""
        self._may_run.clear()
        self._for_each(lambda run: run.verify(circumstances))

    def decide(self, status: Status, reason: str) -> None:
        """Give a verdict to all cells that have none."""
        for run in self.runs:
            run.decide(status, reason)

    def close(self) -> None:
        """Stop all workloads."""
        for run in self.runs:
            run.close()

    def _for_each(self, action: Callable[[CellRun], None]) -> None:
        # An interrupt must not wait for the retries, which end only when the load is closed.
        threads = ThreadPoolExecutor(len(self.runs))
        try:
            # The last workloads start child processes, which takes the longest.
            list(threads.map(action, reversed(self.runs)))
        finally:
            threads.shutdown(wait=False)
