"""Chooses the cells to run."""

import random
from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase
from typing import Self

import attrs

from pycluster.chaos.matrix.cells import Cell
from pycluster.chaos.matrix.events import EVENTS
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.workloads import WORKLOADS
from pycluster.supervisor.errors import InputError


@attrs.frozen
class Selection:
    """A part of the matrix, in the order of the registries."""

    workloads: Sequence[str]
    ports: Sequence[Port]
    events: Sequence[str]

    @classmethod
    def parse(cls, workloads: str, ports: str, events: str) -> Self:
        """Parse comma-separated glob patterns; an empty list selects all. Raises `InputError`."""
        return cls(
            _match("workload", workloads, WORKLOADS),
            [Port(each) for each in _match("port", ports, Port)],
            _match("event", events, EVENTS),
        )

    @classmethod
    def parse_cell(cls, cell: str) -> Self:
        """Parse the name of a cell. Raises `InputError`."""
        if len(parts := cell.split("/")) != 3:
            raise InputError(f"a cell is WORKLOAD/PORT/EVENT, such as queues/proxy/restart-proxy, not {cell}")
        return cls.parse(*parts)

    def sample(self, count: int, seed: int) -> Self:
        """Keep at most ``count`` random events. The cells of an event run concurrently, so all are kept."""
        chosen = random.Random(seed).sample(self.events, min(count, len(self.events)))
        return attrs.evolve(self, events=[each for each in self.events if each in chosen])

    def cells(self, event: str) -> list[Cell]:
        """Return the selected cells of an event, including those that are not applicable."""
        return [Cell(workload, port, event) for workload in self.workloads for port in self.ports]


def _match(what: str, text: str, known: Iterable[str]) -> list[str]:
    names = list(known)
    patterns = [each.strip() for each in text.split(",") if each.strip()] or ["*"]
    for pattern in patterns:
        if not any(fnmatchcase(name, pattern) for name in names):
            raise InputError(f"unknown {what} {pattern}; choose from {', '.join(names)}")
    return [name for name in names if any(fnmatchcase(name, pattern) for pattern in patterns)]
