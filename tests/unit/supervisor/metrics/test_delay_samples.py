"""The metrics of a slow disk and a throttled CPU come from the bus, because the node may not respond."""

from unit.supervisor.diagnostics.test_cluster_checks import CONFIG, FIRST, VIEW, bus_with

from pycluster.cluster.messages.delays import DelayedNode, Delays
from pycluster.cluster.messages.local import NodeReport
from pycluster.supervisor.metrics.cluster_samples import add_cluster_metrics
from pycluster.supervisor.metrics.exposition import MetricsPage
from pycluster.supervisor.monitoring.sample import Sample


def test_delays_are_exported_for_every_local_node() -> None:
    delays = Delays(write_stall_ms=12_000, disk_latency_ms=13_000, cpu_delay_ms=900)
    bus = bus_with(
        nodes=tuple(NodeReport(record=each) for each in VIEW.nodes),
        delayed=(DelayedNode(node_id=FIRST.node_id, name="7000", delays=delays),),
        state_write_ms=1_500,
    )
    page = MetricsPage()
    add_cluster_metrics(page.series(), Sample(config=CONFIG, nodes=(), bus=bus, time_s=0))
    samples = (line.split() for line in page.encode().decode().splitlines() if not line.startswith("#"))
    expected = {
        "pycluster_state_write_seconds": 1.5,
        'pycluster_write_stall_seconds{instance="127.0.0.1:7000"}': 12,
        'pycluster_disk_latency_seconds{instance="127.0.0.1:7000"}': 13,
        'pycluster_cpu_delay_ratio{instance="127.0.0.1:7000"}': 0.9,
        'pycluster_write_stall_seconds{instance="127.0.0.1:7001"}': 0,
    }
    assert {name: float(value) for name, value, *_ in samples if name in expected} == expected
