"""Hosts without a shared cluster secret authenticate by proving that they know a password, without revealing
it.
"""

import random

import pytest

from pycluster.bus.peers.handshake import (
    NONCE_BYTES,
    ClientHandshake,
    PeerError,
    PeerIdentity,
    ServerHandshake,
)
from pycluster.bus.peers.password_exchange import PasswordExchange
from pycluster.cluster.messages.constants import WRONG_SECRET

JOINING_HOST, HOST = PeerIdentity(host_id="b" * 40), PeerIdentity(host_id="a" * 40, cluster_id="c" * 40)


def handshake(client_password: str, server_password: str) -> tuple[ClientHandshake, ServerHandshake, bytes]:
    """Run a password handshake; return both ends and all bytes that were sent."""
    rng = random.Random(1)
    client = ClientHandshake(JOINING_HOST, "", rng.randbytes(NONCE_BYTES), PasswordExchange(client_password))
    server = ServerHandshake(HOST, "the cluster's secret", rng.randbytes(NONCE_BYTES))
    sent = [client.begin()]
    assert server.feed(sent[0]) == b""
    assert server.password_share is not None
    assert server.client is None
    exchange = PasswordExchange(server_password)
    sent.append(
        server.finish_password_exchange(exchange.share, exchange.derive_secret(server.password_share))
    )
    while server.client is None:
        sent.append(client.feed(sent[-1]))
        sent.append(server.feed(sent[-1]))
    sent.append(server.welcome())
    client.feed(sent[-1])
    return client, server, b"".join(sent)


@pytest.mark.parametrize("password", ["", "a password"])
def test_correct_password_authenticates_and_yields_a_private_session_key(password: str) -> None:
    client, server, sent = handshake(password, password)
    assert server.uses_password
    assert client.peer == HOST
    ciphertext = server.encrypt("the cluster's secret")
    assert client.decrypt(ciphertext) == "the cluster's secret"
    assert b"secret" not in sent + ciphertext
    other, _server, _sent = handshake(password, password)
    with pytest.raises(PeerError):
        other.decrypt(ciphertext)


def test_wrong_password_is_rejected() -> None:
    with pytest.raises(PeerError, match=WRONG_SECRET):
        handshake("a password", "another")


def test_reflected_key_share_is_rejected() -> None:
    exchange = PasswordExchange("a password")
    with pytest.raises(PeerError):
        exchange.derive_secret(exchange.share)
