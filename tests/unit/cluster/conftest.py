"""What the tests of the bus start with."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from unit.cluster.bus_clients import PROCESS
from unit.cluster.plans import CLUSTER_ID, plan

from pycluster.bus.spec import BusSpec
from pycluster.files.initial_state import create_state


@pytest.fixture
def spec(tmp_path: Path) -> BusSpec:
    """A bus that is yet to be started, of three primaries with a replica each."""
    create_state(tmp_path, CLUSTER_ID, plan())
    return BusSpec(cluster_id=CLUSTER_ID, directory=tmp_path, node_timeout_ms=60_000)


@pytest.fixture(scope="module")
def some_process() -> Iterator[None]:
    """Stands for the nodes' processes: the bus looks after those."""
    with subprocess.Popen(["sleep", "600"]) as process:
        PROCESS[:] = [process.pid]
        yield
        process.kill()
