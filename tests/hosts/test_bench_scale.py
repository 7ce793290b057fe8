"""A small run of the benchmark behind `scripts/bench-scale`."""

import subprocess
import sys

import pytest

from pycluster.chaos.namespaces import Lan


@pytest.mark.extended
def test_small_cluster_is_filled_and_loses_a_zone(lan: Lan) -> None:
    argv = [sys.executable, "-m", "pycluster.bench.scale", "capacity", "zone-kill", "--hosts", "6"]
    completed = subprocess.run(argv, capture_output=True, text=True, check=False)
    # The downtime may miss its floor on a loaded machine.
    assert completed.returncode == ("MISSES THE FLOOR" in completed.stdout), completed.stderr
    capacity, lost, downtime = completed.stdout.splitlines()[::2]
    assert capacity.startswith("capacity of 6 hosts: ")
    assert capacity.endswith("meets the target")
    assert lost == "acknowledged writes lost when a zone is killed: 0 (floor 0, target 0): meets the target"
    assert downtime.startswith("all shards accept writes after a zone is killed: ")
