"""A node probes the ports of the other nodes of its shard."""

import socket

import trio

from pycluster.cluster.messages.incarnations import ProbeReport
from pycluster.node.replication.reachability import ReachabilityProber


def test_probe_distinguishes_a_busy_node_from_a_closed_port() -> None:
    reachability = ReachabilityProber()

    async def probe(peers: dict[str, tuple[str, int]]) -> None:
        reachability.request_probe_round(7)
        with trio.CancelScope() as scope:
            await reachability.run(lambda: peers, scope.cancel)

    with socket.create_server(("127.0.0.1", 0)) as busy, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        trio.run(probe, {"busy": busy.getsockname(), "closed": closed.getsockname()})
    assert reachability.report == ProbeReport(round=7, reachable=("busy",), unreachable=("closed",))
