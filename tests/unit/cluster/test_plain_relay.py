"""The routes to a plain port's primary that the bus sends to its host's relay."""

import socket
from pathlib import Path

import attrs
import trio
from support.waiting import WAIT_TIMEOUT_S
from unit.cluster.plans import HOST_ID, planned_cluster_map, planned_view

from pycluster.bus.plain.relay import CONTROL_SOCKET_NAME, RelayRouteSender, relay_token
from pycluster.cluster.map.cluster_map import HostRecord

OTHER_HOST_ID, RUN_ID = "c" * 40, "f" * 40
TOKEN = "db92b269731f6e3cba5b571194274fef9ba098b66809092b8ed1e7fe821eb746"
"""The same test vector as in crates/protocol/src/internal_login.rs."""


class FakeCluster:
    """A changeable cluster map and view in which the last primary serves the plain port."""

    def __init__(self) -> None:
        self.cluster_map, self.view, self.changed = (
            planned_cluster_map(2, 0),
            planned_view(2, 0),
            trio.Event(),
        )

    def set_primary(self, host_id: str, waits_for: str = "") -> None:
        """Place the primary on the host `host_id`."""
        other, primary = self.view.nodes
        primary = attrs.evolve(
            primary, host="127.0.0.1", slots=(), plain_port=6379, run_id=RUN_ID, waits_for=waits_for
        )
        self.view = attrs.evolve(self.view, nodes=(other, primary))
        hosts = tuple(HostRecord(host_id=each) for each in (HOST_ID, OTHER_HOST_ID))
        members = (self.cluster_map.members[0], attrs.evolve(self.cluster_map.members[1], host_id=host_id))
        self.cluster_map = attrs.evolve(self.cluster_map, hosts=hosts, members=members)
        self.changed.set()
        self.changed = trio.Event()


def test_relay_token_matches_the_engine_test_vector() -> None:
    assert relay_token("secret", RUN_ID) == TOKEN


async def test_relay_receives_a_new_route_as_soon_as_the_primary_changes(
    tmp_path: Path, nursery: trio.Nursery
) -> None:
    cluster = FakeCluster()
    cluster.set_primary(HOST_ID)
    sender = RelayRouteSender(
        tmp_path,
        "secret",
        HOST_ID,
        lambda: (cluster.cluster_map, cluster.view),
        lambda: cluster.changed,
        memcached={11211: 6379, 11212: 6380},
    )
    with trio.socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as relay, trio.fail_after(WAIT_TIMEOUT_S):
        await relay.bind(str(tmp_path / CONTROL_SOCKET_NAME))
        nursery.start_soon(sender.run)
        for host_id, waits_for, expected in (
            (HOST_ID, "", f"here 127.0.0.1 7001 {TOKEN}"),
            (HOST_ID, "a new primary", "none"),
            (OTHER_HOST_ID, "", f"away 127.0.0.1 7001 {TOKEN}"),
        ):
            cluster.set_primary(host_id, waits_for)
            # Skip periodic repeats of the previous route.
            while await relay.recv(1024) != f"6379 {expected}\n11211 {expected} memcached\n".encode():
                pass
        nursery.cancel_scope.cancel()
