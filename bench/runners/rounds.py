"""Run the rounds of benchmarks. Each round starts fresh processes for every server."""

import contextlib
import itertools
from collections.abc import Callable, Iterator, Sequence
from functools import partial

import attrs

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.definitions.kinds.base import Benchmark, PyclusterBenchmark
from pycluster.bench.definitions.kinds.django import ApplicationLoad
from pycluster.bench.definitions.kinds.loads import ClosedLoop, MemcachedLoad, SteadyLoad
from pycluster.bench.definitions.kinds.ports import PortsLoad
from pycluster.bench.errors import BenchError
from pycluster.bench.results import RowResult, build_row_result
from pycluster.bench.runners.deployments import DeploymentLoad, SharedDeployments
from pycluster.bench.runners.durability import NO_SYNC_DELAY_OPTIONS, start_replication
from pycluster.bench.runners.eviction import PEER_POLICY
from pycluster.bench.runners.laps import Lap, alternate, run_laps
from pycluster.bench.runners.loads import floor_laps, steady_laps
from pycluster.bench.runners.measure import LAP_RUNNERS, PINNED_RUNNERS, UNPINNED_LAPS, UNPINNED_RUNNERS
from pycluster.bench.runners.setup import Cores, Measurements, Setup
from pycluster.bench.servers import FLOOR, Server, ServerKind, temporary_directory
from pycluster.bench.tls_port import TlsPort

BATCH_ROWS_MAX = 6

type Round = list[list[Measurements]]
"""The laps of each server in one round of one benchmark."""


def batch_by_server_config(benchmarks: Sequence[Benchmark]) -> Iterator[list[Benchmark]]:
    """Split the benchmarks into batches of consecutive rows that can share the processes of a round."""

    def server_config(benchmark: Benchmark) -> object:
        if isinstance(benchmark, ClosedLoop):
            return benchmark.options, benchmark.replicas, benchmark.tls
        if isinstance(benchmark, PortsLoad):
            return PortsLoad
        if isinstance(benchmark, ApplicationLoad):
            return ApplicationLoad
        return ((), 0, False) if isinstance(benchmark, SteadyLoad) else benchmark.name

    for config, group in itertools.groupby(benchmarks, server_config):
        while batch := list(itertools.islice(group, None if config is PortsLoad else BATCH_ROWS_MAX)):
            yield batch


def measure_rounds(
    batch: Sequence[Benchmark],
    kinds: Sequence[ServerKind | None],
    *,
    quick: bool,
    cores: Cores,
    on_row: Callable[[RowResult], None] | None = None,
) -> Iterator[list[RowResult]]:
    """Run one more round of a batch per iteration, and yield the results of all rounds so far.

    The first of ``kinds`` is the subject. A peer that is None or cannot run a benchmark gets no values. Load
    benchmarks yield indefinitely, and the others at most ``fresh_rounds_max`` times. ``on_row`` receives each
    row's results without waiting for the other rows of the round.

    Raises:
        BenchError: A server or tool failed, the load got errors, or the subject cannot run a benchmark.
    """
    for benchmark in batch:
        if kinds[0] is None or kinds[0] == FLOOR or not can_run(kinds[0], benchmark):
            raise BenchError(f"the subject cannot run {benchmark.name}: use --subject pycluster")
    is_load = isinstance(batch[0], SteadyLoad | DeploymentLoad) or type(batch[0]) in LAP_RUNNERS
    totals: dict[str, Round] = {benchmark.name: [[] for _ in kinds] for benchmark in batch}
    for turn in itertools.count() if is_load else range(batch[0].fresh_rounds_max):
        rows = []
        with contextlib.ExitStack() as stack:
            shared: dict[ServerKind, Server] = {}
            deployments = SharedDeployments(stack)
            for benchmark in batch:
                columns = [index for index, kind in enumerate(kinds) if kind and can_run(kind, benchmark)]
                setups = [Setup(kind, cores, quick) for kind in kinds if kind and can_run(kind, benchmark)]
                laps = benchmark.laps if is_load and not quick else 1
                if isinstance(benchmark, DeploymentLoad):
                    measured = deployments.run(benchmark, setups, laps, turn)
                elif is_load:
                    measured = _run_load_round(benchmark, setups, laps, turn, stack, shared)
                else:
                    measured = _run_event_round(benchmark, setups, turn)
                for column, values in zip(columns, measured, strict=True):
                    totals[benchmark.name][column] += values
                rows.append(build_row_result(benchmark, *totals[benchmark.name], laps=laps))
                if on_row is not None:
                    on_row(rows[-1])
        yield rows


