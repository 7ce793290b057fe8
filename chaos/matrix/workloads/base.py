"""The interface between a workload and the runner."""

import itertools
import random
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from typing import Any, ClassVar

import attrs

from pycluster.chaos.connections import IndeterminateError, NotExecutedError
from pycluster.chaos.matrix.deployments import PROTECTED_PREFIX, Deployment
from pycluster.chaos.matrix.ports import RESP_PORTS, Port
from pycluster.client import Cluster, ClusterError


class NoProgressError(Exception):
    """A step achieved nothing, for example because the server returned an error."""


EXPLICIT_ERRORS = (ClusterError, NotExecutedError, IndeterminateError, NoProgressError)
"""The errors that a workload may get until the cluster has recovered."""


@attrs.frozen(kw_only=True)
class Circumstances:
    """The facts about an event that decide which trade-offs apply."""

    is_planned: bool
    closes_ports: bool = False
    interrupts_host_links: bool = False
    """Whether a bus has stopped that forwards the sharded data's pub/sub messages between hosts."""


@attrs.frozen(kw_only=True)
class Crash:
    """A crash that may have hit every copy of a write, at some time between two readings of `time.monotonic`.

    Attributes:
        is_total: Whether every host crashed, so that only files remain.
        cuts_power: Whether unsynced data may be lost.
    """

    begin_s: float
    end_s: float
    is_total: bool
    cuts_power: bool


class Workload(ABC):
    """One feature in use at one port. Its methods raise `ViolationError`, or one of `EXPLICIT_ERRORS`.

    Attributes:
        name: Unique to this instance. Keys that start with it may be evicted.
        prefix: Unique to this instance. Keys that start with it are protected from eviction.
    """

    ports: ClassVar[frozenset[Port]] = RESP_PORTS
    events: ClassVar[frozenset[str] | None] = None
    """Glob patterns of the only events to run with, for an expensive workload."""
    needs_admin: ClassVar[bool] = False
    """Whether the workload sends `@dangerous` commands, which the application user cannot run."""
    needs_postgres: ClassVar[bool] = False
    needs_django: ClassVar[bool] = False
    needs_full_cache: ClassVar[bool] = False
    """Whether the workload runs only in the events whose profile has `is_full_cache`."""
    pause_s: ClassVar[float] = 0.4
    """The mean pause between steps."""

    def __init__(self, deployment: Deployment, port: Port, name: str, rng: random.Random) -> None:
        self.deployment, self.port, self.rng = deployment, port, rng
        self.name, self.prefix = name, f"{PROTECTED_PREFIX}{name}:"
        self.resources = ExitStack()
        self._numbers = itertools.count(1)

    @abstractmethod
    def prepare(self) -> None:
        """Connect, and create the state that must survive the event. After an error, the runner starts again
        with a new instance.
        """

    @abstractmethod
    def step(self) -> None:
        """Use the feature once and check the result. Runs repeatedly before, during and after the event."""

    @abstractmethod
    def verify(self, circumstances: Circumstances) -> None:
        """Check the final state after the recovery. Runs again after an error."""

    def loops(self) -> Sequence[Callable[[], None]]:
        """Return the steps to repeat, each in its own thread."""
        return [self.step]

    def handle_restore(self) -> None:  # noqa: B027
        """Drop any state that deleting and restoring all keys invalidates. No step is running."""

    def handle_crash(self, crash: Crash) -> None:  # noqa: B027
        """Allow the losses that the default settings permit in ``crash``. Steps may be running."""

    def connect(self, **settings: Any) -> Cluster[str]:
        """Create a client for the workload's port, which the runner closes."""
        client = self.deployment.connect(self.port, as_admin=self.needs_admin, **settings)
        return self.resources.enter_context(closing(client))

    def unique(self) -> str:
        """Return a string that this instance has not used before."""
        return str(next(self._numbers))
