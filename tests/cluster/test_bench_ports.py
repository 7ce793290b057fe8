"""The cluster that the `ports-*` benchmarks measure."""

import os

import attrs
import psutil
import pytest

from pycluster.bench.definitions.exchanges import EXCHANGE_BENCHMARKS
from pycluster.bench.fill import fill
from pycluster.bench.runners.cluster.ports import ports_laps, running_deployment
from pycluster.bench.servers import info, server_kind, wait_for

pytestmark = pytest.mark.extended


def test_deployment_pins_every_process_and_counts_its_memory_once() -> None:
    core = max(os.sched_getaffinity(0))
    with running_deployment(server_kind("pycluster"), with_plain_port=True, core=core) as deployment:
        processes = [psutil.Process(member.pid) for member in deployment.members]
        assert all(process.cpu_affinity() == [core] for process in processes)
        sockets = [each for process in processes for each in process.net_connections()]
        listening = {each.laddr.port for each in sockets if each.status == psutil.CONN_LISTEN}
        assert listening >= {*deployment.ports.values(), *deployment.node_ports}

        before_bytes, payload_bytes = deployment.pss_bytes(), 100_000_000
        fill(deployment.ports["Redis port"], keys=payload_bytes // 10_000, value_size=10_000)
        replicas = [port for port in deployment.node_ports if info(port, "replication")["role"] == "slave"]
        wait_for(
            lambda: any("keys=10000," in info(port, "keyspace").get("db0", "") for port in replicas),
            what="the replica",
        )
        # The primary and its replica hold one copy each. Their memory holders would make it four.
        assert 1.8 < (deployment.pss_bytes() - before_bytes) / payload_bytes < 3.9


@pytest.mark.parametrize("server", ["pycluster", "valkey"])
def test_every_exchange_is_accepted_and_reports_its_metrics(server: str) -> None:
    with running_deployment(server_kind(server)) as deployment:
        for benchmark in EXCHANGE_BENCHMARKS:
            with ports_laps(attrs.evolve(benchmark, lead_in_s=0, lap_s=0.01), deployment) as lap:
                measured = lap(0)
            assert all(measured[metric.name] > 0 for metric in benchmark.figures), benchmark.name
