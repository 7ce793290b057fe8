"""The rate of connection attempts is bounded, however many hosts are unreachable."""

import random

import pytest
import trio
import trio.testing

from pycluster.bus.peers.handshake import PeerIdentity
from pycluster.bus.peers.links import Address, PeerLinks
from pycluster.bus.peers.stream import PeerStream
from pycluster.bus.peers.tls import HostTls
from pycluster.cluster.consensus.outbox import Envelope
from pycluster.cluster.messages.peers import MapRequest
from pycluster.runtime import clock

PERIOD_S = 100


class RefusedLinks(PeerLinks):
    """Links whose connection attempts are recorded and refused."""

    def __init__(self) -> None:
        identity = PeerIdentity(host_id="a" * 40)
        super().__init__(identity, "secret", HostTls({}), lambda _: ("127.0.0.1", 1), random.Random(0))
        self.attempts: list[str] = []

    async def connect(self, host_id: str, address: Address) -> PeerStream:
        self.attempts.append(host_id)
        raise ConnectionRefusedError


@pytest.mark.parametrize("hosts_count", [2, 40])
async def test_only_links_with_messages_reconnect_promptly_in_a_mass_outage(
    hosts_count: int,
    nursery: trio.Nursery,
    autojump_clock: trio.testing.MockClock,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(clock, "monotonic_ms", lambda: int(1_000 * trio.current_time()))
    links, hosts = RefusedLinks(), [f"{number:040}" for number in range(hosts_count)]
    await nursery.start(links.run)
    for host_id in hosts:
        links.send(Envelope(to=host_id, message=MapRequest(version=1)))
    await trio.sleep(5)
    links.attempts.clear()
    for _ in range(4 * PERIOD_S):
        links.send(Envelope(to=hosts[0], message=MapRequest(version=1)))
        await trio.sleep(0.25)
    assert links.attempts.count(hosts[0]) >= 2 * PERIOD_S
    assert len(links.attempts) <= 6 * PERIOD_S
    assert set(links.attempts) == set(hosts)
    assert hosts_count > 2 or links.attempts.count(hosts[1]) >= 2 * PERIOD_S
