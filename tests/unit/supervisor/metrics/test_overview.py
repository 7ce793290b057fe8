"""The overview that `top` computes from two samples of a cluster."""

import pytest
from unit.supervisor.samples import sample_of

from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.metrics.stats.overview import (
    NodeRow,
    Overview,
    build_overview,
    format_latency,
    format_number,
)
from pycluster.supervisor.metrics.stats.rates import FOLLOWER_PROBE, Rates, percentile
from pycluster.supervisor.monitoring.node_info import Histogram, NodeInfo


def node_stats(run_id: str = "one", *, calls: int = 0, hits: int = 0, misses: int = 0) -> NodeInfo:
    info = {"run_id": run_id, "uptime_in_seconds": "10", "keyspace_hits": hits, "keyspace_misses": misses}
    histograms = {"get": Histogram(calls, ((4, calls),)), "info": Histogram(99, ((1_000, 99),))}
    histograms[FOLLOWER_PROBE] = Histogram(calls, ((8, calls),))
    return NodeInfo(info={name: str(value) for name, value in info.items()}, histograms=histograms)


def test_rates_are_computed_from_difference_between_samples():
    rates = Rates.between(node_stats(calls=100, hits=5), node_stats(calls=300, hits=8, misses=1), seconds=2)
    assert rates == Rates(ops_per_s=100, reads_per_s=2, hit_share=0.75, p50_us=3, p99_us=3.98)


def test_rates_ignore_counters_from_before_a_node_restart():
    assert Rates.between(node_stats("one", calls=900), node_stats("two", calls=50), seconds=1).ops_per_s == 5
    assert Rates.between(None, node_stats(calls=50), seconds=1).ops_per_s == 5


def test_percentiles_are_none_without_calls():
    assert percentile({}, 0.5) is None
    assert Rates.between(node_stats(), node_stats(), seconds=1).p99_us is None


def node_row(name: str, ops_per_s: float, state: str = "ok") -> NodeRow:
    rates = Rates(ops_per_s=ops_per_s, reads_per_s=0, hit_share=None, p50_us=12.34, p99_us=1_234)
    slots = 16384 if name == "7000" else 0
    return NodeRow(
        name=name, role="primary", shard=name, slots=slots, state=state, rates=rates, memory_bytes=2**21
    )


def test_small_screen_shows_unhealthy_and_busiest_nodes_first():
    rows = (
        node_row("7000", 10),
        node_row("7001", 20),
        *(node_row(str(port), 0) for port in range(7002, 7100)),
    )
    summary = Overview(cluster_id="c" * 40, rows=(*rows, node_row("7100", 0, state="down")))
    lines = summary.render_lines(["10:00:00  7000 leads"], width=40, height=10)
    assert lines == [
        "cluster cccccccc is degraded  30 ops/s …",
        "",
        "node  slots  ops/s  p99    lag  state",
        "7100  0      0      1.2ms  -    down",
        "7001  0      20     1.2ms  -    ok",
        "7000  16384  10     1.2ms  -    ok",
        "7002  0      0      1.2ms  -    ok",
        "and 97 more",
        "",
        "10:00:00  7000 leads",
    ]


def test_node_that_refuses_writes_is_unhealthy():
    plan = NodePlan(node_id="a" * 40, port=7000)
    full = {"role": "master", "maxmemory": "100", "used_memory": "100", "maxmemory_policy": "noeviction"}
    config = ClusterConfig(cluster_id="c" * 40, secret="", host="::1", port=7000, replicas=0, nodes=(plan,))
    summary = build_overview({}, sample_of(config, NodeInfo(info=full)), 1)
    assert (summary.state, summary.rows[0].state) == ("degraded", "trouble")
    assert summary.render_lines([], width=200, height=20)[-1].startswith("7000 refuses writes with OOM")


@pytest.mark.parametrize(
    ("number", "text"), [(0, "0"), (999, "999"), (1_000, "1.0k"), (123_456, "123k"), (5 * 10**9, "5.0G")]
)
def test_numbers_are_abbreviated(number, text):
    assert format_number(number) == text


@pytest.mark.parametrize(
    ("us", "text"), [(None, "-"), (0.8, "0.8us"), (85, "85us"), (1_500, "1.5ms"), (2e6, "2.0s")]
)
def test_latencies_use_a_suitable_unit(us, text):
    assert format_latency(us) == text
