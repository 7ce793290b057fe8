"""The Prometheus text format of `/metrics`, including unusual input."""

import socket

import pytest
from prometheus_client.parser import text_string_to_metric_families

from pycluster.supervisor.metrics.cluster_samples import instance_label
from pycluster.supervisor.metrics.exposition import MetricsPage
from pycluster.supervisor.metrics.node_samples import (
    BUCKET_BOUNDS_US,
    COMMANDS_MAX,
    ERRORS_MAX,
    add_node_metrics,
)
from pycluster.supervisor.monitoring.node_info import Histogram, NodeInfo


def parse_page(page: MetricsPage) -> dict[str, list[tuple[dict[str, str], float]]]:
    samples: dict[str, list[tuple[dict[str, str], float]]] = {}
    for family in text_string_to_metric_families(page.encode().decode()):
        for each in family.samples:
            samples.setdefault(each.name, []).append((each.labels, each.value))
    return samples


def node_stats(info: dict[str, str], histograms: dict[str, Histogram] | None = None) -> NodeInfo:
    return NodeInfo(info=info, histograms=histograms or {})


def test_label_values_are_escaped():
    page, odd = MetricsPage(), 'a "quoted"\nline \\n of {braces="1"} 7'
    page.series(first=odd).with_labels(second="ü").gauge("name", "Something", 1)
    assert parse_page(page) == {"name": [({"first": odd, "second": "ü"}, 1.0)]}


def test_samples_are_grouped_by_metric_and_non_numeric_values_dropped():
    page = MetricsPage()
    for node in "ab":
        page.series(node=node).gauge("one", "One", "1.5")
        page.series(node=node).gauge("two", "Two", "two")
    assert (
        page.encode().decode() == '# HELP one One\n# TYPE one gauge\none{node="a"} 1.5\none{node="b"} 1.5\n'
    )


def test_histogram_always_has_all_buckets():
    page = MetricsPage()
    stats = "calls=5,usec=300,usec_per_call=60,rejected_calls=0,failed_calls=0"
    histogram = Histogram(5, ((BUCKET_BOUNDS_US[1], 2), (BUCKET_BOUNDS_US[4], 5)))
    add_node_metrics(page.series(instance="node"), node_stats({"cmdstat_get": stats}, {"get": histogram}))
    buckets = [value for _, value in parse_page(page)["redis_commands_latencies_usec_bucket"]]
    assert buckets == [0, 2, 2, 2, *[5] * (len(BUCKET_BOUNDS_US) - 4), 5]


def test_percentile_names_match_redis_exporter():
    page = MetricsPage()
    stats = "calls=5,usec=300,usec_per_call=60,rejected_calls=0,failed_calls=0"
    info = {"cmdstat_get": stats, "latency_percentiles_usec_get": "p50=1.5,p99.9=20.2"}
    add_node_metrics(page.series(instance="node"), node_stats(info))
    samples = parse_page(page)["redis_latency_percentiles_usec"]
    assert [(labels["quantile"], value) for labels, value in samples] == [("50", 1.5), ("99.9", 20.2)]


def test_series_per_node_are_bounded():
    page = MetricsPage()
    stats = "calls={},usec=1,usec_per_call=1,rejected_calls=0,failed_calls=0"
    commands = {f"cmdstat_c{number}": stats.format(number) for number in range(1_000)}
    errors = {f"errorstat_E{number}": f"count={number}" for number in range(1_000)}
    add_node_metrics(page.series(instance="node"), node_stats({**commands, **errors}))
    samples = parse_page(page)
    assert len(samples["redis_commands_total"]) == COMMANDS_MAX
    assert {labels["err"] for labels, _ in samples["redis_errors_total"]} == {
        f"E{number}" for number in range(1_000 - ERRORS_MAX, 1_000)
    }


def test_unparsable_fields_drop_only_their_own_samples():
    page = MetricsPage()
    odd = {"errorstat_a": "", "cmdstat_get": "calls=1", "db0": "avg_ttl=x", "connected_slaves": "many"}
    assert len(
        add_node_metrics(page.series(instance="node"), node_stats({**odd, "connected_clients": "3"}))
    ) == len(odd)
    samples = parse_page(page)
    assert samples["redis_connected_clients"] == [({"instance": "node"}, 3)]
    assert "redis_slowlog_last_id" in samples


@pytest.mark.parametrize("wildcard", ["0.0.0.0", "::", "*", ""])
def test_instance_label_has_the_host_name_instead_of_a_wildcard_address(wildcard):
    assert instance_label(wildcard, 7000) == f"{socket.gethostname()}:7000"
    assert instance_label("10.0.0.1", 7000) == "10.0.0.1:7000"


def test_shard_limit_names_the_smallest_node():
    page = MetricsPage()
    info = {"maxmemory": "100", "maxmemory_configured": "200", "maxmemory_node": "10.0.0.2:7000"}
    add_node_metrics(page.series(), node_stats(info))
    samples = parse_page(page)
    assert samples["pycluster_shard_max_bytes"] == [({"smallest_node": "10.0.0.2:7000"}, 100)]
    assert samples["redis_memory_max_bytes"] == [({}, 100)]
