"""Fixtures for the bus tests."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from unit.cluster.bus_clients import NODE_PIDS
from unit.cluster.plans import CLUSTER_ID, plan

from pycluster.bus.spec import BusSpec
from pycluster.shared_state.initial_state import create_state


@pytest.fixture
def spec(tmp_path: Path) -> BusSpec:
    """The spec of a bus that is not started yet, with three primaries and one replica each."""
    create_state(tmp_path, CLUSTER_ID, plan())
    return BusSpec(cluster_id=CLUSTER_ID, directory=tmp_path, node_timeout_ms=60_000)


@pytest.fixture
def no_fsync(monkeypatch: pytest.MonkeyPatch) -> None:
    """Skip fsyncs, which on a busy disk take as long as the bus's leases and commit timeouts."""
    monkeypatch.setattr(os, "fsync", lambda _descriptor: None)


@pytest.fixture(scope="module")
def fake_node_process() -> Iterator[None]:
    """Run a dummy process for the fake nodes to report as theirs, because the bus watches node processes."""
    with subprocess.Popen(["sleep", "600"]) as process:
        NODE_PIDS[:] = [process.pid]
        yield
        process.kill()
