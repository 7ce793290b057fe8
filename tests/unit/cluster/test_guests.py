"""Hosts without a shared cluster secret authenticate by proving that they know a password, without revealing
it.
"""

import random

import pytest

from pycluster.bus.peers.handshake import (
    NONCE_BYTES,
    WRONG_SECRET,
    ClientHandshake,
    PeerError,
    PeerIdentity,
    ServerHandshake,
)
from pycluster.bus.peers.password_exchange import PasswordExchange

GUEST, HOST = PeerIdentity(host_id="b" * 40), PeerIdentity(host_id="a" * 40, cluster_id="c" * 40)


def meet(ours: str, theirs: str) -> tuple[ClientHandshake, ServerHandshake, bytes]:
    """Run a password handshake; return both ends and all bytes that were sent."""
    rng = random.Random(1)
    caller = ClientHandshake(GUEST, "", rng.randbytes(NONCE_BYTES), PasswordExchange(ours))
    callee = ServerHandshake(HOST, "the cluster's secret", rng.randbytes(NONCE_BYTES))
    sent = [caller.begin()]
    assert callee.feed(sent[0]) == b""
    assert callee.password_share is not None
    assert callee.client is None
    exchange = PasswordExchange(theirs)
    sent.append(
        callee.finish_password_exchange(exchange.share, exchange.derive_secret(callee.password_share))
    )
    while callee.client is None:
        sent.append(caller.feed(sent[-1]))
        sent.append(callee.feed(sent[-1]))
    sent.append(callee.welcome())
    caller.feed(sent[-1])
    return caller, callee, b"".join(sent)


@pytest.mark.parametrize("password", ["", "a password"])
def test_correct_password_authenticates_and_yields_a_private_session_key(password: str) -> None:
    caller, callee, sent = meet(password, password)
    assert callee.uses_password
    assert caller.peer == HOST
    hidden = callee.encrypt("the cluster's secret")
    assert caller.decrypt(hidden) == "the cluster's secret"
    assert b"secret" not in sent + hidden
    other, _callee, _sent = meet(password, password)
    with pytest.raises(PeerError):
        other.decrypt(hidden)


def test_wrong_password_is_rejected() -> None:
    with pytest.raises(PeerError, match=WRONG_SECRET):
        meet("a password", "another")


def test_reflected_key_share_is_rejected() -> None:
    exchange = PasswordExchange("a password")
    with pytest.raises(PeerError):
        exchange.derive_secret(exchange.share)
