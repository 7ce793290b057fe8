"""``scripts/bench client``: compare our client with other clients against the same six-node cluster."""

import importlib.metadata

import attrs
import click
from rich.console import Console

from pycluster.bench import results, servers
from pycluster.bench.clients.baselines import BARE_LOADS
from pycluster.bench.clients.loads import CONCURRENT_TASKS, KEYS, LOADS, PIPELINE_DEPTH, VALUE
from pycluster.bench.clients.patterns import CALLERS, PATTERN_LOADS, PROCESSES, RING_NODES
from pycluster.bench.clients.unix_socket import UNIX_SOCKET_LOADS
from pycluster.bench.compare import UnknownBenchmarkError
from pycluster.bench.definitions.kinds import Benchmark, Better, Limits, Metric
from pycluster.bench.runners.cluster.failover import running_cluster
from pycluster.bench.runners.measure import choose_cores
from pycluster.client import Cluster

ROUNDS_DEFAULT = 5
OUTPUT_WIDTH = 160


@attrs.frozen(kw_only=True)
class ClientBenchmark(Benchmark):
    """A client benchmark. ``operations`` is the number of operations per round."""

    operations: int


def _define_benchmark(
    name: str,
    title: str,
    figure: str,
    unit: str,
    operations: int,
    limits: tuple[float, float] | tuple[None, None],
    kind: Limits = "ratio",
) -> ClientBenchmark:
    better: Better = "higher" if unit == "op/s" else "lower"
    floor, target = limits
    figures = (Metric(name=figure, unit=unit, better=better, limits=kind, floor=floor, target=target),)
    return ClientBenchmark(name=name, title=title, figures=figures, operations=operations)


BENCHMARKS = (
    _define_benchmark("client-get", "GET, blocking", "client's cpu", "us", 5_000, (0.4, 0.3)),
    _define_benchmark(
        "client-pipeline", "pipeline of 1,000 GETs over all slots", "time", "ms", 20, (0.33, 0.2)
    ),
    _define_benchmark("client-mget", "MGET of 1,000 keys over all slots", "time", "ms", 20, (0.33, 0.17)),
    _define_benchmark(
        "client-async-get", "GET, asyncio, one task", "client's cpu", "us", 5_000, (24, 18), "value"
    ),
    _define_benchmark(
        "client-async-bare",
        "GET, asyncio, one task, over TCP, relative to a bare asyncio protocol",
        "client's cpu",
        "x",
        10_000,
        (None, None),
        "value",
    ),
    _define_benchmark(
        "client-async-pipeline",
        f"a command in a pipeline of {PIPELINE_DEPTH} GETs, asyncio",
        "client's cpu",
        "us",
        200,
        (4, 3),
        "value",
    ),
    _define_benchmark(
        "client-asyncio", f"GET, asyncio, {CONCURRENT_TASKS} tasks", "throughput", "op/s", 20_000, (1.2, 2)
    ),
    _define_benchmark(
        "client-trio", f"GET, trio, {CONCURRENT_TASKS} tasks", "throughput", "op/s", 20_000, (1.5, 3)
    ),
    _define_benchmark("client-cached", "@cached, hit in the cluster", "time", "us", 5_000, (1, 0.5)),
    _define_benchmark(
        "client-near", "@cached, hit in the in-process near cache", "cpu", "us", 100_000, (5, 1), "value"
    ),
    _define_benchmark(
        "client-misses",
        f"{CALLERS} concurrent misses on one key in {PROCESSES} processes",
        "the loader is called",
        "times",
        10,
        (1, 1),
        "value",
    ),
    _define_benchmark(
        "client-ring",
        f"excess keys on the fullest of {RING_NODES} servers in a hash ring",
        "keys",
        "%",
        100_000,
        (15, 12),
        "value",
    ),
    _define_benchmark(
        "client-unix-server",
        "GET over a Unix socket, relative to TCP",
        "server's cpu",
        "x",
        20_000,
        (0.6, 0.5),
        "value",
    ),
    _define_benchmark(
        "client-unix-cpu",
        "GET over a Unix socket, relative to TCP",
        "client's cpu",
        "x",
        20_000,
        (0.85, 0.75),
        "value",
    ),
    _define_benchmark(
        "client-unix-time",
        "GET over a Unix socket, relative to TCP",
        "round trip",
        "x",
        20_000,
        (0.9, 0.8),
        "value",
    ),
    _define_benchmark(
        "client-unix-bare",
        "Unix socket relative to TCP, with a server that only sends a fixed reply",
        "server's cpu",
        "x",
        20_000,
        (None, None),
        "value",
    ),
)


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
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
    """
    console = Console(highlight=False)
    if not console.is_terminal:
        console = Console(highlight=False, width=OUTPUT_WIDTH)
    for name in only:
        if not any(benchmark.name.startswith(name) for benchmark in BENCHMARKS):
            names = ", ".join(benchmark.name for benchmark in BENCHMARKS)
            raise UnknownBenchmarkError(f"unknown row {name}; choose from {names}")
    benchmarks = [benchmark for benchmark in BENCHMARKS if not only or benchmark.name.startswith(only)]
    rows = []
    try:
        with running_cluster(servers.server_kind(kind), 2_000) as ports:
            node = ("127.0.0.1", ports[0])
            with Cluster(*node) as client:
                client.mset(dict.fromkeys(KEYS, VALUE))
            with servers.pinned_to_core(choose_cores(None, None).load):
                for benchmark in benchmarks:
                    rows.append(_measure(benchmark, node, rounds=rounds, quick=quick, console=console))
    except servers.BenchError as exc:
        raise click.ClickException(str(exc)) from exc
    comparison = results.Comparison(
        subject="pycluster.client",
        peer="the best of others",
        rounds=rounds,
        quick=quick,
        rows=tuple(rows),
    )
    console.print(results.to_table(comparison))


def _measure(
    benchmark: ClientBenchmark, node: tuple[str, int], *, rounds: int, quick: bool, console: Console
) -> results.RowResult:
    """Run the clients alternately. In each round, our client is compared with the best of the other
    clients.
    """
    ours, others = (LOADS | PATTERN_LOADS | UNIX_SOCKET_LOADS | BARE_LOADS)[benchmark.name]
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
