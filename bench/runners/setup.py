"""The setup of one round, which every runner receives: the server program, the cores and the scale."""

import contextlib
import os
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import attrs

from pycluster.bench import processes
from pycluster.bench.errors import BenchError
from pycluster.bench.servers import Server, ServerKind, running_server
from pycluster.runtime.threads import in_background

type Measurements = dict[str, float]
"""Maps a metric name to its value."""


@attrs.frozen(kw_only=True)
class Cores:
    """The CPU cores of the servers and of the load generator. None means not pinned."""

    server: int | None
    load: int | None


@attrs.frozen
class Setup:
    """The server program to measure, the cores to use, and whether to run the short variant."""

    kind: ServerKind
    cores: Cores
    quick: bool

    def server(
        self, *options: str, directory: Path | None = None
    ) -> contextlib.AbstractContextManager[Server]:
        """Run a fresh server on the servers' core."""
        return _once_idle(
            running_server(self.kind, core=self.cores.server, options=options, directory=directory)
        )

    def replica(self) -> contextlib.AbstractContextManager[Server]:
        """Run a fresh server on the load generator's core, so that it does not slow down its primary."""
        return _once_idle(running_server(self.kind, core=self.cores.load))


@contextlib.contextmanager
def _once_idle(running: contextlib.AbstractContextManager[Server]) -> Iterator[Server]:
    """Wait for the end of the start-up, because a node already serves while it imports its modules."""
    with running as server:
        processes.wait_until_idle(server.pid)
        yield server


def choose_cores(server: int | None, load: int | None) -> Cores:
    """Return the requested cores, defaulting to the first two available, or to no pinning on a single core.

    Raises:
        BenchError: A core is not available to this process.
    """
    available = sorted(os.sched_getaffinity(0))
    for core in (server, load):
        if core is not None and core not in available:
            raise BenchError(f"core {core} is not available; choose from {available}")
    if len(available) < 2:
        return Cores(server=server, load=load)
    return Cores(
        server=available[0] if server is None else server,
        load=available[1] if load is None else load,
    )


@contextlib.contextmanager
def background_load(burst: Callable[[], object]) -> Iterator[None]:
    """Call ``burst`` repeatedly in a thread during the block. Raises `BenchError` if it failed."""

    def repeat(stop_event: threading.Event) -> None:
        try:
            while not stop_event.is_set():
                burst()
        except (OSError, ValueError) as exc:
            raise BenchError(f"the load failed: {exc}") from exc

    with in_background(repeat):
        yield
