"""The memory that a backup records for a node with compressed values."""

from unittest.mock import Mock

import pytest

from pycluster.client import Address, ClusterError
from pycluster.transfer.backup.snapshotter import Snapshotter

NODE = Address("127.0.0.1", 7000)


@pytest.mark.parametrize(("later_bytes", "recorded_bytes"), [(400, 400), (1_500, 1_000)])
def test_the_smaller_memory_figure_is_recorded(later_bytes: int, recorded_bytes: int) -> None:
    client = Mock(execute=Mock(return_value=b"used_memory_dataset:%d\r\n" % later_bytes))
    snapshotter = Snapshotter(Mock(), Mock())
    assert snapshotter._measure_again(client, NODE, 1_000) == recorded_bytes
    assert snapshotter.warnings == []


def test_node_that_fails_after_its_snapshot_causes_a_warning() -> None:
    client = Mock(execute=Mock(side_effect=ClusterError("connection refused")))
    snapshotter = Snapshotter(Mock(), Mock())
    assert snapshotter._measure_again(client, NODE, 1_000) == 1_000
    [warning] = snapshotter.warnings
    assert "may overestimate the memory" in warning
    assert warning.endswith("connection refused")


def test_uncounted_buffers_are_not_recorded_as_data() -> None:
    reply = (
        b"used_memory:28000\r\nused_memory_dataset:24000\r\nmem_not_counted_for_evict:12000\r\n"
        b"mem_replication_backlog:4000\r\nrepl_backlog_size:4000\r\n"
    )
    client = Mock(execute=Mock(return_value=reply))
    snapshotter = Snapshotter(Mock(), Mock())
    assert snapshotter._measure_again(client, NODE, 24_000) == 12_000
