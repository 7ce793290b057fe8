"""Probes whether this node can open TCP connections to the other nodes of its shard.

The coordinator uses the results to distinguish a partitioned primary from slow replicas. The kernel accepts
a connection even while the probed node is busy, so only the network decides the result.
"""

import logging
from collections.abc import Callable, Mapping

import trio

from pycluster.cluster.messages.incarnations import ProbeReport
from pycluster.cluster.view import NodeId

log = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 1.2
"""Allows for one lost SYN, which Linux retransmits after a second."""

Addresses = Mapping[NodeId, tuple[str, int]]


class ReachabilityProber:
    """Runs one probe round at a time while :meth:`run` is running.

    Attributes:
        report: The result of the latest round, or None before the first.
    """

    def __init__(self) -> None:
        self.report: ProbeReport | None = None
        self._number = 0
        self._requested = trio.Event()

    def request_probe_round(self, number: int) -> None:
        """Request the round `number`. It replaces a requested round that has not begun."""
        self._number = number
        self._requested.set()

    async def run(self, peers: Callable[[], Addresses], on_report: Callable[[], None]) -> None:
        """Probe `peers()` on request and call `on_report` after each round, until cancelled."""
        while True:
            await self._requested.wait()
            self._requested = trio.Event()
            self.report = await _probe_all(self._number, peers())
            on_report()


async def _probe_all(number: int, peers: Addresses) -> ProbeReport:
    reachable: set[NodeId] = set()

    async def probe(node_id: NodeId, host: str, port: int) -> None:
        try:
            async with await trio.open_tcp_stream(host, port):
                reachable.add(node_id)
        except OSError as exc:
            log.debug("cannot connect to %s:%d: %s", host, port, exc)

    with trio.move_on_after(CONNECT_TIMEOUT_S):
        async with trio.open_nursery() as tasks:
            for node_id, (host, port) in peers.items():
                tasks.start_soon(probe, node_id, host, port)
    return ProbeReport(
        round=number, reachable=tuple(sorted(reachable)), unreachable=tuple(sorted(peers.keys() - reachable))
    )
