"""Metrics by which the remaining hosts report a lost host."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.metrics.cluster_samples import add_host_metrics
from pycluster.supervisor.metrics.exposition import MetricsPage
from pycluster.supervisor.monitoring import host

UP, DOWN = "a" * 40, "b" * 40


@pytest.mark.parametrize(("lease_until_ms", "has_quorum"), [(None, 1), (2**62, 1), (0, 0)])
def test_lost_hosts_and_an_expired_lease_are_reported(tmp_path, monkeypatch, lease_until_ms, has_quorum):
    hosts = [
        HostRecord(host_id=UP, bus_host="one", bus_port=17000),
        HostRecord(host_id=DOWN, bus_host="two", bus_port=17000, is_fenced=True),
    ]
    state = SimpleNamespace(committed_map=SimpleNamespace(hosts=hosts, version=1))
    monkeypatch.setattr(host, "load_persistent_state", lambda _directory: state)
    monkeypatch.setattr(
        "pycluster.supervisor.directory.bus_state.read_page", lambda _path: (lease_until_ms, "")
    )
    page = MetricsPage()
    add_host_metrics(page.series(), host.HostState(ClusterDirectory(tmp_path), Mock()))
    assert [line for line in page.encode().decode().splitlines() if not line.startswith("#")] == [
        f"pycluster_has_quorum {has_quorum}",
        "pycluster_lease_expiries_total 0",
        f'pycluster_host_up{{host_id="{UP}",address="one:17000"}} 1',
        f'pycluster_host_up{{host_id="{DOWN}",address="two:17000"}} 0',
    ]
