"""The table of all benchmarks, with the floor and target of each metric.

To add a benchmark, add an entry to :data:`BENCHMARKS` or to the table for its topic. A new benchmark type
needs a class in ``kinds/`` and a runner in ``runners/``, listed in ``runners/measure.py``.
"""

from typing import Literal

import attrs

from pycluster.bench.definitions.django import DJANGO_BENCHMARKS
from pycluster.bench.definitions.durability import DURABILITY_BENCHMARKS
from pycluster.bench.definitions.filters import FILTER_BENCHMARKS
from pycluster.bench.definitions.json_documents import JSON_BENCHMARKS
from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.cluster import (
    AcknowledgedFailover,
    ClusterStart,
    CrossNodePublish,
    Failover,
    PlainPort,
    PlainRelay,
    SlotMigration,
)
from pycluster.bench.definitions.kinds.delays import ExpiryStorm, ServerStart
from pycluster.bench.definitions.kinds.loads import KEY_RANGE, ClosedLoop, FullCache, OpenLoop, TokenCost
from pycluster.bench.definitions.kinds.memory import (
    IdleNode,
    MemoryPerKey,
)
from pycluster.bench.definitions.kinds.metrics import (
    FLOOR_SERVER,
    Metric,
    PeerGoal,
    absolute,
    cpu_per_op,
    throughput,
)
from pycluster.bench.definitions.memcached import MEMCACHED_BENCHMARKS
from pycluster.bench.definitions.ports import PORTS_BENCHMARKS
from pycluster.bench.definitions.proxy import PROXY_BENCHMARKS
from pycluster.bench.definitions.scripts import SCRIPT_BENCHMARKS
from pycluster.bench.definitions.structures import COLLECTION_BENCHMARKS


def _closed_loop_benchmark(
    verb: Literal["get", "set"],
    value: tuple[int, str],
    pipeline: int,
    *,
    cpu: tuple[float, float] | None = None,
    rate: tuple[float, float] | None = None,
    one_key: bool = False,
    clients: int = 50,
    goal: PeerGoal | None = None,
) -> ClosedLoop:
    """Define a GET or SET benchmark. ``cpu`` and ``rate`` are (floor, target) ratios to the peer."""
    value_size, size_name = value
    return ClosedLoop(
        name=f"{verb}-{size_name}-p{pipeline}"
        + ("-one-key" if one_key else "")
        + ("" if clients == 50 else f"-c{clients}"),
        title=f"{verb.upper()} {value_size} B, pipeline {pipeline}, {clients} clients, "
        + ("one key" if one_key else f"{KEY_RANGE:,} random keys"),
        figures=(attrs.evolve(cpu_per_op(*cpu or ()), peer_goal=goal), throughput(*rate or ())),
        extra=one_key,
        command=("-t", verb),
        pipeline=pipeline,
        value_size=value_size,
        key_range=None if one_key else KEY_RANGE,
        clients=clients,
    )


def _open_loop_benchmark(rate: int) -> OpenLoop:
    return OpenLoop(
        name=f"open-{rate // 1000}k",
        title=f"open loop {rate:,}/s, 50 connections, 50 B keys, 1 KiB values, 10 reads per write",
        figures=(
            Metric(name="p50", unit="us", floor=1.0, target=0.5),
            Metric(name="p99", unit="us", floor=1.0, target=0.5),
            Metric(name="p99.9", unit="us"),
            cpu_per_op(),
            throughput(),
            Metric(name="generator late p99", unit="us"),
        ),
        rate=rate,
        key_size=50,
        value_size=1024,
    )


def _memory_benchmark(
    name: str,
    title: str,
    keys: int,
    sizes: tuple[int, int],
    limits: tuple[int, int],
    *,
    expire_s: int | None = None,
) -> MemoryPerKey:
    return MemoryPerKey(
        name=f"memory-{name}",
        title=f"RSS overhead beyond key and value, {title}, {keys:,} keys",
        figures=(absolute("overhead per key", "B", *limits),),
        keys=keys,
        key_size=sizes[0],
        value_size=sizes[1],
        expire_s=expire_s,
    )


