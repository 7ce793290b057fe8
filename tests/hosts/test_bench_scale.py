"""A small run of the benchmark behind `scripts/bench scale`."""

import subprocess
import sys

import pytest

from pycluster.chaos.namespaces import Lan


@pytest.mark.extended
@pytest.mark.timeout(900)
def test_small_cluster_is_filled_and_loses_a_zone(lan: Lan) -> None:
    argv = [sys.executable, "-m", "pycluster.bench.scale", "capacity", "zone-kill", "--hosts", "6"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            output, errors = process.communicate()
        finally:
            # Unlike SIGKILL, this lets the benchmark delete its directories.
            process.terminate()
    # The downtime may miss its floor on a loaded machine.
    assert process.returncode == ("MISSES THE FLOOR" in output), errors
    capacity, lost, downtime = output.splitlines()[::2]
    assert capacity.startswith("capacity of 6 hosts: ")
    assert capacity.endswith("meets the target")
    assert lost == "acknowledged writes lost when a zone is killed: 0 (floor 0, target 0): meets the target"
    assert downtime.startswith("all shards accept writes after a zone is killed: ")
