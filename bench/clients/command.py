"""``scripts/bench client``: compare our client with other clients against the same six-node cluster."""

import importlib.metadata

import attrs
import click
from rich.console import Console

from pycluster.bench import results, servers
from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.clients.baselines import BARE_LOADS
from pycluster.bench.clients.hits import COLD_KEYS, HIT_LOADS
from pycluster.bench.clients.loads import CONCURRENT_TASKS, KEYS, LOADS, PIPELINE_DEPTH, VALUE
from pycluster.bench.clients.patterns import CALLERS, PATTERN_LOADS, PROCESSES, RING_NODES
from pycluster.bench.clients.unix_socket import UNIX_SOCKET_LOADS
from pycluster.bench.compare import UnknownBenchmarkError
from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.metrics import Metric, absolute, throughput
from pycluster.bench.entry_point import BenchCommand
from pycluster.bench.runners.cluster.lifecycle import running_cluster
from pycluster.bench.runners.setup import choose_cores
from pycluster.client import Cluster

ROUNDS_DEFAULT = 5


@attrs.frozen(kw_only=True)
class ClientBenchmark(Benchmark):
    """A client benchmark. ``operations`` is the number of operations per round."""

    operations: int


def _row(name: str, title: str, metric: Metric, operations: int) -> ClientBenchmark:
    return ClientBenchmark(name=f"client-{name}", title=title, figures=(metric,), operations=operations)


def _hit_row(
    name: str, title: str, floor: float | None = None, target: float | None = None
) -> ClientBenchmark:
    return _row(f"hit-{name}", title, absolute(_CPU, "x", floor, target), 5_000)


def _relative(name: str, unit: str, floor: float, target: float) -> Metric:
    return Metric(name=name, unit=unit, floor=floor, target=target)


_CPU = "client's cpu"
_UNIX_TITLE = "GET over a Unix socket, relative to TCP"


BENCHMARKS = (
    _row("get", "GET, blocking", _relative(_CPU, "us", 0.4, 0.3), 5_000),
    _row("pipeline", "pipeline of 1,000 GETs over all slots", _relative("time", "ms", 0.33, 0.2), 20),
    _row("mget", "MGET of 1,000 keys over all slots", _relative("time", "ms", 0.33, 0.17), 20),
    _row("async-get", "GET, asyncio, one task", absolute(_CPU, "us", 24, 18), 5_000),
    _row(
        "async-bare",
        "GET, asyncio, one task, over TCP, relative to a bare asyncio protocol",
        absolute(_CPU, "x", None, None),
        10_000,
    ),
    _row(
        "async-pipeline",
        f"a command in a pipeline of {PIPELINE_DEPTH} GETs, asyncio",
        absolute(_CPU, "us", 4, 3),
        200,
    ),
    _row("asyncio", f"GET, asyncio, {CONCURRENT_TASKS} tasks", throughput(1.2, 2), 20_000),
    _row("trio", f"GET, trio, {CONCURRENT_TASKS} tasks", throughput(1.5, 3), 20_000),
    _row("cached", "@cached, hit in the cluster", _relative("time", "us", 1, 0.5), 5_000),
    _hit_row("untagged", "untagged @cached hit, relative to a GET", 1.5, 1.5),
    _hit_row("tag", "hit with one tag, relative to an untagged hit", 1.4, 1.15),
    _hit_row("depends", "hit with one dependency, relative to an untagged hit", 1.4, 1.15),
    _hit_row("async-untagged", "untagged @cached hit, asyncio, relative to a GET", 2, 1.5),
    _hit_row("async-tag", "hit with one tag, asyncio, relative to an untagged hit", 1.4, 1.15),
    _hit_row("async-depends", "hit with one dependency, asyncio, relative to an untagged hit", 1.4, 1.15),
    _hit_row("cold-untagged", f"untagged hit on {COLD_KEYS:,} keys in turn, relative to a GET"),
    _hit_row("cold-depends", f"hit with one dependency on {COLD_KEYS:,} keys, relative to an untagged hit"),
    _row("near", "@cached, hit in the in-process near cache", absolute("cpu", "us", 5, 1), 100_000),
    _row(
        "misses",
        f"{CALLERS} concurrent misses on one key in {PROCESSES} processes",
        absolute("the loader is called", "times", 1, 1),
        10,
    ),
    _row(
        "ring",
        f"excess keys on the fullest of {RING_NODES} servers in a hash ring",
        absolute("keys", "%", 15, 12),
        100_000,
    ),
    _row("unix-server", _UNIX_TITLE, absolute("server's cpu", "x", 0.6, 0.5), 20_000),
    _row("unix-cpu", _UNIX_TITLE, absolute(_CPU, "x", 0.85, 0.75), 20_000),
    _row("unix-time", _UNIX_TITLE, absolute("round trip", "x", 0.9, 0.8), 20_000),
    _row(
        "unix-bare",
        "Unix socket relative to TCP, with a server that only sends a fixed reply",
        absolute("server's cpu", "x", None, None),
        20_000,
    ),
)


