"""The marker indicating that all of a cluster's processes are being stopped."""

from pathlib import Path

from pycluster.runtime.shutdown_marker import (
    create_shutdown_marker,
    is_cluster_shutdown,
    remove_shutdown_marker,
)


def test_the_sign_counts_while_the_process_lives_that_made_it(tmp_path: Path) -> None:
    assert not is_cluster_shutdown(tmp_path)
    (tmp_path / "stopping").symlink_to("1-0")
    assert not is_cluster_shutdown(tmp_path)
    create_shutdown_marker(tmp_path)
    assert is_cluster_shutdown(tmp_path)
    remove_shutdown_marker(tmp_path)
    assert not is_cluster_shutdown(tmp_path)
