"""Runner for the accuracy of the hit rates that a server predicts for other eviction policies."""

import attrs

from pycluster.bench import processes
from pycluster.bench.hitrate.replay import connect, limit, replay
from pycluster.bench.hitrate.traces import Trace, scanned_zipf, zipf_keys
from pycluster.bench.rows.kinds import Advice
from pycluster.bench.servers import BenchError, ServerKind, info, running

# Neither policy depends on a clock, so the replay speed does not matter.
POLICIES = ("allkeys-s3fifo", "allkeys-wtinylfu")


@attrs.frozen(kw_only=True)
class Run:
    """The actual hit rate under one policy and the hit rate predicted for the other, in percent."""

    hit_rate: float
    estimate: float
    cpu_share: float


def advice(work: Advice, kind: ServerKind, *, quick: bool, core: int | None) -> dict[str, float]:
    """Replay traces under both policies, and compare each prediction with the other policy's actual hit
    rate.
    """
    requests = work.requests_quick if quick else work.requests
    zipf = zipf_keys(1.0, work.keys, requests)
    scans = scanned_zipf(0.9, keys=requests // 8, requests=requests)
    numbers, shares = dict[str, float](), list[float]()
    for name, keys in (("off by, Zipf", zipf), ("off by, scans", scans)):
        trace = Trace(name, name, keys, (0,), value_size=work.value_size)
        one, other = (
            _run(work, kind, trace, own, said_of, core) for own, said_of in (POLICIES, POLICIES[::-1])
        )
        numbers[name] = max(abs(one.estimate - other.hit_rate), abs(other.estimate - one.hit_rate))
        shares += [one.cpu_share, other.cpu_share]
    return {**numbers, "cpu": max(shares)}


def _run(work: Advice, kind: ServerKind, trace: Trace, own: str, said_of: str, core: int | None) -> Run:
    half = len(trace.keys) // 2
    with running(kind, core=core) as server:
        connection = connect(server.port)
        limit(connection, server.port, work.maxmemory_bytes, own)
        before_ns = processes.cpu_ns(server.pid)
        replay(connection, attrs.evolve(trace, keys=trace.keys[:half]))
        hits = replay(connection, attrs.evolve(trace, keys=trace.keys[half:]))
        cpu_us = (processes.cpu_ns(server.pid) - before_ns) / 1_000
        said = info(server.port, "advice")
    estimate = said.get(f"advice_hit_rate_{said_of}")
    if estimate is None:
        raise BenchError(f"a server with {own} reports no hit rate estimate for {said_of}")
    return Run(
        hit_rate=100 * hits / (len(trace.keys) - half),
        estimate=float(estimate),
        cpu_share=100 * int(said["advice_time_us"]) / cpu_us,
    )
