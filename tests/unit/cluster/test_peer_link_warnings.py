"""The warnings about a host that cannot be reached."""

import errno
import itertools
import os
import random
from unittest.mock import Mock

import trio

from pycluster.bus.peers import links
from pycluster.bus.peers.handshake import PeerIdentity
from pycluster.cluster.consensus.outbox import Envelope
from pycluster.cluster.messages.peers import MapRequest


async def test_alternating_connection_errors_are_each_logged_once(
    nursery, autojump_clock, monkeypatch, caplog
):
    codes = itertools.cycle([errno.ETIMEDOUT, errno.EHOSTUNREACH])

    async def fail(*_args):
        raise OSError(code := next(codes), os.strerror(code))

    monkeypatch.setattr(links, "call", fail)
    peers = links.PeerLinks(
        PeerIdentity(host_id="b" * 40), "", Mock(), lambda _host_id: ("127.0.0.1", 1), random.Random(1)
    )
    await nursery.start(peers.run)
    peers.send(Envelope(to="a" * 40, message=MapRequest(version=0)))
    await trio.sleep(10)
    assert [record.levelname for record in caplog.records].count("WARNING") == 2


async def test_message_after_the_shutdown_is_dropped_without_a_warning(autojump_clock, caplog):
    peers = links.PeerLinks(
        PeerIdentity(host_id="b" * 40), "", Mock(), lambda _host_id: ("127.0.0.1", 1), random.Random(1)
    )
    async with trio.open_nursery() as nursery:
        await nursery.start(peers.run)
        nursery.cancel_scope.cancel()
    peers.send(Envelope(to="a" * 40, message=MapRequest(version=0)))
    await trio.sleep(10)
    assert (caplog.records, peers.problems) == ([], {})