def can_run(kind: ServerKind, benchmark: Benchmark) -> bool:
    """Return whether the server program has the protocol and the features that the benchmark uses."""
    if kind.name == "pycluster":
        return True
    if kind == FLOOR:
        return isinstance(benchmark, ClosedLoop) and benchmark.has_floor
    if isinstance(benchmark, MemcachedLoad):
        return kind.name == "memcached"
    if kind.name == "memcached" or isinstance(benchmark, PyclusterBenchmark):
        return False
    # The Valkey wheel is built without TLS.
    return not (kind.name == "valkey" and isinstance(benchmark, ClosedLoop) and benchmark.tls)


def _run_event_round(benchmark: Benchmark, setups: Sequence[Setup], turn: int) -> Round:
    run = (PINNED_RUNNERS | UNPINNED_RUNNERS)[type(benchmark)]
    with pinned_to_core(setups[0].cores.load if type(benchmark) in PINNED_RUNNERS else None):
        results = alternate(turn, *(partial(run, benchmark, setup) for setup in setups))
    return [[result] for result in results]


def _run_load_round(
    benchmark: Benchmark,
    setups: Sequence[Setup],
    count: int,
    turn: int,
    shared_stack: contextlib.ExitStack,
    shared: dict[ServerKind, Server],
) -> Round:
    """Run ``count`` laps per server. Servers that the batch shares are kept in ``shared``."""
    core = None if type(benchmark) in UNPINNED_LAPS else setups[0].cores.load

    def start(setup: Setup) -> Lap:
        if not isinstance(benchmark, SteadyLoad):
            # The processes of a cluster must not inherit the load generator's core.
            return stack.enter_context(LAP_RUNNERS[type(benchmark)](benchmark, setup))
        with pinned_to_core(core):
            if isinstance(benchmark, ClosedLoop) and setup.kind == FLOOR:
                return stack.enter_context(floor_laps(benchmark, setup.cores.server))
            if setup.kind not in shared:
                shared[setup.kind] = _start_server(shared_stack, benchmark, setup)
            return stack.enter_context(steady_laps(benchmark, shared[setup.kind]))

    with contextlib.ExitStack() as stack:
        laps = alternate(turn, *(partial(start, setup) for setup in setups))
        with pinned_to_core(core):
            return run_laps(laps, count=count, first_turn=turn)


def _start_server(stack: contextlib.ExitStack, benchmark: SteadyLoad, setup: Setup) -> Server:
    """Start a server configured for the benchmark. Its replicas share the load generator's core."""
    if not isinstance(benchmark, ClosedLoop):
        return stack.enter_context(setup.server(*NO_SYNC_DELAY_OPTIONS))
    tls, options = None, (*NO_SYNC_DELAY_OPTIONS, *benchmark.options)
    if setup.kind.name != "pycluster":
        options = tuple(PEER_POLICY if each.startswith("allkeys-") else each for each in options)
    if benchmark.tls:
        tls = TlsPort.make(stack.enter_context(temporary_directory()))
        options += tls.server_options
    server = stack.enter_context(setup.server(*options))
    for _ in range(benchmark.replicas):
        start_replication(stack.enter_context(setup.replica()).port, server.port)
    return attrs.evolve(server, tls=tls)
