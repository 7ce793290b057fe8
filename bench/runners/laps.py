"""Short laps in alternating order, so that changes in the machine's speed affect all sides alike."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, cast

from pycluster.bench import _loadgen, processes
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.setup import Measurements
from pycluster.bench.servers import Server
from pycluster.bench.wire import Connection

type Lap = Callable[[int], Measurements]
"""Runs one lap on running processes. The argument is the turn, for laps that call `alternate` themselves."""

LAP_S = 0.1
PIPELINE = 16


def run_laps(
    laps: Sequence[Lap], *, count: int, first_turn: int, warm_up_turns: int = 1
) -> list[list[Measurements]]:
    """Run each lap ``count`` times after a discarded warm-up, and return one list of results per lap."""
    turns = range(first_turn - warm_up_turns, first_turn + count)
    results = [alternate(turn, *(partial(lap, turn) for lap in laps)) for turn in turns]
    return [list(column) for column in zip(*results[warm_up_turns:], strict=True)]


def alternate[Result](turn: int, *sides: Callable[[], Result]) -> list[Result]:
    """Call all ``sides``, in reverse order if ``turn`` is odd. The results are always in argument order."""
    step = -1 if turn % 2 else 1
    return [side() for side in sides[::step]][::step]


def split[Items: Sequence[Any]](items: Items, size: int) -> list[Items]:
    """Return consecutive batches of ``size`` items. The last one may be shorter."""
    return [cast(Items, items[start : start + size]) for start in range(0, len(items), size)]


def pipelined_cpu_ns(server: Server, requests: Iterable[bytes], pipeline: int = PIPELINE) -> int:
    """Run encoded commands on one connection, and return the server's CPU time for them."""
    with Connection(server.port) as connection:
        # The reply shows that the server has accepted the connection.
        connection.run([("PING",)])
        before_ns = processes.cpu_ns(server.pid)
        connection.run_batches(requests, pipeline)
        return processes.cpu_ns(server.pid) - before_ns


def connect_load(
    port: int, measured: Sequence[Server], *, cluster: bool = False, **settings: Any
) -> Callable[[], Measurements]:
    """Connect the load generator, and return a function that runs one lap on these connections.

    "cpu per op" is the total of the ``measured`` processes. ``settings`` are those of ``_loadgen.run``. The
    connections close when the function is garbage-collected.

    Raises:
        BenchError: The server is unreachable, or a lap had errors, misses or shed operations.
    """
    if "ops" not in settings:
        settings.setdefault("duration_s", LAP_S)
    try:
        load = _loadgen.Load("127.0.0.1", port, cluster=cluster, **settings)
    except OSError as exc:
        raise BenchError(f"the load generator failed to start: {exc}") from exc

    def run() -> Measurements:
        before_ns = sum(processes.cpu_ns(each.pid) for each in measured)
        report = load.run()
        used_ns = sum(processes.cpu_ns(each.pid) for each in measured) - before_ns
        if report["errors"] or report["misses"] or report["saturated"] or not report["ops_done"]:
            raise BenchError(
                f"the load on port {port} completed {report['ops_done']} operations with errors "
                f"{report['errors']}, {report['misses']} misses and {report['ops_shed']} operations shed"
            )
        return {
            "cpu per op": used_ns / report["ops_done"] / 1_000,
            "throughput": report["rate_per_s"],
            "p50": report["latency"]["p50_us"],
            "p99": report["latency"]["p99_us"],
            "p99.9": report["latency"]["p999_us"],
            "generator late p99": report["lateness"]["p99_us"],
        }

    return run