def _failover_benchmark(
    name: str,
    title: str,
    fault: Literal["kill", "stop", "handover"],
    times: int,
    *,
    worst: tuple[float, float],
    median: tuple[float | None, float | None] = (None, None),
    gigabytes: int = 0,
) -> Failover:
    """Define a benchmark of write downtime. It is an extra because each failover takes several seconds."""
    return Failover(
        name=f"failover-{name}",
        title=title,
        figures=(
            absolute("longest gap", "ms", *worst),
            absolute("median gap", "ms", *median),
            Metric(name="writes lost a time", unit="writes"),
        ),
        extra=True,
        fault=fault,
        times=times,
        fill_bytes=gigabytes * 1_000_000_000,
    )


def _full_cache_benchmark(policy: str) -> FullCache:
    return FullCache(
        name=f"set-full-{policy}",
        title=f"SET of new keys, 100 B, pipeline 16, 50 clients, a full 64 MiB cache, allkeys-{policy}",
        figures=(cpu_per_op(1.0, 0.7), absolute("cpu relative to an empty cache", "x", 1.6, 1.25)),
        extra=True,
        policy=f"allkeys-{policy}",
    )


def _eviction_benchmark(policy: str) -> ClosedLoop:
    """A full cache under a closed-loop load, which `--guard` can compare between commits."""
    return attrs.evolve(
        _closed_loop_benchmark("set", (100, "100"), 16),
        name=f"evicting-{policy}",
        title=f"SET of new keys, 100 B, pipeline 16, 50 clients, 16 MB with allkeys-{policy}",
        extra=True,
        key_range=100_000_000,
        fill=False,
        warm_up_requests=200_000,
        options=("--maxmemory", "16mb", "--maxmemory-policy", f"allkeys-{policy}"),
    )


def _plain_port_benchmark(command: Literal["get", "set"]) -> PlainPort:
    return PlainPort(
        name=f"plain-{command}",
        title=f"{command.upper()} on a cluster's plain port, relative to a standalone node",
        figures=(
            Metric(name="throughput", unit="x", better="higher", limits="value", floor=1.0, target=1.0),
            absolute("cpu per op", "x", 1.0, 1.0),
        ),
        extra=True,
        command=command,
    )


def _tls_benchmark(verb: Literal["get", "set"], value: tuple[int, str], pipeline: int) -> ClosedLoop:
    """Define a TLS benchmark. It needs a peer with TLS support, which Valkey's wheel lacks.

    Without pipelining the client is the bottleneck, so throughput has no limits in that case.
    """
    row = _closed_loop_benchmark(
        verb, value, pipeline, cpu=(1.0, 0.75), rate=(1.0, 1.3) if pipeline > 1 else None
    )
    return attrs.evolve(row, name=f"tls-{row.name}", title=f"{row.title}, over TLS", extra=True, tls=True)


def _floor_goal(floor: float, target: float) -> PeerGoal:
    return PeerGoal(title="the floor server", peers=(FLOOR_SERVER,), floor=floor, target=target)


_FASTER_PEER_GOAL = PeerGoal(
    title="the faster of Valkey and Redis", peers=("valkey", "redis"), floor=0.65, target=0.55
)
_SMALL, _LARGE = (100, "100"), (1024, "1k")
# Idle cost of one node: the floor is 40 MB and 1 % of a core, the target 20 MB and 0.3 %.
_MEMORY_MB_LIMITS = (40.0, 20.0)
_CPU_PERCENT_LIMITS = (1.0, 0.3)

