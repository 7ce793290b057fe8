"""The cells of the matrix and their results."""

import enum

import attrs

from pycluster.chaos.matrix.ports import Port


@attrs.frozen
class Cell:
    """One workload at one port during one event."""

    workload: str
    port: Port
    event: str

    def __str__(self) -> str:
        return f"{self.workload}/{self.port}/{self.event}"


class Status(enum.StrEnum):
    """The outcome of a cell."""

    PASSED = "passed"
    VIOLATED = "violated"
    INCONCLUSIVE = "inconclusive"
    """The workload made no progress before the event, or the event could not be carried out."""
    NOT_APPLICABLE = "not applicable"
    SKIPPED = "skipped"
    """This machine cannot run the cell."""


@attrs.frozen
class Result:
    """A cell's outcome, with the reason unless it passed, and its successful and failed steps.

    Attributes:
        memory_peak: The event's `PeakMemory.share`, if it was measured.
    """

    status: Status
    reason: str = ""
    steps: int = 0
    errors: int = 0
    memory_peak: float | None = None
