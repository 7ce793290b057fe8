"""Challenge-response login of a cluster process to a node. The engine's tests use the same test vectors."""

import pytest

from pycluster.runtime.member_login import INTERNAL_USER, MemberLogin

CLIENT_NONCE, SERVER_NONCE = "0" * 64, "1" * 64
CLIENT_PROOF = "462241a452403d165086d20c14a78dd236eba471d519923da73fac3a71c096d4"
SERVER_PROOF = "6789a7d511ac8555634eb6b38ccd84f392144ff1a76c8b9d3667857793ddad5f"


@pytest.mark.parametrize(
    ("server_proof", "is_authenticated"),
    [(SERVER_PROOF, True), (CLIENT_PROOF, False), ("OK", False), ("", False)],
)
def test_login_is_mutual_and_never_sends_the_secret(server_proof: str, is_authenticated: bool) -> None:
    login = MemberLogin("secret", CLIENT_NONCE)
    assert login.challenge_command == ("AUTH", INTERNAL_USER, "CHALLENGE", CLIENT_NONCE)
    assert login.feed(SERVER_NONCE) == ("AUTH", INTERNAL_USER, "PROOF", CLIENT_PROOF)
    assert login.feed(server_proof) is None
    assert login.is_authenticated is is_authenticated


@pytest.mark.parametrize("reply", ["", "OK", "PONG"])
def test_login_stops_if_peer_sends_no_challenge(reply: str) -> None:
    login = MemberLogin("secret", CLIENT_NONCE)
    assert login.feed(reply) is None
    assert not login.is_authenticated


def test_login_falls_back_to_previous_secret() -> None:
    login = MemberLogin("new\nsecret", CLIENT_NONCE)
    assert login.feed(SERVER_NONCE) != ("AUTH", INTERNAL_USER, "PROOF", CLIENT_PROOF)
    assert login.feed("") == login.challenge_command
    assert login.feed(SERVER_NONCE) == ("AUTH", INTERNAL_USER, "PROOF", CLIENT_PROOF)
    assert login.feed(SERVER_PROOF) is None
    assert login.is_authenticated
