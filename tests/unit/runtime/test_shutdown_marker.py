"""The marker indicating that all of a cluster's processes are being stopped."""

from pathlib import Path

from pycluster.runtime.lifecycle.shutdown_marker import (
    create_shutdown_marker,
    is_cluster_shutdown,
    remove_shutdown_marker,
)


def test_marker_is_valid_only_while_its_creator_is_alive(tmp_path: Path) -> None:
    assert not is_cluster_shutdown(tmp_path)
    (tmp_path / "stopping").symlink_to("1-0")
    assert not is_cluster_shutdown(tmp_path)
    create_shutdown_marker(tmp_path)
    assert is_cluster_shutdown(tmp_path)
    remove_shutdown_marker(tmp_path)
    assert not is_cluster_shutdown(tmp_path)
