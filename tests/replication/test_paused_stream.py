"""The replication offset must not advance during a switchover: the new primary stops reading at the final
offset.
"""

import socket

from replication.served_engine import HOST, ServedEngine
from support.waiting import wait_until

from pycluster.cluster.slots import SLOT_COUNT


def test_wait_does_not_advance_the_offset_of_a_paused_primary():
    with ServedEngine("a", **{"repl-diskless-sync-delay": "0"}) as node, node.client() as client:
        node.call(
            lambda engine: engine.set_topology(
                slot_owners=bytes(2 * SLOT_COUNT),
                endpoints=((HOST, node.port),),
                mine=0,
                replica=False,
                down_reason=None,
            )
        )

        def offset():
            return node.call(lambda engine: engine.replication()["offset"])

        with socket.create_connection((HOST, node.port)) as silent_replica:
            silent_replica.sendall(b"PSYNC ? -1\r\n")
            wait_until(lambda: client.info()["connected_slaves"] == 1, "the replica")
            client.set("key", "value")
            paused_at = node.call(lambda engine: engine.pause_writes("handover"))
            assert client.wait(1, 1) == 0
            assert offset() == paused_at
            node.call(lambda engine: engine.resume_writes("handover"))
            assert client.wait(1, 1) == 0
            assert offset() > paused_at
