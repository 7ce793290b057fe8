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


def test_both_know_who_the_other_is_once_both_have_proved_themselves() -> None:
    caller, callee = ends()
    introduce(caller, callee)
    assert (caller.peer, callee.peer) == (CALLEE, CALLER)


def test_frames_go_both_ways_in_pieces_of_any_size() -> None:
    caller, callee = ends()
    introduce(caller, callee)
    for sender, receiver in ((caller, callee), (callee, caller)):
        frames = [{"number": number} for number in range(3)]
        for byte in b"".join(sender.sign(encode_frame(frame)) for frame in frames):
            receiver.receive(bytes([byte]))
        assert [receiver.next_frame() for _ in frames] == frames
        assert receiver.next_frame() is None


def test_who_does_not_know_the_secret_is_told_nothing_but_a_number() -> None:
    caller, callee = ends("another")
    challenge = callee.feed(caller.begin())
    assert CALLEE.host_id.encode() not in challenge
    with pytest.raises(PeerError, match=WRONG_SECRET):
        callee.feed(caller.feed(challenge))


def test_a_caller_takes_nobody_for_its_peer_who_does_not_know_the_secret() -> None:
    caller, _ = ends()
    impostor = ServerHandshake(CALLEE, "another", b"n" * 32)
    caller.feed(impostor.feed(caller.begin()))
    impostor.client = CALLER
    with pytest.raises(PeerError, match=WRONG_SECRET):
        caller.feed(impostor.welcome())


def test_a_recorded_conversation_opens_no_second_one() -> None:
    recorded = introduce(*ends())
    _, callee = ends(seed=2)
    callee.feed(recorded[0])
    with pytest.raises(PeerError, match=WRONG_SECRET):
        callee.feed(recorded[1])


def test_a_frame_counts_once_and_in_its_place() -> None:
    caller, callee = ends()
    introduce(caller, callee)
    first, second = (caller.sign(encode_frame({"number": number})) for number in (1, 2))
    callee.receive(first)
    assert callee.next_frame() == {"number": 1}
    callee.receive(first)
    with pytest.raises(PeerError, match="not the next one"):
        callee.next_frame()
    caller, callee = ends(seed=3)
    introduce(caller, callee)
    callee.receive(second)
    with pytest.raises(PeerError, match="not the next one"):
        callee.next_frame()


def test_a_caller_is_told_why_it_is_not_let_in() -> None:
    caller, callee = ends()
    callee.feed(caller.feed(callee.feed(caller.begin())))
    with pytest.raises(PeerError, match="two hosts are the same"):
        caller.feed(callee.refuse("two hosts are the same"))


@pytest.mark.parametrize(
    "data", [b"PING\r\n", b"*1\r\n$4\r\nPING\r\n", b"GET / HTTP/1.1\r\n\r\n", b"\0\0\0\1x"]
)
def test_what_other_programs_say_ends_the_conversation_at_once(data: bytes) -> None:
    _, callee = ends()
    with pytest.raises(PeerError, match="does not speak as a bus does"):
        callee.feed(data)


@given(data=st.binary(max_size=200), seed=st.integers(0, 9), at=st.integers(0, 400))
def test_whatever_comes_it_is_an_error_of_the_peer_or_waits_for_more(data: bytes, seed: int, at: int) -> None:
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
def test_no_changed_frame_is_taken_for_one_of_the_peer(data: bytes, at: int) -> None:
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
