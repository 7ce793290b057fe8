"""Measures a dimension at both sizes, and confirms its flags by a second measurement."""

import contextlib
from collections.abc import Callable, Collection, Iterator

from pycluster.bench.errors import BenchError
from pycluster.bench.growth.cases import PORTS, Dimension, Interface, Scenario
from pycluster.bench.growth.stage import Stage, running_stage
from pycluster.bench.growth.verdicts import Cost, Result
from pycluster.bench.servers import REDIS_88, server_kind
from pycluster.client.errors import ClusterError

type Case = tuple[str, Interface]
"""The name of an operation, and an interface."""
type Measure = Callable[[str, Scenario, Collection[Case], int], dict[Case, Cost]]
"""Returns the costs of cases at ``pycluster``, ``valkey`` or ``redis``, from a number of laps."""

LAPS, CONFIRMATION_LAPS = 3, 12


def run_dimension(dimension: Dimension, cases: Collection[Case], measure: Measure) -> list[Result]:
    """Return a result for each case. A flagged case is measured again, and the second result counts."""
    results = _measure_sizes(dimension, cases, measure, LAPS)
    if flagged := [case for case, result in results.items() if result.flags]:
        results |= _measure_sizes(dimension, flagged, measure, CONFIRMATION_LAPS)
    return list(results.values())


def list_cases(dimension: Dimension) -> list[Case]:
    """Return every operation of a dimension with each of its interfaces."""
    operations = dimension.scenario(dimension.small).operations
    return [(operation.name, interface) for operation in operations for interface in operation.via]


def _measure_sizes(
    dimension: Dimension, cases: Collection[Case], measure: Measure, laps: int
) -> dict[Case, Result]:
    scenario = dimension.scenario(dimension.large)
    small = measure("pycluster", dimension.scenario(dimension.small), cases, laps)
    large = measure("pycluster", scenario, cases, laps)
    exempt = {operation.name for operation in scenario.operations if operation.touches_all}
    compared = {name for name, interface in cases if name in exempt and interface in PORTS}
    peer = {}
    if compared and dimension.peer:
        peer = measure(dimension.peer, scenario, [(name, Interface.NODE_PORT) for name in compared], laps)
    return {
        (name, interface): Result(
            dimension=dimension.name,
            operation=name,
            interface=interface,
            sizes=(dimension.small, dimension.large),
            touches_all=name in exempt,
            small=small[name, interface],
            large=large[name, interface],
            peer=peer.get((name, Interface.NODE_PORT)) if interface in PORTS else None,
        )
        for name, interface in cases
    }


class Servers:
    """Keeps each kind of server running until a scenario needs other options, or a measurement fails."""

    def __init__(self) -> None:
        self._running: dict[str, tuple[object, Stage, contextlib.ExitStack]] = {}

    def close(self) -> None:
        """Stop all servers."""
        with contextlib.ExitStack() as stack:
            while self._running:
                stack.push(self._running.popitem()[1][2])

    def measure(
        self, server: str, scenario: Scenario, cases: Collection[Case], laps: int
    ) -> dict[Case, Cost]:
        """Return the cost of each case. Raises `BenchError` if a command fails."""
        costs: dict[Case, Cost] = {}
        interfaces = [each for each in Interface if any(interface is each for _, interface in cases)]
        sharded = [each for each in interfaces if each is not Interface.REDIS_PORT]
        dedicated = [each for each in interfaces if each is Interface.REDIS_PORT]
        with self._stage(server, scenario) as stage:
            for data_set in (each for each in (sharded, dedicated) if each):
                with stage.filled(scenario, data_set[0]):
                    for interface in data_set:
                        costs |= _measure_interface(stage, scenario, interface, cases, laps)
        return costs

    @contextlib.contextmanager
    def _stage(self, server: str, scenario: Scenario) -> Iterator[Stage]:
        options = (scenario.up_options, scenario.directory_name)
        if server in self._running and self._running[server][0] != options:
            self._running.pop(server)[2].close()
        if server in self._running:
            _, stage, stack = self._running.pop(server)
        else:
            stack = contextlib.ExitStack()
            kind = server_kind(REDIS_88 if server == "redis" else server)
            stage = stack.enter_context(running_stage(kind, *options))
        with stack:
            yield stage
            self._running[server] = (options, stage, stack.pop_all())


def _measure_interface(
    stage: Stage, scenario: Scenario, interface: Interface, cases: Collection[Case], laps: int
) -> dict[Case, Cost]:
    costs, doing = {}, "setup"
    try:
        with stage.connected(scenario, interface) as session:
            for operation in scenario.operations:
                if (case := (operation.name, interface)) in cases:
                    doing = operation.name
                    costs[case] = stage.measure(session, operation, laps)
    except (BenchError, ClusterError, OSError) as exc:
        raise BenchError(f"{doing}, {interface}: {exc}") from exc
    return costs
