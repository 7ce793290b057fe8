"""The simulated network links that chaos runs and multi-host tests cut and delay."""

import socket
import time
from collections.abc import Iterator

import pytest

from pycluster.chaos.namespaces import Lan

DELAY_MS = 50
ATTEMPTS_MAX = 40


@pytest.fixture
def socket_pair(lan: Lan) -> Iterator[tuple[socket.socket, socket.socket]]:
    """A pair of connected UDP sockets on the first two machines."""
    first, second = lan.machines[:2]
    with (
        first.run(lambda: socket.socket(type=socket.SOCK_DGRAM)) as one,
        second.run(lambda: socket.socket(type=socket.SOCK_DGRAM)) as other,
    ):
        one.bind((first.address, 0))
        other.bind((second.address, 0))
        one.connect(other.getsockname())
        other.connect(one.getsockname())
        yield one, other


def _wait_for_delivery(sender: socket.socket, receiver: socket.socket) -> float:
    """Send datagrams until one arrives, and return its latency in seconds."""
    for _ in range(ATTEMPTS_MAX):
        begin = time.monotonic()
        message = str(begin).encode()
        sender.send(message)
        if _receives(receiver, message):
            return time.monotonic() - begin
    pytest.fail("no datagram arrived")


def _receives(receiver: socket.socket, message: bytes) -> bool:
    """Return whether `message` arrives, skipping earlier datagrams that were delayed."""
    receiver.settimeout(0.5)
    try:
        while receiver.recv(100) != message:
            pass
    except TimeoutError:
        return False
    return True


def _is_cut(sender: socket.socket, receiver: socket.socket) -> bool:
    """Return whether datagrams from `sender` to `receiver` are dropped."""
    sender.send(b"lost")
    return not _receives(receiver, b"lost")


def test_link_can_be_cut_in_one_or_both_directions(
    lan: Lan, socket_pair: tuple[socket.socket, socket.socket]
) -> None:
    one, other = socket_pair
    _wait_for_delivery(one, other)
    with lan.outbound_dropped(lan.machines[0]):
        assert _is_cut(one, other)
        _wait_for_delivery(other, one)
    with lan.inbound_dropped(lan.machines[0]):
        assert _is_cut(other, one)
        _wait_for_delivery(one, other)
    with lan.isolate(lan.machines[0]):
        assert _is_cut(one, other)
        assert _is_cut(other, one)
    _wait_for_delivery(one, other)
    _wait_for_delivery(other, one)


def test_link_can_block_all_tcp_ports_except_one(lan: Lan) -> None:
    first, second = lan.machines[:2]

    def connect(listener: socket.socket) -> None:
        first.run(lambda: socket.create_connection(listener.getsockname(), timeout=30)).close()

    with (
        second.run(lambda: socket.create_server((second.address, 0))) as spared,
        second.run(lambda: socket.create_server((second.address, 0))) as cut,
    ):
        port = spared.getsockname()[1]
        with (
            lan.drop_tcp_except_ports([first], [second], port),
            lan.drop_tcp_except_ports([second], [first], port),
        ):
            connect(spared)
            with pytest.raises(OSError, match="Invalid argument"):
                connect(cut)
        connect(cut)


def test_delayed_link_adds_latency_in_both_directions(
    lan: Lan, socket_pair: tuple[socket.socket, socket.socket]
) -> None:
    one, other = socket_pair
    with lan.packets_delayed(lan.machines[1], DELAY_MS):
        assert _wait_for_delivery(one, other) >= DELAY_MS / 1_000
        assert _wait_for_delivery(other, one) >= DELAY_MS / 1_000
    _wait_for_delivery(one, other)


def test_degraded_network_adds_half_the_round_trip_in_each_direction(
    lan: Lan, socket_pair: tuple[socket.socket, socket.socket]
) -> None:
    one, other = socket_pair
    with lan.degraded(round_trip_ms=2 * DELAY_MS):
        lan.blackout(lan.machines[1], 0.01)
        assert _wait_for_delivery(one, other) >= DELAY_MS / 1_000
        assert _wait_for_delivery(other, one) >= DELAY_MS / 1_000
    _wait_for_delivery(one, other)


def test_degraded_network_drops_packets(lan: Lan, socket_pair: tuple[socket.socket, socket.socket]) -> None:
    one, other = socket_pair
    _wait_for_delivery(one, other)
    with lan.degraded(loss=1):
        assert _is_cut(one, other)
    _wait_for_delivery(one, other)
