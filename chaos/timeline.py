"""The timeline of a run: injected faults and recoveries."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable

import attrs

from pycluster.runtime.polling import poll

RECOVERY_TIMEOUT_S = 120.0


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

    def wait_until_healthy(self) -> None:
        """Wait until every node serves and every replica is in sync.

        Raises:
            RecoveryTimeoutError: Recovery took longer than two minutes.
        """
        wait_for_health(self.health_problems, RECOVERY_TIMEOUT_S, RecoveryTimeoutError)
        self.record("healthy again", is_fault=False)


def wait_for_health(health_problems: Callable[[], str], timeout_s: float, error: type[Exception]) -> None:
    """Poll until ``health_problems`` returns an empty string. Raises ``error`` after ``timeout_s``."""
    for _ in poll(timeout_s):
        if not (problems := health_problems()):
            return
    raise error(f"the cluster is not healthy after {timeout_s:.0f} s: {problems}")
