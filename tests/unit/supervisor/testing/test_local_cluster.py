"""Port selection by `LocalCluster` while other processes compete for ports."""

import pytest
from unit.supervisor.runner.test_display import REPORT

from pycluster.supervisor.errors import InputError, StartError
from pycluster.supervisor.monitoring.report.report import ClusterReport
from pycluster.supervisor.testing.local_cluster import LocalCluster


def test_start_is_retried_when_ports_are_taken_concurrently(monkeypatch: pytest.MonkeyPatch) -> None:
    errors = [InputError("port 1 is in use"), StartError("1 keeps ending: port 1 is in use")]
    directories = []

    def launch(cluster: LocalCluster, _port: int) -> ClusterReport:
        directories.append(cluster.directory)
        if errors:
            raise errors.pop(0)
        return REPORT

    monkeypatch.setattr(LocalCluster, "_launch", launch)
    with LocalCluster(nodes=1, replicas=0):
        first, second, third = directories
        # A directory initialized for one port cannot be reused with another.
        assert first == second != third
        assert not first.exists()
        assert third.exists()
    assert not third.exists()
