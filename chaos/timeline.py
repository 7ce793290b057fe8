"""The timeline of a run: injected faults and recoveries."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator

import attrs

RECOVERY_TIMEOUT_S = 120.0
POLL_INTERVAL_S = 0.05


@attrs.frozen
class Event:
    """A timestamped event."""

    at: float
    text: str
    is_fault: bool = True


class RecoveryTimeoutError(Exception):
    """The cluster did not recover in time. The message lists the remaining problems."""


class FaultInjector(ABC):
    """Base class of fault injectors, which also records the events of a run.

    Args:
        on_event: Called with each event.
    """

    def __init__(self, on_event: Callable[[Event], None]) -> None:
        self._on_event = on_event
        self.events: list[Event] = []

    @abstractmethod
    def inject(self, name: str) -> None:
        """Inject the named fault and record it."""

    @abstractmethod
    def health_problems(self) -> str:
        """Describe why the cluster is not healthy, or return an empty string if it is."""

    def record(self, text: str, *, at: float | None = None, is_fault: bool = True) -> None:
        """Record an event at time ``at``, which defaults to now."""
        event = Event(time.monotonic() if at is None else at, text, is_fault=is_fault)
        self.events.append(event)
        self._on_event(event)

    def wait_until_healthy(self) -> float:
        """Wait until every node serves and every replica is in sync, and return the seconds that took.

        Raises:
            RecoveryTimeoutError: Recovery took longer than two minutes.
        """
        begin = time.monotonic()
        problems = ""
        for now in poll_until_timeout(RECOVERY_TIMEOUT_S):
            problems = self.health_problems()
            if not problems:
                self.record("healthy again", is_fault=False)
                return now - begin
        raise RecoveryTimeoutError(f"the cluster is not healthy after {RECOVERY_TIMEOUT_S:.0f} s: {problems}")


def poll_until_timeout(timeout_s: float) -> Iterator[float]:
    """Yield the current time at every poll interval until ``timeout_s`` has elapsed."""
    end = time.monotonic() + timeout_s
    while (now := time.monotonic()) < end:
        yield now
        time.sleep(POLL_INTERVAL_S)
