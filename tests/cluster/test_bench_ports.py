"""The cluster that the `ports-*` benchmarks measure."""

import psutil

from pycluster.bench.runners.cluster.ports import running_deployment
from pycluster.bench.servers import server_kind


def test_deployment_includes_every_process_that_serves_a_port() -> None:
    with running_deployment(server_kind("pycluster")) as deployment:
        processes = [psutil.Process(member.pid) for member in deployment.members]
        sockets = [each for process in processes for each in process.net_connections()]
        listening = {each.laddr.port for each in sockets if each.status == psutil.CONN_LISTEN}
        assert listening >= {*deployment.ports.values(), *deployment.node_ports}