BENCHMARKS: tuple[Benchmark, ...] = (
    _closed_loop_benchmark("get", _SMALL, 16, cpu=(1.0, 0.65), rate=(1.0, 1.3), goal=_floor_goal(1.35, 1.2)),
    _closed_loop_benchmark("set", _SMALL, 16, cpu=(1.0, 0.65), rate=(1.0, 1.3), goal=_FASTER_PEER_GOAL),
    _closed_loop_benchmark("get", _SMALL, 1, cpu=(1.05, 0.9), goal=_floor_goal(1.15, 1.08)),
    _closed_loop_benchmark("set", _SMALL, 1, cpu=(1.05, 0.9)),
    _closed_loop_benchmark("get", _SMALL, 1, cpu=(1.05, 0.9), clients=500, goal=_floor_goal(1.15, 1.05)),
    *(_closed_loop_benchmark(verb, _LARGE, 16, rate=(1.0, 1.2)) for verb in ("get", "set")),
    *(_closed_loop_benchmark(verb, _SMALL, 16, one_key=True) for verb in ("get", "set")),
    *(_closed_loop_benchmark(verb, _SMALL, 1, one_key=True) for verb in ("get", "set")),
    *(_closed_loop_benchmark(verb, _LARGE, 16, one_key=True) for verb in ("get", "set")),
    attrs.evolve(
        _closed_loop_benchmark("get", _SMALL, 16, cpu=(1.0, 0.65)),
        name="get-acl-p16",
        title="get-100-p16 as an ACL user with key patterns, to show the cost of access control",
        rules=("~app:*", "~key:*", "-@all", "+@read", "+@connection", "+config|get"),
    ),
    ClosedLoop(
        name="tracking",
        title="GET 100 B with client tracking, 100 clients, about 1 % writes",
        figures=(throughput(1.0, 1.2), cpu_per_op()),
        command=("-3", "--enable-tracking", "-t", "get"),
        pipeline=1,
        value_size=100,
        clients=100,
        writes_per_s=1_000,
    ),
    *(_open_loop_benchmark(rate) for rate in (20_000, 40_000, 60_000)),
    _memory_benchmark("50-1k", "50 B + 1 KiB", 500_000, (50, 1024), (64, 32)),
    _memory_benchmark("16-8", "16 B + 8 B", 1_000_000, (16, 8), (40, 24)),
    _memory_benchmark(
        "32-100-expiry", "32 B + 100 B with expiry", 1_000_000, (32, 100), (64, 36), expire_s=86_400
    ),
    ExpiryStorm(
        name="expiry-storm",
        title="1,000,000 keys that expire in the same second",
        figures=(absolute("longest GET", "ms", 5, 2), Metric(name="until all are gone", unit="s")),
    ),
    ClusterStart(
        name="up-6",
        title="pycluster up --nodes 6 --replicas 1",
        figures=(
            absolute("time to ready", "s", 3.0, 1.0),
            absolute("idle node PSS", "MB", 10.0, 6.0),
            absolute("idle node RSS", "MB", 24.0, 14.0),
            absolute("idle node CPU", "%", *_CPU_PERCENT_LIMITS),
        ),
        nodes=6,
        replicas=1,
    ),
    ClusterStart(
        name="up-100",
        title="pycluster up --nodes 100 --replicas 1",
        figures=(
            absolute("time to ready", "s", 30, 10),
            absolute("idle node CPU", "%", *_CPU_PERCENT_LIMITS),
        ),
        extra=True,
        nodes=100,
        replicas=1,
    ),
    ServerStart(
        name="server-start",
        title="pycluster-server, redis-server: from start to first PONG",
        figures=(absolute("time to PONG", "ms", 300, 100),),
    ),
    IdleNode(
        name="idle",
        title="an idle standalone server",
        figures=(
            absolute("RSS", "MB", *_MEMORY_MB_LIMITS),
            Metric(name="PSS", unit="MB"),
            absolute("CPU", "%", *_CPU_PERCENT_LIMITS),
        ),
    ),
    CrossNodePublish(
        name="publish-across",
        title="PUBLISH on one node of a cluster, subscriber on another",
        figures=(
            Metric(name="throughput", unit="messages/s", better="higher", floor=1.0, target=1.2),
            Metric(name="cpu per message", unit="us", floor=1.0, target=0.8),
            Metric(name="latency p50", unit="us", floor=1.0, target=0.8),
            Metric(name="latency p99", unit="us"),
        ),
    ),
    _failover_benchmark(
        "kill", "primary killed with SIGKILL", "kill", 50, worst=(500, 100), median=(100, 40)
    ),
    AcknowledgedFailover(
        name="acknowledged-kill",
        title="primary killed with SIGKILL, acknowledged mode and eventual mode",
        figures=(
            absolute("median gap, two replicas", "ms", 45, 25),
            absolute("longest gap, two replicas", "ms", 80, 50),
            absolute("median gap, one replica", "ms", 45, 25),
            absolute("longest gap, one replica", "ms", 80, 50),
            Metric(name="median gap, eventual mode", unit="ms", is_documented=True),
            Metric(name="longest gap, eventual mode", unit="ms", is_documented=True),
            absolute("acknowledged writes lost", "writes", 0, 0),
        ),
        extra=True,
        fresh_rounds_max=1,
    ),
    _failover_benchmark(
        "kill-4-gb", "primary with 4 GB killed with SIGKILL", "kill", 6, worst=(500, 100), gigabytes=12
    ),
    _failover_benchmark(
        "stop", "primary paused with SIGSTOP, node timeout 1 s", "stop", 10, worst=(2_000, 1_100)
    ),
    _failover_benchmark("handover", "CLUSTER FAILOVER", "handover", 20, worst=(30, 15)),
    *(_full_cache_benchmark(policy) for policy in ("lru", "lfu", "s3fifo", "wtinylfu")),
    *(_eviction_benchmark(policy) for policy in ("lru", "s3fifo", "wtinylfu")),
    TokenCost(
        name="once",
        title="idempotency tokens: CPU relative to the same commands without, and memory",
        figures=(
            *(
                absolute(f"server cpu, {name}", "x", 1.25, 1.1)
                for name in ("SET", "INCR", "SET with a replica")
            ),
            *(absolute(f"client cpu, {name} INCR", "x", 1.15, 1.05) for name in ("one", "pipelined")),
            absolute("idle session", "B", 200, 100),
            absolute("unacknowledged reply", "B", 100, 60),
        ),
        extra=True,
    ),
    SlotMigration(
        name="slot-move",
        title="5,000 slots with 10 MB migrated to another primary, under load",
        figures=(
            attrs.evolve(absolute("longest pause", "ms", 50, 10), is_maximum=True),
            absolute("median pause", "ms", 50, 10),
        ),
        extra=True,
    ),
    _plain_port_benchmark("get"),
    _plain_port_benchmark("set"),
    PlainRelay(
        name="plain-relay",
        title="GET on a plain port through another host's relay, relative to a direct connection",
        figures=(
            Metric(name="throughput, pipelined", unit="x", better="higher"),
            Metric(name="throughput", unit="x", better="higher"),
            Metric(name="added latency", unit="us"),
            *(
                Metric(name=f"{process}'s cpu per op{suffix}", unit="us")
                for suffix in (", pipelined", "")
                for process in ("relay", "node", "load")
            ),
        ),
        extra=True,
    ),
    *(_tls_benchmark(verb, _SMALL, pipeline) for pipeline in (16, 1) for verb in ("get", "set")),
    *(_tls_benchmark(verb, _LARGE, 16) for verb in ("get", "set")),
    *COLLECTION_BENCHMARKS,
    *JSON_BENCHMARKS,
    *FILTER_BENCHMARKS,
    *SCRIPT_BENCHMARKS,
    *DURABILITY_BENCHMARKS,
    *MEMCACHED_BENCHMARKS,
    *PROXY_BENCHMARKS,
    *DJANGO_BENCHMARKS,
    *PORTS_BENCHMARKS,
)


def select_benchmarks(names: tuple[str, ...], *, extra: bool = False) -> tuple[Benchmark, ...]:
    """Return the benchmarks that match these names or name prefixes, or all but the extras if none is given.

    Raises:
        ValueError: A name matches no benchmark.
    """
    chosen: set[str] = set()
    for name in names or ("",):
        matches = [benchmark for benchmark in BENCHMARKS if benchmark.name.startswith(name)]
        if not matches:
            raise ValueError(f"unknown row {name}: run `scripts/bench --list` to see the names")
        # An extra benchmark is selected by its full name, or by a prefix that matches no regular benchmark.
        preferred = [each for each in matches if extra or not each.extra or each.name == name]
        chosen.update(each.name for each in preferred or matches)
    return tuple(benchmark for benchmark in BENCHMARKS if benchmark.name in chosen)
