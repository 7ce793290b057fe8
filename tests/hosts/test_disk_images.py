"""The disk images of the chaos matrix's power cuts."""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pycluster.chaos.disks import DiskImage
from pycluster.chaos.matrix.deployments import probe_capabilities


@pytest.mark.extended
@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_only_synced_data_survives_a_power_cut(tmp_path: Path, file_system: str) -> None:
    def cut_power(path: Path) -> bytes:
        if problem := probe_capabilities(single_host=True).no_images:
            pytest.skip(problem)
        with DiskImage(path.parent, file_system) as disk:
            with path.open("wb", buffering=0) as file:
                file.write(b"synced")
                os.fsync(file)
                file.write(b" and unsynced")
            disk.lose_unsynced_data()
            return path.read_bytes()

    # The thread stays in the private mount namespace.
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(cut_power, tmp_path / "disk/file").result() == b"synced"
