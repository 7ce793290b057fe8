"""An overloaded application on a healthy cluster only gets slower, as it does with redis-py."""

import json
import subprocess
import sys
from typing import Any

import pytest
from support.type_checkers import CHECKOUT

from pycluster.supervisor.testing.local_cluster import LocalCluster


def observe(mode: str, library: str, cluster: LocalCluster) -> Any:
    command = [sys.executable, "-m", "client_servers.overload", mode, library, *map(str, cluster.address)]
    done = subprocess.run(
        command, cwd=CHECKOUT / "tests", capture_output=True, text=True, timeout=200, check=False
    )
    assert done.returncode == 0, done.stderr[-2_000:]
    return json.loads(done.stdout)


@pytest.mark.gate_cases("threads")
@pytest.mark.parametrize("mode", ["threads", "greenlets", "tasks"])
def test_overload_causes_no_wrong_result_outage_or_starvation(
    pycluster_cluster: LocalCluster, mode: str
) -> None:
    expected, observed = (observe(mode, library, pycluster_cluster) for library in ("redis-py", "pycluster"))
    assert observed["findings"] == expected["findings"] == {}
    assert observed["starved"] == {}  # redis-py's pool is not fair