@click.command(cls=BenchCommand)
@click.option("--rounds", type=click.IntRange(1, 100), default=ROUNDS_DEFAULT, show_default=True)
@click.option("--quick", is_flag=True, help="Smoke test with a tenth of the operations.")
@click.option("--servers", "kind", default="pycluster", show_default=True, help="pycluster or valkey.")
@click.option(
    "--only", multiple=True, metavar="NAME", help="Run only rows with this name prefix; may be repeated."
)
def main(rounds: int, quick: bool, kind: str, only: tuple[str, ...]) -> None:
    """Compare our Python client with other Redis clients.

    Uses whichever of redis-py, coredis, valkey-glide and cashews are installed.

    \b
    Examples:
      scripts/bench client
      scripts/bench client --only client-get --quick
      scripts/bench client --commit HEAD~1   (compare with our client of that commit)
    """
    console = results.wide_console()
    for name in only:
        if not any(benchmark.name.startswith(name) for benchmark in BENCHMARKS):
            names = ", ".join(benchmark.name for benchmark in BENCHMARKS)
            raise UnknownBenchmarkError(f"unknown row {name}; choose from {names}")
    benchmarks = [benchmark for benchmark in BENCHMARKS if not only or benchmark.name.startswith(only)]
    rows = []
    with running_cluster(servers.server_kind(kind), 2_000) as ports:
        node = ("127.0.0.1", ports[0])
        with Cluster(*node) as client:
            client.mset(dict.fromkeys(KEYS, VALUE))
        with pinned_to_core(choose_cores(None, None).load):
            for benchmark in benchmarks:
                rows.append(_measure(benchmark, node, rounds=rounds, quick=quick, console=console))
    sides = ("pycluster.client", "the best of others")
    comparison = results.compare_sides(sides, rows, rounds=rounds, quick=quick)
    console.print(results.to_table(comparison))


def _measure(
    benchmark: ClientBenchmark, node: tuple[str, int], *, rounds: int, quick: bool, console: Console
) -> results.RowResult:
    """Run the clients alternately. In each round, our client is compared with the best of the other
    clients.
    """
    ours, others = (LOADS | PATTERN_LOADS | HIT_LOADS | UNIX_SOCKET_LOADS | BARE_LOADS)[benchmark.name]
    others = {name: load for name, load in others.items() if _is_installed(name)}
    figure = benchmark.figures[0]
    best = max if figure.better == "higher" else min
    count = benchmark.operations // 10 if quick else benchmark.operations
    our_rounds, peer_rounds = [], []
    values_by_client: dict[str, list[float]] = {name: [] for name in others}
    for _ in range(rounds):
        our_rounds.append({figure.name: ours(node, count)})
        for name, load in others.items():
            values_by_client[name].append(load(node, count))
        if others:
            peer_rounds.append({figure.name: best(values[-1] for values in values_by_client.values())})
    best_rounds = ", ".join(
        f"{name} {results.format_number(best(values))}" for name, values in values_by_client.items()
    )
    console.print(
        f"{benchmark.name}: {benchmark.title}; best rounds of other clients in {figure.unit}: "
        f"{best_rounds or 'none'}"
    )
    return results.build_row_result(benchmark, our_rounds, peer_rounds)


def _is_installed(distribution: str) -> bool:
    name = "redis" if distribution == "redis-py" else distribution
    try:
        importlib.metadata.version(name)
    except importlib.metadata.PackageNotFoundError:
        return False
    return True
