"""Runner for the accuracy of the hit rates that a server predicts for other eviction policies."""

import attrs

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.memory import EvictionAdvice
from pycluster.bench.errors import BenchError
from pycluster.bench.hitrate.replay import connect, replay, set_memory_limit
from pycluster.bench.hitrate.traces import Trace, scanned_zipf, zipf_keys
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import info

# Neither policy depends on a clock, so the replay speed does not matter.
POLICIES = ("allkeys-s3fifo", "allkeys-wtinylfu")


@attrs.frozen(kw_only=True)
class PolicyResult:
    """The actual hit rate under one policy and the hit rate predicted for the other, in percent."""

    hit_rate: float
    estimate: float
    cpu_share: float


def measure_advice(benchmark: EvictionAdvice, setup: Setup) -> Measurements:
    """Replay traces under both policies, and compare each prediction with the other policy's actual hit
    rate.
    """
    requests = benchmark.requests_quick if setup.quick else benchmark.requests
    zipf = zipf_keys(1.0, benchmark.keys, requests)
    scans = scanned_zipf(0.9, keys=requests // 8, requests=requests)
    metrics, cpu_shares = dict[str, float](), list[float]()
    for name, keys in (("prediction error, Zipf", zipf), ("prediction error, scans", scans)):
        trace = Trace(name, name, keys, (0,), value_size=benchmark.value_size)
        one, other = (
            _replay_under_policy(benchmark, setup, trace, policy, predicted_policy)
            for policy, predicted_policy in (POLICIES, POLICIES[::-1])
        )
        metrics[name] = max(abs(one.estimate - other.hit_rate), abs(other.estimate - one.hit_rate))
        cpu_shares += [one.cpu_share, other.cpu_share]
    return {**metrics, "cpu": max(cpu_shares)}


def _replay_under_policy(
    benchmark: EvictionAdvice, setup: Setup, trace: Trace, policy: str, predicted_policy: str
) -> PolicyResult:
    half = len(trace.keys) // 2
    with setup.server() as server:
        connection = connect(server.port)
        set_memory_limit(connection, server.port, benchmark.maxmemory_bytes, policy)
        before_ns = processes.cpu_ns(server.pid)
        replay(connection, attrs.evolve(trace, keys=trace.keys[:half]))
        hits = replay(connection, attrs.evolve(trace, keys=trace.keys[half:]))
        cpu_us = (processes.cpu_ns(server.pid) - before_ns) / 1_000
        advice_info = info(server.port, "advice")
    estimate = advice_info.get(f"advice_hit_rate_{predicted_policy}")
    if estimate is None:
        raise BenchError(f"a server with {policy} reports no hit rate estimate for {predicted_policy}")
    return PolicyResult(
        hit_rate=100 * hits / (len(trace.keys) - half),
        estimate=float(estimate),
        cpu_share=100 * int(advice_info["advice_time_us"]) / cpu_us,
    )
