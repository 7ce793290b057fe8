"""Monitors cluster startup: waits until the cluster serves, or diagnoses why it does not."""

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import trio

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.runtime import clock
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.look.host_notes import others_needed
from pycluster.supervisor.processes.last_words import last_words, size_of
from pycluster.supervisor.processes.stopping import disk_problem
from pycluster.supervisor.report.report import ClusterReport
from pycluster.supervisor.tree.children import Child, Happening, State
from pycluster.supervisor.tree.tree import ProcessTree
from pycluster.supervisor.wording import few

# The fork server may take long to load on a busy machine, so the startup timeout only begins with the first
# process.
FIRST_PROCESS_S = 120
# The startup timeout is a base plus an allowance per node. It is extended for as long as another node starts
# serving every `COMING_S`.
START_TIMEOUT_S = 30
START_TIMEOUT_PER_NODE_S = 0.1
COMING_S = 10
# A node that crashes this often during startup is considered unable to start.
START_DEATHS_MAX = 4
# Such a node's replicas take over after the node timeout. This is the extra time allowed for that failover.
TAKING_OVER_S = 5
LOOK_INTERVAL_S = 0.25
# Enough time for hosts that start together to find each other.
OTHERS_S = 10


class ComingUp:
    """Monitors the nodes until the cluster serves.

    Args:
        directory: The cluster directory.
        tree: The cluster's processes.
        ask: Returns a current cluster report.
    """

    def __init__(
        self, directory: ClusterDirectory, tree: ProcessTree, ask: Callable[[], Awaitable[ClusterReport]]
    ) -> None:
        self._directory = directory
        self._tree = tree
        self._ask = ask
        self._was_up_before = directory.bus_log.exists()
        logs = map(self._log_of, (tree.bus, *tree.nodes))
        self._logged_bytes = {path: size_of(path) for path in logs}
        """The initial size of each log. Content before that offset comes from earlier processes."""
        self._begun = trio.Event()
        self._broken = trio.Event()
        self.awaited = ""
        """Describes the other hosts that the nodes are waiting for, if that is what blocks startup."""

    def handle(self, each: Child, happening: Happening) -> None:
        """Handle a child's lifecycle event during startup."""
        self._begun.set()
        if happening in _ENDS and each.restarts + 1 >= START_DEATHS_MAX:
            self._broken.set()

    async def wait(self, stop_wanted: trio.Event) -> str:
        """Wait until the cluster serves, is only waiting for other hosts, or a stop is requested.

        Returns:
            The problem of any failed nodes whose data is served by other nodes; empty if all nodes serve.

        Raises:
            StartError: the cluster failed to start.
        """
        await _first_of(FIRST_PROCESS_S, stop_wanted.wait, self._begun.wait)
        ends = (stop_wanted.wait, self._broken.wait, self._tree.wait_serving, self._miss_hosts)
        patience_s = start_timeout_s(len(self._tree.nodes))
        while patience_s > 0 and not (self._tree.serves or stop_wanted.is_set() or self._broken.is_set()):
            await _first_of(patience_s, *ends)
            patience_s = 0 if self.awaited else self._patience_s()
        if self._tree.serves or self.awaited or stop_wanted.is_set():
            return ""
        error = self.error()
        if self._was_up_before and self._broken.is_set() and await self._is_served(stop_wanted):
            return str(error)
        raise error

    async def _miss_hosts(self) -> None:
        """Return once all local processes are running and only other hosts are missing."""
        await trio.sleep(OTHERS_S)
        while True:
            if self._are_all_there() and (awaited := others_needed(self._directory)):
                self.awaited = awaited
                return
            await trio.sleep(LOOK_INTERVAL_S)

    def _are_all_there(self) -> bool:
        return not self._tree.is_loading and all(
            each.identity is not None for each in (self._tree.bus, *self._tree.nodes)
        )

    def error(self) -> StartError:
        """Build the error that names the processes that are not serving, with the cause if it is known."""
        late = self._late()
        problem = next((each.problem for each in late if each.problem), None)
        if problem is not None:
            return StartError(f"cannot start processes: {problem} (see {self._directory.supervisor_log})")
        timeout_s = start_timeout_s(len(self._tree.nodes))
        verbs = (
            ("keeps crashing", "is not serving") if len(late) == 1 else ("keep crashing", "are not serving")
        )
        reason = verbs[0] if self._broken.is_set() else f"{verbs[1]} after {timeout_s:.0f} s"
        return StartError(f"{few([each.name for each in late])} {reason}{self._last_words(late)}")

    def _late(self) -> list[Child]:
        return [each for each in (self._tree.bus, *self._tree.nodes) if each.state is not State.SERVING]

    def _patience_s(self) -> float:
        """Return how much longer to wait after the startup timeout has expired; 0 gives up."""
        if self._tree.is_loading:
            # Loading time depends on the size of the data, so it has no limit.
            return COMING_S
        newest_ms = max((each.serving_since_ms or 0 for each in self._tree.nodes), default=0)
        return max(COMING_S - (clock.monotonic_ms() - newest_ms) / 1_000, 0)

    async def _is_served(self, stop_wanted: trio.Event) -> bool:
        """Wait for the running nodes to take over from the failed ones. Return True if they do."""
        timeout_s = (
            spec_fields_from_settings(self._tree.config.settings)["node_timeout_ms"] / 1_000 + TAKING_OVER_S
        )
        deadline_s = trio.current_time() + timeout_s
        while any(each.serves.is_set() for each in self._tree.nodes) and not stop_wanted.is_set():
            if (await self._ask()).is_served:
                return True
            if trio.current_time() >= deadline_s and not self._tree.is_loading:
                return False
            with trio.move_on_after(LOOK_INTERVAL_S):
                await stop_wanted.wait()
        return stop_wanted.is_set()

    def _last_words(self, late: Sequence[Child]) -> str:
        # A process that cannot write to disk cannot have logged its error.
        if problem := disk_problem(self._directory.path):
            return f": {problem}"
        for each in late:
            path = self._log_of(each)
            if words := last_words(path, since_bytes=self._logged_bytes.get(path, 0)):
                return f": {words} ({path})"
        return f" (see {self._directory.supervisor_log})"

    def _log_of(self, each: Child) -> Path:
        return self._directory.bus_log if each.plan is None else self._directory.node_log(each.plan)


async def _first_of(timeout_s: float, *waits: Callable[[], Awaitable[None]]) -> None:
    """Wait until the first of `waits` returns or the timeout expires."""

    async def end_after(wait: Callable[[], Awaitable[None]]) -> None:
        await wait()
        tasks.cancel_scope.cancel()

    with trio.move_on_after(timeout_s):
        async with trio.open_nursery() as tasks:
            for wait in waits:
                tasks.start_soon(end_after, wait)


def start_timeout_s(nodes: int) -> float:
    """Return the startup timeout for this many nodes."""
    return START_TIMEOUT_S + START_TIMEOUT_PER_NODE_S * nodes


_ENDS = (Happening.EXITED, Happening.FAILED)
