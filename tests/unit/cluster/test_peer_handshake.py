"""Hosts authenticate each other with the cluster secret, and accept frames only in sequence."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from unit.cluster.plans import CLUSTER_ID, HOST_ID

from pycluster.bus.peers.handshake import (
    UNAUTHENTICATED_FRAME_BYTES_MAX,
    WRONG_SECRET,
    ClientHandshake,
    PeerError,
    PeerIdentity,
    ServerHandshake,
)
from pycluster.runtime.frames import FrameError, encode_frame

SECRET = "of all hosts"
CALLER = PeerIdentity(host_id="b" * 40, cluster_id=CLUSTER_ID, bus_host="10.0.0.2", bus_port=17000)
CALLEE = PeerIdentity(host_id=HOST_ID, cluster_id=CLUSTER_ID)


def ends(caller_secret: str = SECRET, seed: int = 1) -> tuple[ClientHandshake, ServerHandshake]:
    rng = random.Random(seed)
    return ClientHandshake(CALLER, caller_secret, rng.randbytes(32)), ServerHandshake(
        CALLEE, SECRET, rng.randbytes(32)
    )


def introduce(caller: ClientHandshake, callee: ServerHandshake) -> list[bytes]:
    """Complete the handshake; return the bytes that the client sent."""
    said = [caller.begin()]
    said.append(caller.feed(callee.feed(said[0])))
    assert callee.feed(said[1]) == b""
    assert caller.feed(callee.welcome()) == b""
    return said


def test_handshake_gives_each_side_the_identity_of_the_other() -> None:
    caller, callee = ends()
    introduce(caller, callee)
    assert (caller.peer, callee.peer) == (CALLEE, CALLER)


def test_frames_are_decoded_in_both_directions_from_single_bytes() -> None:
    caller, callee = ends()
    introduce(caller, callee)
    for sender, receiver in ((caller, callee), (callee, caller)):
        frames = [{"number": number} for number in range(3)]
        for byte in b"".join(sender.sign(encode_frame(frame)) for frame in frames):
            receiver.receive(bytes([byte]))
        assert [receiver.next_frame() for _ in frames] == frames
        assert receiver.next_frame() is None


def test_client_with_the_wrong_secret_learns_only_a_nonce() -> None:
    caller, callee = ends("another")
    challenge = callee.feed(caller.begin())
    assert CALLEE.host_id.encode() not in challenge
    with pytest.raises(PeerError, match=WRONG_SECRET):
        callee.feed(caller.feed(challenge))


def test_client_rejects_a_server_with_the_wrong_secret() -> None:
    caller, _ = ends()
    impostor = ServerHandshake(CALLEE, "another", b"n" * 32)
    caller.feed(impostor.feed(caller.begin()))
    impostor.client = CALLER
    with pytest.raises(PeerError, match=WRONG_SECRET):
        caller.feed(impostor.welcome())


def test_replayed_handshake_is_rejected() -> None:
    recorded = introduce(*ends())
    _, callee = ends(seed=2)
    callee.feed(recorded[0])
    with pytest.raises(PeerError, match=WRONG_SECRET):
        callee.feed(recorded[1])


def test_replayed_or_reordered_frame_is_rejected() -> None:
    caller, callee = ends()
    introduce(caller, callee)
    first, second = (caller.sign(encode_frame({"number": number})) for number in (1, 2))
    callee.receive(first)
    assert callee.next_frame() == {"number": 1}
    callee.receive(first)
    with pytest.raises(PeerError, match="invalid frame MAC"):
        callee.next_frame()
    caller, callee = ends(seed=3)
    introduce(caller, callee)
    callee.receive(second)
    with pytest.raises(PeerError, match="invalid frame MAC"):
        callee.next_frame()


def test_refused_client_receives_the_reason() -> None:
    caller, callee = ends()
    callee.feed(caller.feed(callee.feed(caller.begin())))
    with pytest.raises(PeerError, match="two hosts are the same"):
        caller.feed(callee.refuse("two hosts are the same"))


@pytest.mark.parametrize(
    "data", [b"PING\r\n", b"*1\r\n$4\r\nPING\r\n", b"GET / HTTP/1.1\r\n\r\n", b"\0\0\0\1x"]
)
def test_other_protocols_are_rejected_immediately(data: bytes) -> None:
    _, callee = ends()
    with pytest.raises(PeerError, match="does not speak the bus protocol"):
        callee.feed(data)


@given(data=st.binary(max_size=200), seed=st.integers(0, 9), at=st.integers(0, 400))
def test_corrupted_handshake_raises_peer_error_or_waits_for_more_input(
    data: bytes, seed: int, at: int
) -> None:
    caller, callee = ends(seed=seed)
    call = caller.begin()
    challenge = callee.feed(call)
    proof = caller.feed(challenge)
    said = call + proof
    said = said[:at] + data + said[at + len(data) :]
    _, other = ends(seed=seed)
    try:
        for start in range(0, len(said), 7):
            other.feed(said[start : start + 7])
    except PeerError:
        return
    # Either the input was unchanged, or it is incomplete; an unauthenticated peer's frame has a small size
    # limit.
    assert other.client == CALLER or other.buffered_bytes <= UNAUTHENTICATED_FRAME_BYTES_MAX + 4


@given(data=st.binary(min_size=1, max_size=64), at=st.integers(0, 60))
def test_tampered_frame_is_never_accepted(data: bytes, at: int) -> None:
    caller, callee = ends()
    introduce(caller, callee)
    sealed = caller.sign(encode_frame({"text": "x" * 40}))
    changed = sealed[:at] + data + sealed[at + len(data) :]
    callee.receive(changed)
    try:
        frame = callee.next_frame()
    except (PeerError, FrameError):
        return
    assert frame is None or changed.startswith(sealed)
