"""A voter's requests during an election."""

from types import SimpleNamespace
from typing import Any

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from pycluster.bus.requests.forwarding import RequestForwarder
from pycluster.cluster.placement.messages import PlacementQuery


@pytest.mark.parametrize("winner", ["own", "other"])
async def test_request_goes_to_the_winner_of_the_election(winner: str, nursery: trio.Nursery):
    cluster_map = SimpleNamespace(voters=("own", "other"), hosts_by_id={"own", "other"})
    host = SimpleNamespace(host_id="own", coordinator="own", is_coordinator=False, cluster_map=cluster_map)
    elected, receivers = trio.Event(), []

    async def wait_until(condition):
        await elected.wait()
        assert condition()

    async def connect(host_id):
        receivers.append(host_id)
        await trio.sleep_forever()

    async def send(reply):
        pytest.fail(f"unexpected reply: {reply}")

    runner: Any = SimpleNamespace(host=host, wait_until=wait_until)
    forwarder = RequestForwarder(runner, connect, nursery, None, send, lambda _: receivers.append("own"))
    assert forwarder.try_forward(PlacementQuery())
    await wait_all_tasks_blocked()
    assert not receivers

    host.coordinator, host.is_coordinator = winner, winner == "own"
    elected.set()
    await wait_all_tasks_blocked()
    assert receivers == [winner]
